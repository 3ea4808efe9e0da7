//! `qb node authorize`: lets machines into the site after the user compared their keys. The first time, this founds
//! the site: on the node that `qb` is connected to, or through a relay on the first node that is named.

use std::time::Duration;

use qb_model::action::{Action, AuthorizedNode};
use qb_model::{Digest, NodeId};
use qb_portal::view::{NodeState, NodeView, SiteView};

use crate::change::Change;
use crate::change::author::Author;
use crate::change::confirm::Confirm;
use crate::cmd::checked;
use crate::context::session::Session;
use crate::error::CliError;
use crate::local::memory::Memory;
use crate::out::marks;
use crate::out::paint::Paint;
use crate::out::table::{Column, Table};
use crate::prompt::names_or_stdin;
use crate::sentence::{self, Hosts};
use crate::text::{Clock, bytes, names, plural};

use super::compare;
use super::find::find;

/// The largest number of nodes in one intent.
const MAX_COUNT: usize = 400;
/// The length of two groups of a fingerprint, such as `k7mq-2v9d`.
const SHORT_FINGERPRINT: usize = 9;
/// How long to wait until the site is founded.
const FOUNDING: Duration = Duration::from_secs(60);

/// `qb node authorize`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb node authorize --waiting
  qb node authorize lyon-r1-01 k7mq-2v9d --plan
  qb --door relay:https://relay.example node authorize k7mq-2v9d-9x2c-tq5h

Compare each machine's fingerprint with the one that `qb-agent id` prints on it, so that no other
machine gets in. Through a relay this is required: name machines by fingerprint, or type the last
two words when asked.")]
pub struct AuthorizeArgs {
    /// Names or fingerprints of the machines, or unique prefixes; - reads them from stdin
    #[arg(required_unless_present = "waiting", value_name = "NODE")]
    pub nodes: Vec<String>,
    /// Authorize all waiting machines
    #[arg(long, conflicts_with = "nodes")]
    pub waiting: bool,
}

/// The table of machines, whose keys the user compares before signing.
pub fn table(nodes: &[&NodeView], clock: &Clock) -> Table {
    let mut table = Table::new([
        Column::new("NAME"),
        Column::new("FINGERPRINT"),
        Column::new("WORDS"),
        Column::cut("ADDRESS", 5),
        Column::number("CORES", 3),
        Column::number("MEMORY", 3),
        Column::cut("WAITING", 2),
    ]);
    for node in nodes {
        let facts = node.facts.as_ref();
        table.row([
            node.name.as_str().into(),
            node.fingerprint.as_str().into(),
            node.words.as_str().into(),
            facts.and_then(|f| f.addresses.first().cloned()).unwrap_or_default().into(),
            facts.map(|f| f.cores.to_string()).unwrap_or_default().into(),
            facts.map(|f| bytes(f.memory_bytes)).unwrap_or_default().into(),
            clock.ago(node.since).into(),
        ]);
    }
    table
}

/// Whether authorizing a member again changes something: it ends probation or quarantine, or lets the node vote.
fn has_restriction(node: &NodeView) -> bool {
    node.probation || node.no_vote || !node.quarantine.is_empty()
}

/// Whether a text has the form of a whole fingerprint or key.
fn names_a_key(text: &str) -> bool {
    let is_digit = |c: char| c.is_ascii_digit() || (c.is_ascii_lowercase() && !"ilou".contains(c));
    let is_group = |group: &str| group.len() == 4 && group.chars().all(is_digit);
    (text.len() == 19 && text.split('-').all(is_group)) || text.parse::<NodeId>().is_ok()
}

/// Whether a text is the beginning of a node's fingerprint, and too long to be so by chance.
fn begins_fingerprint(node: &NodeView, text: &str) -> bool {
    text.len() >= SHORT_FINGERPRINT && node.fingerprint.starts_with(text)
}

/// The machines to authorize: the named ones, or all that wait.
///
/// # Errors
/// A name is unknown or authorized already, or no machine waits.
pub fn choose<'a>(
    nodes: &'a [NodeView],
    names: &[String],
    waiting: bool,
) -> Result<Vec<&'a NodeView>, CliError> {
    let knocks: Vec<&NodeView> = nodes.iter().filter(|n| n.state == NodeState::Waiting).collect();
    if waiting {
        if knocks.is_empty() {
            return Err(CliError::failed("No machine is waiting to be authorized.").remedy(
                "install the agent on a machine with the site's enrolment file: qb site enroll -o FILE",
            ));
        }
        return Ok(knocks);
    }
    let mut chosen: Vec<&NodeView> = Vec::new();
    for name in names {
        // A machine that was installed anew waits beside its former self.
        let mut waiting = nodes.iter().filter(|n| n.state == NodeState::Waiting && n.name.as_str() == name);
        let node = match (waiting.next(), waiting.next()) {
            // Any machine could take the fingerprint of another as its host name.
            _ if names_a_key(name) => {
                let found = nodes.iter().find(|n| n.fingerprint == *name || n.id.to_string() == *name);
                found.ok_or_else(|| {
                    CliError::usage(format!("No machine has the key {name}.")).remedy("qb node list")
                })?
            }
            (Some(only), None) => only,
            _ => find(nodes, name)?,
        };
        if let Some(other) = nodes.iter().find(|other| other.id != node.id && begins_fingerprint(other, name))
        {
            let text =
                format!("{name} matches the name of one machine and the fingerprint of {}.", other.name);
            return Err(CliError::usage(text).remedy("type the whole fingerprint that `qb-agent id` prints"));
        }
        if node.state != NodeState::Waiting && !has_restriction(node) {
            let word = marks::node_word(node.state);
            return Err(CliError::failed(format!(
                "{} is authorized already; its state is {word}.",
                node.name
            )));
        }
        if !chosen.iter().any(|n| n.id == node.id) {
            chosen.push(node);
        }
    }
    Ok(chosen)
}

