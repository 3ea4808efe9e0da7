//! `qb alert channel`.

mod relayed;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use qb_model::Name;
use qb_model::action::Action;
use qb_model::standing::Channel;
use qb_model::words::span;
use qb_notify::{Kind, Sender};
use qb_portal::view::ChannelView;
use zeroize::Zeroizing;

use self::relayed::{ChannelReader, ChannelState};
use crate::args::values;
use crate::change::Change;
use crate::cmd::secret::{self, WithSecret};
use crate::context::session::Session;
use crate::error::{CliError, sentence};
use crate::follow::watch::{Listing, print_once};
use crate::local::files;
use crate::out::paint::Tone;
use crate::text::{clean, names};

/// Longest file with a secret or with certificates, in bytes.
const FILE_BYTES: u64 = 12 * 1024;
/// How long a test message is waited for, unless `--wait` says otherwise.
const TEST: Duration = Duration::from_secs(60);
/// The polling interval.
const POLL: Duration = Duration::from_millis(250);

/// The verbs of `qb alert channel`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "Examples:
  qb alert channel list
  qb alert channel add chat slack --secret-file webhook.txt
  qb alert channel test chat")]
pub enum ChannelCommand {
    /// List the channels, and whether they work
    #[command(after_help = "Examples:
  qb alert channel list
  qb alert channel list -o json
  qb alert channel list -o name")]
    List,
    /// Add or replace a channel, and wait until a test message is sent
    Add(Box<ChannelArgs>),
    /// Have the site send a test message
    #[command(after_help = "Examples:
  qb alert channel test team
  qb alert channel test team --yes
  qb alert channel test team --no-wait")]
    Test {
        /// The channel
        name: Name,
    },
    /// Stop sending alerts to a channel
    #[command(after_help = "Examples:
  qb alert channel remove team
  qb alert channel remove team --plan
  qb alert channel remove team --yes")]
    Remove {
        /// The channel
        name: Name,
    },
}

/// `qb alert channel add`.
#[derive(Debug, Clone, clap::Args)]
#[command(after_help = "Examples:
  qb alert channel add team mail --url smtp://mail.example.com --to ops@example.com
  qb alert channel add chat slack --secret-file webhook.txt --cluster prod
  qb alert channel add night pagerduty --secret-file key.txt --severity critical --after 15m")]
pub struct ChannelArgs {
    /// A name for the channel
    pub name: Name,
    /// What receives the alerts
    #[arg(ignore_case = true, value_parser = qb_notify::Kind::ALL.map(|(word, _)| word))]
    pub kind: String,
    /// The server: `smtp://HOST` with STARTTLS, `smtps://HOST`, `smtp+plain://HOST`, or `https://HOST/PATH`
    #[arg(long)]
    pub url: Option<String>,
    /// A file with the chat webhook URL, pager key, webhook signing secret, SMTP user and password on two lines, or
    /// OAuth credentials of Microsoft 365 or Google
    #[arg(long, value_name = "FILE")]
    pub secret_file: Option<PathBuf>,
    /// An environment variable with that secret instead
    #[arg(long, value_name = "NAME", conflicts_with = "secret_file")]
    pub secret_env: Option<String>,
    /// The CA certificate, if the server uses a private certificate authority
    #[arg(long, value_name = "FILE")]
    pub trust: Option<PathBuf>,
    /// The recipients of mails
    #[arg(long, value_name = "ADDRESS,ADDRESS")]
    pub to: Vec<String>,
    /// The sender of mails, and with OAuth the mailbox that logs in [default: the first recipient]
    #[arg(long, value_name = "ADDRESS")]
    pub sender: Option<String>,
    /// The minimum severity to send
    #[arg(long, ignore_case = true, default_value = "warning", value_parser = ["warning", "critical"])]
    pub severity: String,
    /// Only alerts of these clusters and their nodes
    #[arg(long = "cluster", value_name = "NAME,NAME", value_delimiter = ',')]
    pub clusters: Vec<Name>,
    /// Send only during these hours, such as "8-18 Europe/Paris"; alerts that still fire are sent at their start
    #[arg(long)]
    pub hours: Option<String>,
    /// Escalate: send only alerts that are still unacknowledged after this time
    #[arg(long, value_name = "TIME", value_parser = values::minutes)]
    pub after: Option<u16>,
    /// Repeat an alert at this interval until it is acknowledged
    #[arg(long, value_name = "TIME", value_parser = values::minutes)]
    pub repeat: Option<u16>,
    /// Send a heartbeat after this time without a message, such as 1d
    #[arg(long, value_name = "TIME", value_parser = values::minutes)]
    pub alive: Option<u16>,
    /// The machines that send the alerts; only they and their successors get the secret [default: the voters]
    #[arg(long, value_name = "NODE,NODE", value_delimiter = ',')]
    pub from: Vec<String>,
    /// Let the site's relays decrypt the secret too, so that they can alert when the site is unreachable
    #[arg(long)]
    pub relay: bool,
}

