//! Waits for this machine's turn in the orders for maintenance, has the executor begin, and reports how far that is.
//! Whose turn it is decides [`qb_model::plan::maintenance`].

use std::sync::Arc;
use std::time::Duration;

use qb_exec::{MaintenanceRequest, RemoteError};
use qb_model::action::Task;
use qb_model::assignment::Citation;
use qb_model::board::{Board, MaintenanceProgress, MaintenanceStep};
use qb_model::plan::maintenance::{Turns, is_joining};
use qb_model::{Digest, Millis};
use qb_notify::Window;
use tokio::sync::watch;

use super::grounds;
use crate::context::executor::seal_record;
use crate::context::files;
use crate::context::node::Node;
use crate::monitor::board;

/// Pause between two checks while this machine is at work.
const PAUSE: Duration = Duration::from_secs(1);
/// Added for each machine of the site while this one waits: every check fetches the reports of all.
const PAUSE_PER_NODE: Duration = Duration::from_millis(50);
/// Pause after this machine has joined its cluster. Others skipped it until then, and one that has just begun needs time
/// to report that.
const PAUSE_AFTER_JOIN: Duration = Duration::from_secs(15);

/// Fails with the reason unless a window is open.
pub(crate) fn check_window(text: &str, now: Millis) -> Result<(), String> {
    match Window::parse(text) {
        Ok(window) if window.contains(now) => Ok(()),
        Ok(_) => Err(format!("for the window {text}")),
        Err(error) => Err(format!("for a valid maintenance window: {error}")),
    }
}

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

/// Runs until it is dropped.
pub async fn run(node: Arc<Node>, shown: watch::Sender<Vec<MaintenanceProgress>>) {
    // An executor may be at an order that was stopped meanwhile, so it is asked once in any case.
    let (mut state, mut refused, mut is_open) = (node.state.clone(), Vec::new(), true);
    let mut was_skipped = false;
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
            match advance(&node, &own, &mut refused).await {
                Ok(progress) => {
                    let is_at_work = progress.iter().any(|one| !one.step.is_final());
                    is_open = is_at_work || progress.len() < own.len();
                    if shown.send_replace(progress) != *shown.borrow() {
                        node.report_now.notify_one();
                    }
                    let others =
                        if is_at_work { 0 } else { u32::try_from(site.nodes().len()).unwrap_or(u32::MAX) };
                    tokio::time::sleep(PAUSE + PAUSE_PER_NODE * others).await;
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

/// Begins the first order whose turn has come, unless one is under way. Returns the progress of all that were begun.
async fn advance(
    node: &Node,
    own: &[Own],
    refused: &mut Vec<MaintenanceProgress>,
) -> Result<Vec<MaintenanceProgress>, RemoteError> {
    let (exec, standing) =
        (node.exec.get().and_then(|exec| exec.remote()), Vec::from_iter(own.iter().map(|order| order.round)));
    let mut all = match exec {
        Some(exec) => {
            exec.maintain(MaintenanceRequest { standing: standing.clone(), begin: None, drain_policy: None })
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
    if let Some(order) = whose_turn(node, left).await {
        let state = node.site();
        let begun = match (exec, grounds::cited(&state, &order.cites).zip(seal_record(node))) {
            (None, _) => Err(RemoteError::Refused(
                "maintenance needs the packaged executor: install qb-agent".to_owned(),
            )),
            (Some(exec), begin) => {
                let begin = begin.map(|(intent, own)| (intent, grounds::of_trust(&state), own));
                exec.maintain(MaintenanceRequest {
                    standing,
                    begin,
                    drain_policy: super::standing::drain_policy(Some(exec), &state).await,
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
    Ok(all)
}

async fn whose_turn(node: &Node, mut left: Vec<Own>) -> Option<Own> {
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
    left.into_iter().find(|order| turns.check(own, &order.cites.digest).is_ok())
}
