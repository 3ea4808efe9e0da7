//! `qb site recover`: shows which machines are left and what may be lost, then continues the site with one signature.

use qb_model::action::{Action, Survivor};
use qb_portal::view::RecoveryView;

use crate::change::Change;
use crate::change::confirm::Confirm;
use crate::context::session::Session;
use crate::error::CliError;
use crate::out::paint::{Paint, Tone};
use crate::out::table::{Cell, Column, Table};
use crate::proof::verified::{Need, Snapshot};
use crate::text::{clean, count, names};

/// `qb site recover`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb site recover
  qb --door unix:/run/qb/agent/agent.sock site recover
  qb site recover --force

First shows which machines answer and how complete their logs are, then asks. The machine with the
most complete log continues the site. Voters that do not answer lose their vote; when they come
back, they follow.")]
pub struct RecoverArgs {
    /// Exclude voters even if they answered less than a minute ago
    #[arg(long)]
    pub force: bool,
}

/// `qb site recover`.
///
/// # Errors
/// There is nothing to recover, a voter may come back, the site refuses, or the user declines.
pub async fn run(session: &mut Session<'_>, args: &RecoverArgs) -> Result<(), CliError> {
    let out = &session.ctx.out;
    let mut view = session.api.recovery().await?;
    if view.refused.is_none() {
        let site = session.pin(Need::Survivor).await?;
        check(&mut view, &site)?;
    }
    let plans = session.ctx.globals.plan.is_some();
    if plans && out.documents() {
        return out.document(&view);
    }
    if !out.quiet && !out.documents() {
        out.print_err(out.render(&table(&view, &out.paint)).trim_end());
        losses(&view).iter().for_each(|line| out.print_err(line));
    }
    if let Some(why) = &view.refused {
        let why = clean(why);
        return Err(
            CliError::refused(format!("The site cannot be recovered: {why}.")).remedy("qb site status")
        );
    }
    if plans {
        return Ok(());
    }
    if !args.force {
        check_gone(&view, "qb site recover")?;
    }
    let change = change(&view, args.force, session.site.name.to_string())?;
    let Some(done) = session.change(&change).await? else { return Ok(()) };
    let host = view.members.iter().find(|m| m.carries).map(|m| m.host.to_string()).unwrap_or_default();
    let what = format!("{host} continues the site in epoch {}", view.epoch);
    session.finish(&done, &what, Some("qb site status"))
}

/// Fails if a voter that would lose its vote answered lately. `command` is the one that takes `--force`.
pub(in crate::cmd) fn check_gone(view: &RecoveryView, command: &str) -> Result<(), CliError> {
    let may_return: Vec<String> =
        view.fenced.iter().filter(|f| f.heard_ms.is_some()).map(|f| f.host.to_string()).collect();
    if may_return.is_empty() {
        return Ok(());
    }
    let text = format!(
        "{} answered less than a minute ago and may come back. Nothing was changed.",
        names(&may_return)
    );
    Err(CliError::refused(text).remedy(format!("wait a minute, or exclude it anyway: {command} --force")))
}

/// Replaces the epoch and the names by verified ones. Which members answer, and how long their logs are, only the door
/// can observe.
pub(in crate::cmd) fn check(view: &mut RecoveryView, site: &Snapshot) -> Result<(), CliError> {
    view.epoch = site.trust.epoch() + 1;
    let hosts = site.hosts();
    let members = view.members.iter_mut().map(|member| (member.node, &mut member.host));
    for (node, host) in members.chain(view.fenced.iter_mut().map(|voter| (voter.node, &mut voter.host))) {
        *host = match hosts.get(&node) {
            Some(name) => name.clone(),
            None if site.incomplete.is_some() => qb_model::words::fingerprint(&node.0).parse()?,
            None => {
                let text = format!(
                    "The log of this machine does not prove that {host} is a member. Nothing was signed."
                );
                return Err(CliError::refused(text).remedy("connect to another machine with --door"));
            }
        };
    }
    Ok(())
}

/// The change that the user has seen in the table.
pub(in crate::cmd) fn change(view: &RecoveryView, force: bool, site: String) -> Result<Change, CliError> {
    let carries = view.members.iter().find(|m| m.carries);
    let node = carries.ok_or_else(|| CliError::failed("No machine can continue the site."))?.node;
    let named = view.members.iter().filter(|m| m.named);
    let mut survivors: Vec<Survivor> =
        named.map(|m| Survivor { node: m.node, term: m.term, index: m.index }).collect();
    survivors.sort_by_key(|s| s.node);
    let mut fenced: Vec<_> = view.fenced.iter().map(|f| f.node).collect();
    fenced.sort_unstable();
    let action = Action::SiteRecover { epoch: view.epoch, node, survivors, fenced, force };
    let mut change = Change::new(action, "qb site recover");
    change.hosts = view.members.iter().map(|m| (m.node, m.host.clone())).collect();
    change.hosts.extend(view.fenced.iter().map(|f| (f.node, f.host.clone())));
    change.confirm = Confirm::Type(site);
    Ok(change)
}

/// The table of machines that answer and of voters that do not.
pub fn table(view: &RecoveryView, paint: &Paint) -> Table {
    let mut table = Table::new([
        Column::new("NAME"),
        Column::new("VOTES"),
        Column::number("TERM", 6),
        Column::number("LAST", 9),
        Column::new("THEN"),
    ]);
    for member in &view.members {
        let then = match (member.carries, member.named) {
            (true, _) => Cell::state(Tone::Good, "continues the site", paint),
            (false, true) => Cell::state(Tone::Busy, "follows", paint),
            (false, false) => Cell::state(Tone::Unknown, "follows", paint),
        };
        let votes = if member.votes { "yes" } else { "no" };
        table.row([
            member.host.as_str().into(),
            votes.into(),
            count(member.term).into(),
            count(member.index).into(),
            then,
        ]);
    }
    for fenced in &view.fenced {
        let then = match fenced.heard_ms {
            Some(ms) => format!("loses its vote; answered {} s ago", ms / 1_000),
            None => "loses its vote".to_owned(),
        };
        let then = Cell::state(Tone::Broken, &then, paint);
        table.row([fenced.host.as_str().into(), "yes".into(), "".into(), "silent".into(), then]);
    }
    table
}

/// What may be lost, as sentences.
pub fn losses(view: &RecoveryView) -> Vec<String> {
    if view.refused.is_some() || view.fenced.is_empty() {
        return Vec::new();
    }
    let hosts: Vec<String> = view.fenced.iter().map(|f| f.host.to_string()).collect();
    let mut lines = vec![format!(
        "Orders that only {} had confirmed are lost. They are listed when those machines come back.",
        names(&hosts)
    )];
    if view.missing > 0 {
        let missing = count(view.missing);
        lines.push(format!("At least {missing} entries of the site's log are missing."));
    }
    lines
}
