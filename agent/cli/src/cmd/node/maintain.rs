//! `qb node cordon`, `drain`, `uncordon`, `reboot`, `update`, `maintenance` and `halt`.

use std::time::Duration;

use qb_model::action::{Action, Standing};
use qb_model::care::{MAX_MAINTENANCE, Maintenance, SITE_WINDOW, Task};
use qb_model::drain::DrainChoices;
use qb_model::fields::ObjectId;
use qb_model::fleet::step::SITE_WINDOW_IF_SET;
use qb_model::limits::DAY_MS;
use qb_model::proofs::verified::VerifiedSite;
use qb_model::{Digest, HostName, Millis, Name};
use qb_notify::Window;
use qb_orders::request::Maintain;
use qb_orders::{Request, Site};
use qb_portal::view::{IntentView, MaintenanceView, NodeView};
use serde::Serialize;

use crate::args::rollout::RolloutArgs;
use crate::args::values;
use crate::change::Change;
use crate::change::confirm::Confirm;
use crate::cmd::work::Work;
use crate::cmd::{checked, planning, setting};
use crate::context::session::Session;
use crate::error::CliError;
use crate::follow::poll::until_done;
use crate::follow::watch::{Listing, print_or_watch};
use crate::out::paint::Tone;
use crate::out::table::{Cell, Column, Table};
use crate::text::{clean, now, plural, typed_command};

use super::find::find_member;

/// The command that shows all orders.
const LIST: &str = "qb node maintenance";
/// How long the command waits for each machine.
const TIME_PER_NODE: Duration = Duration::from_secs(20 * 60);

/// Which machines, and when.
#[derive(Debug, clap::Args)]
pub struct MaintainArgs {
    /// Names or fingerprints of the machines, or unique prefixes
    #[arg(required_unless_present_any = ["cluster", "all"], value_name = "NODE")]
    pub nodes: Vec<String>,
    /// Every node of this cluster
    #[arg(long, conflicts_with_all = ["nodes", "all"])]
    pub cluster: Option<Name>,
    /// Every machine of the site
    #[arg(long, conflicts_with = "nodes")]
    pub all: bool,
    /// How many at a time; voters and control plane nodes are always handled one by one
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..), value_name = "N")]
    pub batch: u16,
    /// The maintenance window, such as "sat,sun 2-5 Europe/Paris except 2026-12-26"; "site" is the window of `qb node policy`
    #[arg(long, value_name = "DAYS HOURS ZONE")]
    pub window: Option<String>,
    /// The order expires after this time; machines that have not started are skipped [default: 1d; with --window 30d; with --every 3650d]
    #[arg(long = "for", value_parser = values::life, value_name = "TIME")]
    pub lasts: Option<Duration>,
    /// Repeat at this interval in days, such as 7d
    #[arg(long, value_parser = days, value_name = "DAYS")]
    pub every: Option<u16>,
}

fn days(text: &str) -> Result<u16, String> {
    let days = Some(values::days(text)?).filter(|days| (1..=365).contains(days));
    days.ok_or_else(|| "give whole days such as 7d, at most 365d".to_owned())
}

fn read_window(text: &str) -> Result<Window, CliError> {
    Window::parse(text).map_err(|e| CliError::usage(format!("--window: {e}.")))
}

impl MaintainArgs {
    /// Their request. Only an order for many sites has a `rollout`.
    pub(super) fn request(
        &self,
        task: Task,
        drain: DrainChoices,
        rollout: &RolloutArgs,
    ) -> Result<Work, CliError> {
        if rollout.waves.is_some() && self.every.is_some() {
            let text = "--every cannot be combined with --waves, because each site repeats on its own.";
            return Err(CliError::usage(text).remedy("leave out one of them"));
        }
        let window = match self.window.as_deref().unwrap_or_default().trim() {
            // A rollout only starts in the window. Without this, the site's other machines would follow after it has closed.
            "" if rollout.waves.is_some() && !rollout.ignore_windows => SITE_WINDOW_IF_SET,
            SITE_WINDOW => SITE_WINDOW,
            own => read_window(own).map(|_| own)?,
        };
        let wanted = Maintain {
            task,
            nodes: self.nodes.clone(),
            cluster: self.cluster.clone(),
            batch: self.batch,
            window: window.to_owned(),
            start: now(),
            lasts_ms: self.lasts.map(values::millis),
            every_days: self.every.unwrap_or_default(),
            drain,
            name: None,
        };
        Ok(Request::Maintain(wanted).into())
    }
}