/// The nodes as an intent names them, sorted. The digests of their join requests cannot be verified, so none is signed.
fn members(nodes: &[&NodeView]) -> Vec<AuthorizedNode> {
    let named =
        |node: &&NodeView| AuthorizedNode { node: node.id, host: node.name.clone(), knock: Digest([0; 32]) };
    let mut out = Vec::from_iter(nodes.iter().map(named));
    out.sort_by_key(|n| n.node);
    out
}

/// Runs the command.
///
/// # Errors
/// The site cannot be reached or refuses, or an argument is wrong.
pub async fn run(session: &mut Session<'_>, args: AuthorizeArgs) -> Result<(), CliError> {
    let nodes = checked::nodes(session).await?;
    let names = names_or_stdin(args.nodes)?;
    let chosen = choose(&nodes, &names, args.waiting)?;
    if chosen.len() > MAX_COUNT {
        return Err(CliError::usage(format!(
            "Cannot authorize {} at once: at most {MAX_COUNT} are allowed.",
            plural(chosen.len(), "node")
        )));
    }
    let out = &session.ctx.out;
    if !out.documents() && !out.quiet {
        let width = out.live.then(|| usize::from(console::Term::stderr().size().1));
        let text = table(&chosen, &out.clock()).render(&out.err, out.heads, width);
        out.print_err(text.trim_end());
        out.print_err(
            "Compare the fingerprint or the words with the output of `qb-agent id` on each machine.",
        );
    }
    if session.at_relay() && session.ctx.globals.plan.is_none() {
        compare::by_console(session, &chosen, &names)?;
    }
    let command = if args.waiting { "--waiting".to_owned() } else { names.join(" ") };
    if session.verified().await?.anchor().index > 0 {
        return authorize(session, &chosen, Confirm::YesNo, &command).await;
    }
    let site = session.api.site().await?;
    let by_key =
        names.iter().any(|name| names_a_key(name) || chosen.iter().any(|n| begins_fingerprint(n, name)));
    found_site(session, &site, &nodes, &chosen, by_key, &command).await
}

async fn authorize(
    session: &mut Session<'_>,
    nodes: &[&NodeView],
    confirm: Confirm,
    command: &str,
) -> Result<(), CliError> {
    let action = Action::NodeAuthorize { nodes: members(nodes) };
    let mut change = Change::new(action, format!("qb node authorize {command}"));
    change.confirm = confirm;
    change.hosts = hosts(nodes);
    let Some(view) = session.change(&change).await? else { return Ok(()) };
    remember(session, nodes)?;
    // The node that founded the site is in the pool as well.
    let more = usize::from(change.confirm == Confirm::Done);
    let has_new = more > 0 || nodes.iter().any(|node| node.state == NodeState::Waiting);
    // `qb node list` knows whether to suggest a new cluster or an existing one.
    let next = if more > 0 { "qb cluster create clus100" } else { "qb node list" };
    session.finish(&view, &summary(nodes, more), has_new.then_some(next))
}