impl ChannelArgs {
    /// The channel with its secret.
    pub(in crate::cmd) fn request(&self) -> Result<WithSecret, CliError> {
        if self.from.iter().any(|name| name.contains('@')) {
            return Err(CliError::usage("--from names the machines that send.")
                .remedy("the sender of mails is --sender ADDRESS"));
        }
        let secret = read_secret(self)?;
        let channel = settings(self.clone(), &secret)?;
        Sender::open(&channel, &secret).map_err(|e| wrong(&e))?;
        Ok(WithSecret {
            relay: self.relay,
            ..WithSecret::new(Action::AlertChannelSet(channel), secret, &self.from)
        })
    }
}

/// The secret of the file or the variable; empty if neither is named.
fn read_secret(args: &ChannelArgs) -> Result<Zeroizing<String>, CliError> {
    let (file, variable) = (args.secret_file.as_deref(), args.secret_env.as_deref());
    let Some(text) = secret::read(file, variable, FILE_BYTES)?.map(Zeroizing::new) else {
        return Ok(Zeroizing::default());
    };
    let kind = Kind::of(&args.kind).map_err(|e| wrong(&e))?;
    qb_notify::read_secret(kind, &text).map(Zeroizing::new).map_err(|error| {
        let source = match variable {
            Some(name) => format!("The variable {name}"),
            None => format!("The file {}", file.map(|file| file.display().to_string()).unwrap_or_default()),
        };
        let line = error.line.map(|line| format!(", line {line},")).unwrap_or_default();
        CliError::usage(clean(&format!("{source}{line} {}.", error.why))).remedy(error.remedy)
    })
}

fn wrong(error: &std::io::Error) -> CliError {
    CliError::usage(sentence(&clean(&error.to_string())))
}

/// The channel without senders, not checked yet. The server of a chat follows from its `password`.
pub(in crate::cmd) fn settings(args: ChannelArgs, password: &str) -> Result<Channel, CliError> {
    let to =
        args.to.iter().flat_map(|list| list.split([',', ';'])).map(str::trim).filter(|one| !one.is_empty());
    Ok(Channel {
        name: args.name,
        kind: args.kind.to_lowercase().parse()?,
        url: args
            .url
            .or(Kind::of(&args.kind).map_err(|e| wrong(&e))?.usual_url(password))
            .unwrap_or_default()
            .trim()
            .to_owned(),
        trust: files::read_public_lines(args.trust.as_deref(), FILE_BYTES)?,
        from: args.sender.unwrap_or_default(),
        to: to.map(str::to_owned).collect(),
        severity: args.severity.to_lowercase().parse()?,
        clusters: Vec::from_iter(BTreeSet::from_iter(args.clusters)),
        hours: args.hours.unwrap_or_default(),
        after_minutes: args.after.unwrap_or(0),
        repeat_minutes: args.repeat.unwrap_or(0),
        alive_minutes: args.alive.unwrap_or(0),
        senders: Vec::new(),
    })
}

pub(in crate::cmd) async fn add(session: &mut Session<'_>, wanted: &WithSecret) -> Result<(), CliError> {
    let Action::AlertChannelSet(channel) = &wanted.action else { return Ok(()) };
    for cluster in &channel.clusters {
        session.api.cluster(cluster).await?;
    }
    let change = wanted.change(session).await?;
    if !wanted.relay && !session.api.site().await?.relays.is_empty() {
        session
            .ctx
            .out
            .hint("A site cannot report its own outage. Add --relay to have its relays report it.");
    }
    send_test(session, &channel.name, &change).await
}