/// The first of `m1`, `m2` and so on that no order has, or else that of one that is done everywhere.
fn free_name(site: &VerifiedSite, nodes: &[NodeView]) -> Result<Name, CliError> {
    let orders = Vec::from_iter(site.standing().filter_map(|(stored, origin)| match stored {
        Standing::Maintenance(order) => Some((order, origin.cites.digest)),
        _ => None,
    }));
    let named = |name: &str| orders.iter().find(|(order, _)| order.name.as_str() == name);
    let is_done = |(order, intent): &(Maintenance, Digest)| {
        let mut members =
            nodes.iter().filter(|node| order.nodes.contains(&node.id) && site.nodes.contains_key(&node.id));
        order.every_days == 0
            && members.all(|node| {
                node.maintenance.iter().any(|part| part.intent == *intent && part.state == "done")
            })
    };
    let names = || (1..=MAX_MAINTENANCE).map(|number| format!("m{number}"));
    let free = names()
        .find(|name| named(name).is_none())
        .or_else(|| names().find(|name| named(name).is_some_and(is_done)));
    free.and_then(|name| name.parse().ok()).ok_or_else(|| {
        CliError::refused(format!("{MAX_MAINTENANCE} maintenance orders are unfinished, which is the limit."))
            .remedy(format!("{LIST}, then qb node halt NAME"))
    })
}

/// The start of the first round, at or before `now`. It is chosen to let rounds begin while the window is closed, also after
/// clocks were changed for the summer: one that began inside it would take the machines through twice.
fn start_of_rounds(window: &Window, now: Millis, days: u16) -> Millis {
    const HOUR_MS: u64 = 3_600_000;
    let before = |hours: u64| Millis(now.0.saturating_sub(hours * HOUR_MS));
    let is_closed =
        |hours: &u64| window.opens(before(hours + 1), before(*hours).plus(HOUR_MS + 60_000)).is_none();
    (0..u64::from(days) * 24).find(is_closed).map_or(now, before)
}

/// Signs an order. If somebody else takes its name first, the order gets the next free one.
async fn sign(
    session: &mut Session<'_>,
    order: &mut Maintenance,
    choices: DrainChoices,
    nodes: &[NodeView],
    mut confirm: Confirm,
) -> Result<Option<IntentView>, CliError> {
    loop {
        let (before, plain) = (session.verified().await?, Action::NodeMaintain(order.clone()));
        let change = Change { confirm, ..Change::new(plain.clone().with_drain(choices), typed_command()) };
        let (error, object) = match (session.change(&change).await, ObjectId::of(&plain)) {
            // With --expect, the conflict may be found before the user has confirmed anything.
            (Err(error), Some(object)) if session.ctx.globals.expect.is_none() => (error, object),
            (result, _) => return result,
        };
        let site = setting::after_conflict(session, &before, &object, &error).await?;
        if site.value(&object).is_none_or(|stored| *stored == plain) {
            return Err(error);
        }
        (order.name, confirm) = (free_name(&site, nodes)?, Confirm::Done);
    }
}

pub(in crate::cmd) async fn order(session: &mut Session<'_>, mut wanted: Maintain) -> Result<(), CliError> {
    let selects_members = wanted.cluster.is_some() || (wanted.nodes.is_empty() && !wanted.task.may_restart());
    let site = if selects_members { session.verified_exact().await? } else { session.verified().await? };
    let (nodes, begun, choices) = (checked::nodes(session).await?, now(), wanted.drain);
    for name in &mut wanted.nodes {
        *name = find_member(&nodes, name)?.id.to_string();
    }
    let hours = read_window(match (wanted.window.as_str(), site.value(&ObjectId::maintenance_policy())) {
        (SITE_WINDOW, Some(Action::MaintenanceSet(policy))) => &policy.window,
        (SITE_WINDOW, _) => "",
        (own, _) => own,
    })?;
    (wanted.start, wanted.name) =
        (start_of_rounds(&hours, begun, wanted.every_days), Some(free_name(&site, &nodes)?));
    let planned = planning::order(&Request::Maintain(wanted), &Site::verified(&site)?)?;
    let Action::NodeMaintain(mut order) = planned.action.inner().clone() else { return Ok(()) };
    let opens = hours.opens(begun, order.until_ms.min(begun.plus(366 * DAY_MS))).ok_or_else(|| {
        CliError::usage("The maintenance window does not open before the order expires.")
            .remedy("give it more time with --for")
    })?;
    let Some(view) = sign(session, &mut order, choices, &nodes, Confirm::YesNo).await? else { return Ok(()) };
    let what = format!("{}, {} of {}", order.name, order.task.word(), plural(order.nodes.len(), "machine"));
    if opens > begun {
        let begins = session.ctx.out.clock().moment(opens);
        return session.finish(&view, &format!("{what}, begins {begins}"), Some(LIST));
    }
    session.finish(&view, &what, None)?;
    follow(session, &view, order).await
}

/// Drains one node now, as a step of a change that the user has confirmed, and waits for that.
pub(in crate::cmd) async fn drain(
    session: &mut Session<'_>,
    node: &NodeView,
    choices: DrainChoices,
    nodes: &[NodeView],
) -> Result<(), CliError> {
    let site = session.verified().await?;
    let mut order = Maintenance {
        name: free_name(&site, nodes)?,
        task: Task::Drain,
        nodes: vec![node.id],
        batch: 1,
        window: String::new(),
        until_ms: now().plus(DAY_MS),
        every_days: 0,
    };
    let Some(view) = sign(session, &mut order, choices, nodes, Confirm::Done).await? else { return Ok(()) };
    session.print_accepted(&view, &format!("{}, drain of {}", order.name, node.name));
    follow(session, &view, order).await
}

