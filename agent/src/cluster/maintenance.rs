//! Waits for this machine's turn in the orders for maintenance, has the executor begin, and reports how far that is.
//! Whose turn it is decides [`qb_model::plan::maintenance`].

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use qb_exec::{MaintenanceRequest, RemoteError};
use qb_model::action::Task;
use qb_model::assignment::Citation;
use qb_model::board::{Board, MaintenanceProgress, MaintenanceStep};
use qb_model::plan::maintenance::{Turns, is_joining};
use qb_model::state::SiteState;
use qb_model::{Digest, Millis};
use tokio::sync::watch;

use super::grounds;
use super::window::check_window;
use crate::context::node::Node;
use crate::context::{events, files};
use crate::messages::{BoardAnswer, kind};
use crate::monitor::board;

/// Shortest pause between two checks.
const SHORT_PAUSE: Duration = Duration::from_millis(100);
/// Longest pause while this machine is at work.
const PAUSE: Duration = Duration::from_secs(1);
/// Between the two, the pause is this part of the time at the present step.
const PART_OF_STEP: u64 = 200;
/// Added for each machine of the site while this one waits: every check fetches the reports of all.
const PAUSE_PER_NODE: Duration = Duration::from_millis(50);
/// Machines before this [place](Turns::place) pause for less, in proportion.
const NEAR: u32 = 15;
/// Milliseconds for which voters are asked whether they know of a restart. The executor does not wait longer.
const ANNOUNCE_MS: u64 = 5_000;
/// Deadline of that request.
const ANNOUNCE_DEADLINE: Duration = Duration::from_secs(1);
/// Pause after this machine has joined its cluster. Others skipped it until then, and one that has just begun needs time
/// to report that.
const PAUSE_AFTER_JOIN: Duration = Duration::from_secs(15);

/// When somebody last touched the file `consent`, which lies beside the hold file. Not looked for unless the site asks.
pub(crate) fn consent(node: &Node) -> Option<Millis> {
    let path =
        node.site().maintenance_policy().consent.then(|| node.config.hold.with_file_name("consent"))?;
    let touched = files::mark(&path)?.1?.duration_since(std::time::UNIX_EPOCH).ok()?;
    u64::try_from(touched.as_millis()).ok().map(Millis)
}

/// An order that names this machine.
#[derive(Clone, Copy)]
struct Own {
    cites: Citation,
    /// Its present round.
    round: Digest,
    switches_off: bool,
}

/// Whether this machine may begin.
enum Turn {
    Now(Own),
    /// With its [place](Turns::place) in an order that advances.
    Later(Option<usize>),
}

/// The pause of a machine that has been at a step for `ms`.
fn pause_at_work(ms: u64) -> Duration {
    Duration::from_millis(ms / PART_OF_STEP).clamp(SHORT_PAUSE, PAUSE)
}

/// The pause of a machine that waits for its turn in a site of so many `nodes`.
fn pause_in_line(nodes: usize, place: Option<usize>) -> Duration {
    let small = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
    let longest = PAUSE + PAUSE_PER_NODE * small(nodes);
    (longest / NEAR * place.map_or(NEAR, small).min(NEAR)).max(SHORT_PAUSE)
}

