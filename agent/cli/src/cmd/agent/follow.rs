//! Follows an upgrade of the agents until it is finished. Connections break meanwhile, since every agent restarts.

use std::collections::BTreeMap;
use std::time::Duration;

use qb_portal::view::{AgentUpgradeState, AgentUpgradeView, IntentView, NodeView};
use tokio::time::Instant;

use crate::args::values::millis;
use crate::context::Ctx;
use crate::context::session::Session;
use crate::error::CliError;
use crate::follow::reconnect::reconnect;
use crate::interrupt::interrupted;
use crate::out::paint::{Paint, Tone};
use crate::out::redraw::Redraw;
use crate::out::waiting;
use crate::text::{Clock, plural, span};

use super::list::{line, table};

/// How often the progress is fetched.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long to wait for each node without `--wait`: for its restart, its check, and a margin.
const TIMEOUT_PER_NODE: Duration = Duration::from_secs(180);
/// How long the site may be unreachable before following ends. The agent that `qb` is connected to restarts as well.
const MAX_OUTAGE: Duration = Duration::from_secs(120);
/// The bar's width in characters.
const BAR: usize = 16;

/// Whether the upgrade is finished.
///
/// # Errors
/// It was stopped, or replaced by another one.
pub fn is_finished(upgrade: Option<&AgentUpgradeView>, intent: &IntentView) -> Result<bool, CliError> {
    let Some(upgrade) = upgrade.filter(|u| u.intent == intent.digest) else {
        return Err(CliError::failed("Another upgrade has replaced this one.").remedy("qb agent list"));
    };
    match upgrade.state {
        AgentUpgradeState::Rolling => Ok(false),
        AgentUpgradeState::Done => Ok(true),
        AgentUpgradeState::Halted => {
            let wait = upgrade.waiting_on.as_ref();
            let why = wait.map_or_else(|| "has stopped".to_owned(), waiting::short);
            let error = CliError::failed(format!("The upgrade {}.", why.trim_end_matches('.')));
            Err(error.remedy(wait.and_then(waiting::remedy).unwrap_or_else(|| "qb agent list".to_owned())))
        }
    }
}

/// The block of lines for terminals.
pub fn block(upgrade: &AgentUpgradeView, nodes: &[NodeView], clock: &Clock, paint: &Paint) -> Vec<String> {
    let bar = paint.bar(upgrade.done.into(), upgrade.nodes.into(), BAR);
    let of = plural(upgrade.nodes as usize, "node");
    let head = format!(
        "{} agents  {bar}  {} of {of} run {}",
        paint.marked(Tone::Busy),
        upgrade.done,
        upgrade.version
    );
    let mut lines = vec![head];
    lines.extend(table(nodes, clock, paint).render(paint, false, None).lines().map(|l| format!("  {l}")));
    if let Some(wait) = &upgrade.waiting_on {
        lines.extend(waiting::lines(wait, clock).into_iter().map(|l| format!("  {l}")));
    }
    lines.push("  Ctrl-C stops watching; the upgrade continues".to_owned());
    lines
}

struct ProgressView<'a> {
    ctx: &'a Ctx,
    redraw: Option<Redraw>,
    printed: BTreeMap<String, String>,
}

impl ProgressView<'_> {
    fn show(&mut self, upgrade: &AgentUpgradeView, nodes: &[NodeView]) {
        let out = &self.ctx.out;
        if out.quiet {
            return;
        }
        let clock = out.clock();
        if let Some(redraw) = &mut self.redraw {
            redraw.draw(&block(upgrade, nodes, &clock, &out.err));
            return;
        }
        for node in nodes.iter().filter(|n| n.agent_upgrade.as_ref().is_some_and(|u| u.since.is_some())) {
            let text = line(node);
            if self.printed.get(node.name.as_str()) != Some(&text) {
                out.print_err(&format!("{} {text}", clock.time(clock.now)));
                self.printed.insert(node.name.to_string(), text);
            }
        }
    }
}

/// Follows the upgrade until it is finished.
///
/// # Errors
/// The upgrade stopped, the time to wait is over, or Ctrl-C was pressed.
pub async fn follow(session: &mut Session<'_>, view: &IntentView) -> Result<(), CliError> {
    let out = &session.ctx.out;
    if session.ctx.globals.no_wait {
        out.hint("The upgrade continues. To watch it: qb agent list --watch");
        return if out.documents() { out.document(view) } else { Ok(()) };
    }
    tokio::select! {
        result = poll(session, view) => result,
        () = interrupted() => {
            if out.live {
                // Begins a new line after the ^C of the terminal.
                out.print_err("");
            }
            Err(CliError::interrupted("Stopped watching. The upgrade continues.")
                .remedy("to watch it: qb agent list --watch; to stop it: qb agent stop"))
        }
    }
}

async fn poll(session: &mut Session<'_>, view: &IntentView) -> Result<(), CliError> {
    let out = &session.ctx.out;
    let redraw = (out.live && !out.documents()).then(|| Redraw::new(console::Term::stderr()));
    let ctx = session.ctx;
    let mut shown = ProgressView { ctx, redraw, printed: BTreeMap::new() };
    let (started, mut last_answer) = (Instant::now(), Instant::now());
    loop {
        match fetch(session).await {
            Ok((upgrade, nodes)) => {
                last_answer = Instant::now();
                if let Some(upgrade) = &upgrade {
                    shown.show(upgrade, &nodes);
                }
                if is_finished(upgrade.as_ref(), view)? {
                    return report_done(session, upgrade.as_ref(), started);
                }
                let count = u32::try_from(nodes.len()).unwrap_or(u32::MAX).max(1);
                let timeout = session.ctx.globals.wait.unwrap_or(TIMEOUT_PER_NODE.saturating_mul(count));
                if started.elapsed() >= timeout {
                    return Err(timed_out(timeout, upgrade.as_ref()));
                }
            }
            // The agent that `qb` is connected to may be restarting.
            Err(error) => reconnect(session, error, last_answer, MAX_OUTAGE).await?,
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn fetch(session: &Session<'_>) -> Result<(Option<AgentUpgradeView>, Vec<NodeView>), CliError> {
    let site = session.api.site().await?;
    let mut nodes = session.api.nodes().await?;
    nodes.retain(|n| n.agent_upgrade.is_some());
    Ok((site.agent_upgrade, nodes))
}

/// The error when the time to wait is over.
pub fn timed_out(timeout: Duration, upgrade: Option<&AgentUpgradeView>) -> CliError {
    let after = span(millis(timeout));
    let wait = upgrade.and_then(|u| u.waiting_on.as_ref());
    let why = wait.map_or_else(|| "is working".to_owned(), waiting::short);
    CliError::still_going(format!(
        "Not finished after {after}, but it continues: the upgrade {}.",
        why.trim_end_matches('.')
    ))
    .remedy("to watch it: qb agent list --watch; to stop it: qb agent stop")
}

fn report_done(
    session: &Session<'_>,
    upgrade: Option<&AgentUpgradeView>,
    started: Instant,
) -> Result<(), CliError> {
    let out = &session.ctx.out;
    let Some(upgrade) = upgrade else { return Ok(()) };
    if out.documents() {
        return out.document(upgrade);
    }
    let took = span(millis(started.elapsed()));
    let mark = out.err.marked(Tone::Good);
    let all = plural(upgrade.nodes as usize, "node");
    out.hint(&format!("{mark} {all} run agent {} after {took}.  Next: qb agent list", upgrade.version));
    Ok(())
}