/// Waits until all machines of an accepted order are done.
async fn follow(session: &mut Session<'_>, view: &IntentView, order: Maintenance) -> Result<(), CliError> {
    let (name, count) = (order.name.clone(), order.nodes.len());
    let object = ObjectId::of(&Action::NodeMaintain(order));
    let limit = TIME_PER_NODE.saturating_mul(u32::try_from(count).unwrap_or(u32::MAX));
    let observe = async |session: &Session<'_>| {
        let nodes = session.api.nodes().await?;
        let has_order =
            nodes.iter().flat_map(|node| &node.maintenance).any(|part| part.intent == view.digest);
        if has_order {
            return progress(&nodes, &view.digest);
        }
        // A door that follows the leader may not know the order yet.
        let site = session.refresh_verified().await?;
        let last = object.as_ref().and_then(|object| setting::origin(&site, object));
        let is_in_force = last.is_some_and(|last| last.cites.digest == view.digest && !site.is_held(last));
        if !is_in_force && view.index.is_none_or(|index| index <= site.head.index) {
            return Err(
                CliError::failed(format!("{name} was stopped or replaced, or has ended.")).remedy(LIST)
            );
        }
        Ok((Vec::new(), false))
    };
    until_done(session, limit, LIST, observe).await
}

fn line(node: &HostName, part: &MaintenanceView) -> String {
    match (part.text.as_str(), part.state.as_str()) {
        ("", state) => format!("{node}: {state}"),
        (text, "waiting") => format!("{node}: waiting {text}"),
        (text, state) => format!("{node}: {state}, {text}"),
    }
}

/// A line for each machine that has begun and for the next one, and whether all are done.
fn progress(nodes: &[NodeView], intent: &Digest) -> Result<(Vec<String>, bool), CliError> {
    let parts = nodes
        .iter()
        .filter_map(|node| Some((&node.name, node.maintenance.iter().find(|part| part.intent == *intent)?)));
    let (waiting, begun): (Vec<_>, Vec<_>) = parts.partition(|(_, part)| part.state == "waiting");
    if let Some((node, part)) = begun.iter().find(|(_, part)| part.state == "failed") {
        let text = format!(
            "{} failed on {node}: {}. {} did not begin.",
            part.task,
            clean(&part.text),
            plural(waiting.len(), "machine")
        );
        return Err(CliError::failed(text).remedy(format!(
            "fix the cause, then run qb node halt {} and repeat the command for the remaining machines",
            part.name
        )));
    }
    let is_idle = begun.iter().all(|(_, part)| part.state == "done");
    let next = waiting.iter().filter(|(_, part)| is_idle && !part.text.is_empty()).take(3);
    Ok((
        begun.iter().chain(next).map(|(node, part)| line(node, part)).collect(),
        is_idle && waiting.is_empty(),
    ))
}

/// A row of the list.
#[derive(Serialize)]
struct Part {
    node: HostName,
    #[serde(flatten)]
    part: MaintenanceView,
}

pub(super) async fn list(session: &mut Session<'_>) -> Result<(), CliError> {
    print_or_watch(session, true, async |session| {
        let (nodes, out) = (session.api.nodes().await?, &session.ctx.out);
        let parts = nodes.into_iter().flat_map(|node| {
            node.maintenance.into_iter().map(move |part| Part { node: node.name.clone(), part })
        });
        let mut parts: Vec<Part> = parts.collect();
        parts.sort_by_cached_key(|one| (one.part.name.len(), one.part.name.clone()));
        let mut table = Table::new([
            Column::new("NAME"),
            Column::new("TASK"),
            Column::new("NODE"),
            Column::new("STATE"),
            Column::cut("WHY", 1),
        ]);
        for Part { node, part } in &parts {
            let tone = match part.state.as_str() {
                "done" => Tone::Good,
                "failed" => Tone::Broken,
                _ => Tone::Busy,
            };
            let state = Cell::state(tone, &clean(&part.state), &out.paint);
            table.row([
                clean(&part.name).into(),
                clean(&part.task).into(),
                node.to_string().into(),
                state,
                clean(&part.text).into(),
            ]);
        }
        let footer = parts.is_empty().then(|| "No maintenance is scheduled.".to_owned());
        let text = if parts.is_empty() { String::new() } else { out.render(&table) };
        let lines = parts.iter().map(|one| clean(&line(&one.node, &one.part))).collect();
        Ok(Listing {
            items: parts.into_iter().map(|one| (one.node.to_string(), one)).collect(),
            text,
            footer,
            lines,
        })
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rounds_begin_while_the_window_is_closed() {
        let window = Window::parse("thu 2-5 UTC").unwrap();
        // The first day of 1970 was a Thursday.
        let in_window = Millis(7 * DAY_MS + 3 * 3_600_000);
        assert_eq!(start_of_rounds(&window, in_window, 7), Millis(7 * DAY_MS));
    }
}