/// Runs until it is dropped.
pub async fn run(node: Arc<Node>, shown: watch::Sender<Vec<MaintenanceProgress>>) {
    // An executor may be at an order that was stopped meanwhile, so it is asked once in any case.
    let (mut state, mut refused, mut is_open) = (node.state.clone(), Vec::new(), true);
    let (mut was_skipped, mut announced) = (false, None);
    loop {
        let (site, now) = (state.latest(), node.site_now());
        let mut orders = site.maintenance(now);
        orders.retain(|(order, _)| order.nodes.contains(&node.id()));
        let is_skipped = orders.iter().any(|(order, _)| order.task.disrupts())
            && site.node(&node.id()).is_some_and(is_joining);
        if std::mem::replace(&mut was_skipped, is_skipped) && !is_skipped {
            tokio::time::sleep(PAUSE_AFTER_JOIN).await;
            continue;
        }
        let next_round = orders.iter().map(|(order, _)| order.round_ends(now).since(now)).min();
        let own = orders.into_iter().map(|(order, cites)| Own {
            cites,
            round: order.round(&cites.digest, now),
            switches_off: order.task == Task::PowerOff,
        });
        let own: Vec<Own> = own.collect();
        refused.retain(|one: &MaintenanceProgress| own.iter().any(|order| order.round == one.cites));
        let has_changed = !own.iter().map(|order| order.round).eq(shown.borrow().iter().map(|one| one.cites));
        if site.founded() && (is_open || has_changed) {
            let restarts = shown.borrow().iter().find(|one| is_about_to_restart(one)).map(|one| one.cites);
            if let Some(round) = restarts.filter(|_| restarts != announced)
                && voters_know_of_restart(&node, round).await
            {
                announced = restarts;
            }
            match advance(&node, &own, &mut refused, announced).await {
                Ok((progress, place)) => {
                    let at_work = progress.iter().find(|one| !one.step.is_final()).map(|one| one.since);
                    is_open = at_work.is_some() || progress.len() < own.len();
                    if shown.send_replace(progress) != *shown.borrow() {
                        node.report_now.notify_one();
                    }
                    let pause = match at_work {
                        // Each check fetches the reports of all, to learn when to switch off.
                        Some(_) if own.iter().any(|order| order.switches_off) => PAUSE,
                        Some(since) => pause_at_work(events::now().since(since)),
                        None if is_open && has_permit(&node.site(), &node) => SHORT_PAUSE,
                        None if is_open => pause_in_line(site.nodes().len(), place),
                        None => SHORT_PAUSE,
                    };
                    let before = super::permits::own(&site, &node.id());
                    node.wait_state(pause, |site| super::permits::own(site, &node.id()) != before).await;
                }
                Err(error) => {
                    tracing::debug!("cannot ask the executor about maintenance: {error}");
                    tokio::time::sleep(PAUSE * 5).await;
                }
            }
            if is_open {
                continue;
            }
        }
        tokio::select! {
            changed = state.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(Duration::from_millis(next_round.unwrap_or_default())), if next_round.is_some() => {}
        }
    }
}

/// Whether the executor may begin at any moment.
fn has_permit(state: &SiteState, node: &Node) -> bool {
    super::permits::own(state, &node.id())
        .iter()
        .any(|it| it.is_granted && it.request.operation.is_maintenance())
}

fn is_about_to_restart(progress: &MaintenanceProgress) -> bool {
    progress.step == MaintenanceStep::Rebooting && events::now().since(progress.since) < ANNOUNCE_MS
}

/// Whether there are other voters, and each has the report that this machine restarts in this round of an order.
async fn voters_know_of_restart(node: &Node, round: Digest) -> bool {
    let knows = |voter| async move {
        let answer = node.request::<_, BoardAnswer>(voter, kind::BOARD, &(), ANNOUNCE_DEADLINE).await;
        answer.is_ok_and(|answer| {
            let mut reported =
                answer.board.get(&node.id()).into_iter().flat_map(|own| &own.report.maintenance);
            reported.any(|one| one.cites == round && one.step == MaintenanceStep::Rebooting)
        })
    };
    let answers = join_all(node.voters().into_iter().filter(|voter| *voter != node.id()).map(knows)).await;
    !answers.is_empty() && !answers.contains(&false)
}