/// Signs a change after which the site sends a test message, and waits for that.
pub(super) async fn send_test(
    session: &mut Session<'_>,
    name: &Name,
    change: &Change,
) -> Result<(), CliError> {
    if !session.set(change, &format!("sending a test message to {name}")).await?
        || session.ctx.globals.no_wait
    {
        return Ok(());
    }
    let until = Instant::now() + session.ctx.globals.wait.unwrap_or(TEST);
    let mut reader = ChannelReader::default();
    while Instant::now() < until {
        tokio::time::sleep(POLL).await;
        let all = reader.read(session).await?;
        let Some(tried) =
            all.iter().find(|channel| channel.view.name == name.as_str() && !channel.view.testing)
        else {
            continue;
        };
        if let Some(error) = &tried.view.error {
            let fix = match crate::released::lacks_oauth(error) {
                true => "OAuth needs release 0.3 on all that send, so upgrade them",
                false => "add it again with corrected settings",
            };
            let remedy = format!("the site keeps retrying; {fix}, or: qb alert channel remove {name}");
            return Err(
                CliError::failed(format!("Cannot send to the channel: {}", clean(error))).remedy(remedy)
            );
        }
        if let Some(why) = &tried.unconfirmed {
            return Err(CliError::still_going(format!("The site sent its test message, but {why}"))
                .remedy("qb alert channel list"));
        }
        session.ctx.out.hint("The server accepted the test message. Check that it arrives.");
        return Ok(());
    }
    Err(CliError::still_going("The test message is still on its way.").remedy("qb alert channel list"))
}

/// Which alerts a channel gets, and when.
fn terms(channel: &ChannelView) -> String {
    let mut parts =
        vec![if channel.severity == "critical" { "critical alerts" } else { "all alerts" }.to_owned()];
    let texts =
        [("of", channel.clusters.join(" ")), ("to", channel.to.join(" ")), ("at", channel.hours.clone())];
    parts.extend(
        texts.iter().filter(|(_, text)| !text.is_empty()).map(|(word, text)| format!("{word} {text}")),
    );
    let times = [
        ("after", channel.after_minutes),
        ("repeated every", channel.repeat_minutes),
        ("heartbeat after", channel.alive_minutes),
    ];
    parts.extend(
        times
            .iter()
            .filter(|(_, minutes)| *minutes > 0)
            .map(|(words, minutes)| format!("{words} {}", span(u64::from(*minutes) * 60_000))),
    );
    clean(&parts.join(", "))
}

pub(super) async fn list(session: &mut Session<'_>) -> Result<(), CliError> {
    let (channels, out) = (ChannelReader::default().read(session).await?, &session.ctx.out);
    let mut text = String::new();
    for ChannelState { view: channel, unconfirmed } in &channels {
        let (tone, state) = match (&channel.error, unconfirmed, channel.sent) {
            (Some(error), ..) => (Tone::Broken, clean(error)),
            (None, Some(why), _) => (Tone::Unknown, why.clone()),
            (None, None, None) => (Tone::Unknown, "nothing was sent yet".to_owned()),
            _ if channel.testing => (Tone::Unknown, "a test message is on its way".to_owned()),
            (None, None, Some(at)) => (Tone::Good, format!("last message {} ago", out.clock().ago(at))),
        };
        let head = clean(&format!(
            "{}  {} at {}, from {}",
            channel.name,
            channel.kind,
            channel.url,
            names(&channel.senders)
        ));
        text += &format!("{} {head}\n  {}\n  {state}\n", out.paint.marked(tone), terms(channel));
    }
    let footer = channels
        .is_empty()
        .then(|| "No alert channel is configured.  Next: qb alert channel add --help".to_owned());
    let item = |ChannelState { view, unconfirmed }| {
        (clean(&view.name), ChannelView { error: view.error.or(unconfirmed), ..view })
    };
    let items = channels.into_iter().map(item).collect();
    print_once(session.ctx, &Listing { items, text, footer, lines: Vec::new() }, true)
}
