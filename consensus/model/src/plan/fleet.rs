//! The planner for fleet orders: the leader's next command, and why the other orders wait.

mod health;

use std::collections::BTreeMap;

pub use crate::fleet::queue::Observed;
pub use health::observe;

use super::text;
use crate::basics::ids::{Digest, Millis};
use crate::fleet::queue::{OpenOrder, StepState, stored, until_healthy};
use crate::fleet::step::{Footprint, Step};
use crate::judgement::judge::Verdict;
use crate::orders::action::{Action, Holder, SAME_VERSION_LEVEL, SITE_WINDOW};
use crate::site::command::FleetCommand;
use crate::site::state::{Decision, SiteState, Turn};

/// The least time between two stored reasons of one step, in milliseconds. Each is a log entry and a new report.
const NOTE_MS: u64 = 10_000;

/// Why the leader does not run a step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Obstacle {
    /// It may work later. The text begins with "waits".
    Wait(String),
    /// The order fails.
    Fail(String),
}

/// What the leader knows beyond the replicated state.
pub trait Observer {
    /// Checks that the window with this text is open now.
    ///
    /// # Errors
    /// What it waits for, as words that follow "waits".
    fn check_window(&self, window: &str) -> Result<(), String>;

    /// Checks that a step can run now, for example that its bundle has arrived. Returns the holders for a
    /// [`Step::Reseal`], and none for other steps.
    ///
    /// # Errors
    /// Why it cannot.
    fn prepare(&self, step: &Step, action: &Action) -> Result<Vec<Holder>, Obstacle>;

    /// Whether the nodes have finished these intents and, `with_health`, whether the site is healthy. See [`observe`].
    fn observe(&self, intents: &[Digest], with_health: bool) -> Observed;
}

/// What the planner decided.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Plan {
    /// The command to propose. Plan again once it is applied.
    pub command: Option<FleetCommand>,
    /// Why orders wait, by sequence number. It is complete only without a command.
    pub waits: BTreeMap<u64, String>,
    /// The feature level that an order waits for. The leader raises it once all agents support it.
    pub level: Option<u32>,
}

/// Plans the next command. `now` is the log time at which it would be applied.
pub fn next(state: &SiteState, now: Millis, observer: &dyn Observer) -> Plan {
    let mut plan = Plan::default();
    // Orders that have ended go first, so that they defer no others.
    let has_ended =
        |order: &&OpenOrder| matches!(state.fleet_turn(order, now), Turn::Close(..) | Turn::Forget);
    let ended = state.open_orders().find(has_ended);
    // A step that a later order would replace goes last. It runs only if that order waits or is rejected.
    let (outdated, current): (Vec<_>, Vec<_>) =
        state.open_orders().partition(|order| is_outdated(state, order));
    for order in ended.into_iter().chain(current).chain(outdated) {
        let planned = match state.fleet_turn(order, now) {
            Turn::Wait(why) => {
                plan.waits.insert(order.seq, why);
                continue;
            }
            Turn::Close(..) | Turn::Forget => Ok(Some(FleetCommand::Close { order: order.seq })),
            Turn::Step(step) if state.step_needs_level(order, step, now) => {
                plan.level = Some(SAME_VERSION_LEVEL);
                Err(Obstacle::Wait(format!(
                    "waits until all agents of the site support feature level {SAME_VERSION_LEVEL}: qb --site {} agent list",
                    state.name()
                )))
            }
            Turn::Step(step) => plan_step(state, order, step, now, observer).map(Some),
            Turn::Observe => plan_observation(state, order, now, observer),
        };
        let record = |observed| FleetCommand::Observe { order: order.seq, observed };
        plan.command = match planned {
            Ok(command) => command,
            Err(Obstacle::Fail(why)) => Some(record(Observed::Failed(stored(&why)))),
            Err(Obstacle::Wait(why)) => {
                let note = stored(&why);
                plan.waits.insert(order.seq, why);
                is_news(order, &note, now).then(|| record(Observed::Working(note)))
            }
        };
        if plan.command.is_some() {
            break;
        }
    }
    plan
}

fn is_outdated(state: &SiteState, order: &OpenOrder) -> bool {
    let mut later = state.open_orders().filter(|later| later.seq > order.seq).flat_map(OpenOrder::pending);
    order.pending().next().is_some_and(|(_, next)| later.any(|(_, step)| step.replaces(next)))
}

/// Whether a reason is worth storing. If only its numbers have changed, that takes longer.
fn is_news(order: &OpenOrder, why: &str, now: Millis) -> bool {
    let words = |text: &str| text.replace(|c: char| c.is_ascii_digit(), "");
    order.note.as_ref().is_none_or(|(last, at)| {
        last != why && now.since(*at) >= if words(last) == words(why) { 30 * NOTE_MS } else { NOTE_MS }
    })
}