/// Begins the first order whose turn has come, unless one is under way. Returns the progress of all that were begun, and
/// this machine's [place](Turns::place) if it waits. `announced` is the round whose restart the voters know of.
async fn advance(
    node: &Node,
    own: &[Own],
    refused: &mut Vec<MaintenanceProgress>,
    announced: Option<Digest>,
) -> Result<(Vec<MaintenanceProgress>, Option<usize>), RemoteError> {
    let (exec, standing) =
        (node.exec.get().and_then(|exec| exec.remote()), Vec::from_iter(own.iter().map(|order| order.round)));
    let mut all = match exec {
        Some(exec) => {
            let standing = standing.clone();
            exec.maintain(MaintenanceRequest {
                standing,
                begin: None,
                drain_policy: None,
                announced,
                uses_permits: false,
            })
            .await?
        }
        None => Vec::new(),
    };
    let is_begun = |order: &Own| all.iter().chain(refused.iter()).any(|one| one.cites == order.round);
    let is_free = all.iter().all(|one| one.step.is_final());
    // To switch off, the executor gives a drain up.
    let mut left: Vec<Own> =
        own.iter().copied().filter(|order| !is_begun(order) && (is_free || order.switches_off)).collect();
    left.sort_by_key(|order| !order.switches_off);
    let turn = whose_turn(node, left).await;
    if let Some(Turn::Now(order)) = turn {
        let state = node.site();
        let begun = match (exec, grounds::cited(&state, &order.cites).zip(node.seal_record())) {
            (None, _) => Err(RemoteError::Refused(
                "maintenance needs the packaged executor: install qb-agent".to_owned(),
            )),
            (Some(exec), begin) => {
                let begin = begin.map(|(intent, own)| (intent, grounds::of_trust(&state), own));
                exec.maintain(MaintenanceRequest {
                    standing,
                    begin,
                    drain_policy: super::standing::drain_policy(Some(exec), &state).await,
                    announced,
                    uses_permits: state.uses_permits(),
                })
                .await
            }
        };
        match begun {
            Err(RemoteError::Refused(text)) => {
                refused.push(MaintenanceProgress {
                    cites: order.round,
                    step: MaintenanceStep::Failed,
                    since: node.site_now(),
                    text,
                });
            }
            other => all = other?,
        }
    }
    all.extend(refused.iter().cloned());
    all.sort_by_key(|one| own.iter().position(|order| order.round == one.cites));
    Ok((all, if let Some(Turn::Later(place)) = turn { place } else { None }))
}

/// None if no order's window is open, or the reports are old.
async fn whose_turn(node: &Node, mut left: Vec<Own>) -> Option<Turn> {
    let (state, now) = (node.site(), node.site_now());
    let orders = state.maintenance(now);
    left.retain(|own| {
        let turns = Turns {
            state: &state,
            board: &Board::default(),
            now,
            check_window: &|text| check_window(text, now),
        };
        orders.iter().any(|(order, of)| *of == own.cites && turns.check_window_of(order).is_ok())
    });
    // Nobody is asked for reports in the days before a window.
    left.first()?;
    let board = board::latest(node).await;
    let (own, now) = (state.node(&node.id())?, node.site_now());
    // Reports that are old hide who has begun since; this node's own shows whether they are.
    board.present(&node.id(), now)?;
    let turns = Turns { state: &state, board: &board, now, check_window: &|text| check_window(text, now) };
    let due = left.iter().copied().find(|order| turns.check(own, &order.cites.digest).is_ok());
    let place = || left.iter().filter_map(|order| turns.place(&node.id(), &order.cites.digest)).min();
    Some(due.map_or_else(|| Turn::Later(place()), Turn::Now))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_machines_whose_turn_is_near_fetch_the_reports_often() {
        for (nodes, place, ms) in [
            (4, Some(1), 100),
            (4, None, 1_200),
            (250, Some(2), 1_800),
            (250, Some(99), 13_500),
            (250, None, 13_500),
        ] {
            assert_eq!(pause_in_line(nodes, place), Duration::from_millis(ms), "{nodes} {place:?}");
        }
        assert_eq!([0, 60_000, 86_400_000].map(pause_at_work), [SHORT_PAUSE, SHORT_PAUSE * 3, PAUSE]);
    }
}
