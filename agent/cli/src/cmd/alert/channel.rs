//! `qb alert channel`.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use qb_model::Name;
use qb_model::action::Action;
use qb_model::standing::Channel;
use qb_model::words::span;
use qb_notify::{Kind, Sender};
use qb_portal::view::ChannelView;
use zeroize::Zeroizing;

use crate::args::alert::{ChannelArgs, ChannelCommand};
use crate::change::Change;
use crate::cmd::secret;
use crate::context::session::Session;
use crate::error::{CliError, sentence};
use crate::follow::watch::{Listing, print_once};
use crate::local::files;
use crate::out::paint::Tone;
use crate::text::{clean, names, typed_command};

/// Longest file with a secret or with certificates, in bytes.
const FILE_BYTES: u64 = 12 * 1024;
/// How long a test message is waited for, unless `--wait` says otherwise.
const TEST: Duration = Duration::from_secs(60);
/// Pause between two looks.
const POLL: Duration = Duration::from_millis(250);

pub(super) async fn run(session: &mut Session<'_>, verb: ChannelCommand) -> Result<(), CliError> {
    let (name, change) = match verb {
        ChannelCommand::List => return list(session).await,
        ChannelCommand::Remove { name } => {
            let done = format!("{name} gets no more alerts");
            return session
                .set(&Change::new(Action::AlertChannelRemove { name }, typed_command()), &done)
                .await
                .map(drop);
        }
        ChannelCommand::Test { name } => {
            (name.clone(), Change::new(Action::AlertChannelTest { name }, typed_command()))
        }
        ChannelCommand::Add(args) => (args.name.clone(), add(session, *args).await?),
    };
    if session.set(&change, &format!("{name} gets a test message")).await? && !session.ctx.globals.no_wait {
        await_test(session, &name).await?;
    }
    Ok(())
}

async fn add(session: &Session<'_>, args: ChannelArgs) -> Result<Change, CliError> {
    let wrong = |e: std::io::Error| CliError::usage(sentence(&clean(&e.to_string())));
    if args.from.iter().any(|name| name.contains('@')) {
        return Err(CliError::usage("--from names the machines that send.")
            .remedy("the sender of mails is --sender ADDRESS"));
    }
    for cluster in &args.clusters {
        session.api.cluster(cluster).await?;
    }
    let password = Zeroizing::new(
        args.secret_file.map(|file| files::read_text(&file, FILE_BYTES)).transpose()?.unwrap_or_default(),
    );
    let to =
        args.to.iter().flat_map(|list| list.split([',', ';'])).map(str::trim).filter(|one| !one.is_empty());
    let mut channel = Channel {
        name: args.name,
        kind: args.kind.to_lowercase().parse()?,
        url: args
            .url
            .or(Kind::of(&args.kind).map_err(wrong)?.usual_url(&password))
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
    };
    Sender::open(&channel, &password).map_err(wrong)?;
    let (mut senders, mut hosts) = secret::seal(session, &args.from, &channel.url, &password).await?;
    if args.relay {
        secret::seal_to_relays(session, &channel.url, &password, (&mut senders, &mut hosts)).await?;
    } else if !session.api.site().await?.relays.is_empty() {
        session.ctx.out.hint("A site that is dark cannot say so. With --relay, its relays do.");
    }
    channel.senders = senders;
    Ok(Change { hosts, ..Change::new(Action::AlertChannelSet(channel), typed_command()) })
}

async fn await_test(session: &Session<'_>, name: &Name) -> Result<(), CliError> {
    let until = Instant::now() + session.ctx.globals.wait.unwrap_or(TEST);
    while Instant::now() < until {
        tokio::time::sleep(POLL).await;
        let all = session.api.alert_channels().await?;
        let Some(tried) = all.iter().find(|channel| channel.name == name.as_str() && !channel.testing) else {
            continue;
        };
        if let Some(error) = &tried.error {
            let remedy = format!(
                "the site tries again; add it anew with other settings, or: qb alert channel remove {name}"
            );
            return Err(CliError::failed(format!("Cannot send there: {}", clean(error))).remedy(remedy));
        }
        session.ctx.out.hint("The server has accepted it. See that it arrives.");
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
        ("again every", channel.repeat_minutes),
        ("a sign of life after", channel.alive_minutes),
    ];
    parts.extend(
        times
            .iter()
            .filter(|(_, minutes)| *minutes > 0)
            .map(|(words, minutes)| format!("{words} {}", span(u64::from(*minutes) * 60_000))),
    );
    clean(&parts.join(", "))
}

async fn list(session: &Session<'_>) -> Result<(), CliError> {
    let (channels, out) = (session.api.alert_channels().await?, &session.ctx.out);
    let mut text = String::new();
    for channel in &channels {
        let (tone, state) = match (&channel.error, channel.sent) {
            (Some(error), _) => (Tone::Broken, clean(error)),
            (None, Some(at)) => (Tone::Good, format!("last message {} ago", out.clock().ago(at))),
            (None, None) => (Tone::Unknown, "nothing was sent yet".to_owned()),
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
        .then(|| "No alert leaves the site.  Next: qb alert channel add --help".to_owned());
    let items = channels.into_iter().map(|channel| (clean(&channel.name), channel)).collect();
    print_once(session.ctx, &Listing { items, text, footer, lines: Vec::new() }, true)
}