fn plan_step(
    state: &SiteState,
    order: &OpenOrder,
    number: usize,
    now: Millis,
    observer: &dyn Observer,
) -> Result<FleetCommand, Obstacle> {
    let mut holders = Vec::new();
    match state.decide_step(order, number, &[], now) {
        Decision::Wait(why) => return Err(Obstacle::Wait(why)),
        Decision::Settle { step, verdict } => {
            if let Verdict::Pass(verified) = *verdict {
                check_earlier_steps(state, order, number, observer)?;
                check_window(state, order, number, observer)
                    .map_err(|what| Obstacle::Wait(format!("waits {what}")))?;
                holders = observer.prepare(&step, &verified.intent().action)?;
            }
        }
        Decision::Omit | Decision::Unchanged | Decision::Close(..) => {}
    }
    Ok(FleetCommand::Step { order: order.seq, step: number, holders })
}

/// Checks that the nodes have finished the steps of this order that the step with this number [awaits](Footprint::awaits).
fn check_earlier_steps(
    state: &SiteState,
    order: &OpenOrder,
    number: usize,
    observer: &dyn Observer,
) -> Result<(), Obstacle> {
    // An add-on or an upgrade that was replaced since has no result.
    let is_current = |intent: &Digest| {
        state.clusters().values().any(|cluster| {
            let addons = cluster.wanted_addons().map(|(_, addon)| addon.cites);
            addons.chain(cluster.upgrade.as_ref().map(|it| it.cites)).any(|cites| cites.digest == *intent)
        })
    };
    let awaited = order.steps[..number].iter().filter_map(|(earlier, outcome)| match outcome {
        StepState::Applied(intent) if order.steps[number].0.awaits(earlier) => Some(*intent),
        _ => None,
    });
    let awaited = Vec::from_iter(awaited.filter(is_current));
    match (!awaited.is_empty()).then(|| observer.observe(&awaited, false)) {
        Some(Observed::Working(why)) => Err(Obstacle::Wait(why)),
        Some(Observed::Failed(why)) => Err(Obstacle::Fail(why)),
        _ => Ok(()),
    }
}

/// Only the leader checks windows, because replicas may have different tables of time zones.
fn check_window(
    state: &SiteState,
    order: &OpenOrder,
    step: usize,
    observer: &dyn Observer,
) -> Result<(), String> {
    // The publisher is accepted early, so that the bundle can be downloaded before the window opens.
    let Some(own) = order.wave.as_ref().filter(|_| !order.steps[step].0.is_preparation()) else {
        return Ok(());
    };
    let window = match own.rollout.window.as_str() {
        SITE_WINDOW if state.is_window_held() => return Err(text::window_held()),
        SITE_WINDOW => state.maintenance_policy().window,
        given => given.to_owned(),
    };
    if window.is_empty() { Ok(()) } else { observer.check_window(&window) }
}

/// Whether a deletion, a release or a `cluster.manage` has reached its goal. Their intents leave no result in the state,
/// so [`observe`] would take them for stopped ones.
fn has_succeeded(state: &SiteState, step: &Footprint, intent: &Digest) -> bool {
    let is_finished = state.intents().get(intent).is_none_or(|live| live.finished.is_some());
    let managed = step.managed_cluster().and_then(|name| state.cluster(name));
    let is_managed =
        managed.is_some_and(|cluster| cluster.deleting.is_none() && cluster.management().next().is_none());
    // A deletion or a release cannot be stopped: it finishes when its last member has left.
    is_finished && (step.dissolves() || is_managed)
}

fn plan_observation(
    state: &SiteState,
    order: &OpenOrder,
    now: Millis,
    observer: &dyn Observer,
) -> Result<Option<FleetCommand>, Obstacle> {
    // Once the work was seen complete, the state may drop its intents.
    let unfinished =
        order.awaited().filter(|(step, intent)| order.soak.is_none() && !has_succeeded(state, step, intent));
    let intents = Vec::from_iter(unfinished.map(|(_, intent)| intent));
    let observed = match observer.observe(&intents, order.wave.is_some()) {
        Observed::Working(why) => return Err(Obstacle::Wait(why)),
        Observed::Failed(why) => return Err(Obstacle::Fail(why)),
        health => health,
    };
    let is_due = order.wave.as_ref().zip(order.soak).is_none_or(|(own, soak)| {
        let limit = if soak.is_healthy { own.rollout.soak_ms } else { own.rollout.deadline_ms };
        soak.is_healthy != (observed == Observed::Healthy) || now.since(soak.since) >= limit
    });
    match observed {
        Observed::Unhealthy(why) if !is_due => Err(Obstacle::Wait(until_healthy(&why))),
        observed => Ok(is_due.then_some(FleetCommand::Observe { order: order.seq, observed })),
    }
}