/// What authorizing changed, given the nodes as they were before and the number of founding nodes.
fn summary(nodes: &[&NodeView], founders: usize) -> String {
    let members = |probation: bool| -> Vec<&str> {
        let found = nodes.iter().filter(|n| n.state != NodeState::Waiting && n.probation == probation);
        found.map(|node| node.name.as_str()).collect()
    };
    let (probation, restricted) = (members(true), members(false));
    let new = founders + nodes.len() - probation.len() - restricted.len();
    let parts = [
        (new > 0).then(|| format!("{} in the pool", plural(new, "node"))),
        (!probation.is_empty()).then(|| format!("probation ended for {}", names(&probation))),
        (!restricted.is_empty()).then(|| format!("{} authorized again", names(&restricted))),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join("; ")
}

fn hosts(nodes: &[&NodeView]) -> Hosts {
    nodes.iter().map(|n| (n.id, n.name.clone())).collect()
}

fn remember(session: &Session<'_>, nodes: &[&NodeView]) -> Result<(), CliError> {
    let ids: Vec<NodeId> = nodes.iter().map(|n| n.id).collect();
    session.remember(|m| m.nodes.extend(ids))
}

/// Founds the site and authorizes the other chosen machines. If the user named machines `by_key`, no other key is signed.
async fn found_site(
    session: &mut Session<'_>,
    site: &SiteView,
    all: &[NodeView],
    chosen: &[&NodeView],
    by_key: bool,
    command: &str,
) -> Result<(), CliError> {
    let id = session.site.config.id;
    if site.head.index != 0 || site.head.hash != id.0 {
        let text = "The machine reports that the site has a history, but its signed log is empty.";
        return Err(
            CliError::refused(text).remedy("connect to another machine with --door; to check all: qb doctor")
        );
    }
    // A machine that is not a member yet has no log, and may not know that the site was founded.
    let memory = Memory::load(&session.ctx.paths.memory(&session.site.name))?;
    if site.founded || memory.head.is_some_and(|head| head.index > 0) {
        let text = format!(
            "{} is founded already, but you are connected to a machine that is not a member. Founding it again would create a second site.",
            session.site.name
        );
        return Err(
            CliError::refused(text).remedy("connect to a member: qb --door https://ADDRESS:8443 node list")
        );
    }
    if session.ctx.globals.expect.is_some() {
        return Err(CliError::usage(
            "--expect cannot be used when founding the site, since that takes two intents. Nothing was sent.",
        ));
    }
    let first = if session.at_relay() {
        // Through a relay, the named machine founds the site.
        chosen.first().copied().ok_or_else(|| CliError::usage("Name at least one machine."))?
    } else {
        all.iter().find(|n| n.id == site.door.node).ok_or_else(|| {
            CliError::failed(format!("The machine {} does not list itself as waiting.", site.door.host))
                .remedy("try again in a second")
        })?
    };
    if chosen.iter().all(|node| node.id != first.id) {
        if by_key {
            let text = format!(
                "A site is founded on the machine that you are connected to, but you did not name {}. Nothing was signed.",
                first.name
            );
            return Err(CliError::refused(text).remedy(
                "add the fingerprint that `qb-agent id` prints on it, or connect to a named machine with --door",
            ));
        }
        session.ctx.out.print_err(&format!(
            "The site is founded on {}, which you are connected to. Compare its fingerprint too: {}",
            first.name, first.fingerprint
        ));
    }
    let others: Vec<&NodeView> = chosen.iter().copied().filter(|n| n.id != first.id).collect();
    let author = session.author().await?;
    let action = Action::SiteFound { nodes: members(&[first]) };
    if session.ctx.globals.plan.is_some() {
        let change = Change::new(action, format!("qb node authorize {command}"));
        session.change(&change).await?;
        session
            .ctx
            .out
            .hint(&format!("After that, it would authorize {}.", plural(others.len(), "more machine")));
        return Ok(());
    }
    let mut what = sentence::of(&action, &hosts(&[first]));
    if !others.is_empty() {
        let named = Action::NodeAuthorize { nodes: members(&others) };
        what = format!("{what} and {}", sentence::of(&named, &hosts(&others)));
    }
    session.confirm(&author, &what, &Confirm::YesNo)?;
    let view = send_founding(session, action, &author).await?;
    remember(session, &[first])?;
    wait_founded(session).await?;
    if others.is_empty() {
        return session.finish(
            &view,
            &format!("the site is founded on {}", first.name),
            Some("qb node list"),
        );
    }
    session.print_accepted(&view, &format!("the site is founded on {}", first.name));
    authorize(session, &others, Confirm::Done, command).await
}

async fn send_founding(
    session: &mut Session<'_>,
    action: Action,
    author: &Author,
) -> Result<qb_portal::view::IntentView, CliError> {
    let change = Change::new(action, "qb node authorize");
    let intent = session.draft(&change, author, &session.verified().await?.anchor())?;
    session.start_site(&intent).await
}

async fn wait_founded(session: &Session<'_>) -> Result<(), CliError> {
    let started = tokio::time::Instant::now();
    loop {
        if let Ok(site) = session.api.site().await
            && site.founded
            && session.refresh_verified().await.is_ok_and(|site| site.anchor().index > 0)
        {
            return Ok(());
        }
        if started.elapsed() > FOUNDING {
            let text = format!(
                "The site was not founded within {} s. No other machine was authorized.",
                FOUNDING.as_secs()
            );
            return Err(CliError::still_going(text).remedy("check qb site status, then repeat the command"));
        }
        tokio::time::sleep(Duration::from_millis(150)).await;
    }
}

/// The table as plain text, for tests.
pub fn rendered(nodes: &[&NodeView], clock: &Clock) -> String {
    table(nodes, clock).render(&Paint::PLAIN, true, None)
}
