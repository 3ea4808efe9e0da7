//! Writes this machine's requests for permits into the log, and hands the grants back. The leader decides by
//! [`qb_model::plan::permits`].

use std::sync::Arc;
use std::time::Duration;

use qb_exec::{Grants, PermitRequests, RemoteError};
use qb_model::action::NodeRole;
use qb_model::board::{Board, REBOOT_MS};
use qb_model::plan::maintenance::Turns;
use qb_model::site::permit::{Change, Component, Operation, Permit, Phase, Request};
use qb_model::state::SiteState;
use qb_model::{Millis, NodeId};
use tokio::time::{Instant, sleep};

use super::window::check_window;
use crate::context::node::Node;
use crate::messages::{Propose, ProposeAnswer};
use crate::site::proposals::Proposer;

/// How long it may take to submit a change, including attempts with several leaders.
const DEADLINE: Duration = Duration::from_secs(5);
/// Pause after a failure, and while a helper keeps a permit from being returned.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// This machine's requests in the state.
pub(super) fn own(state: &SiteState, me: &NodeId) -> Vec<Permit> {
    Operation::ALL.iter().filter_map(|operation| state.permit(me, *operation)).copied().collect()
}

/// Marks a request for maintenance whose window has closed since its turn came.
fn with_window(state: &SiteState, request: Request, now: Millis) -> Request {
    let turns = Turns { state, board: &Board::default(), now, check_window: &|text| check_window(text, now) };
    let is_outside_window = request.phase == Phase::Drain
        && !request.has_begun
        && state.maintenance(now).iter().any(|(order, cites)| {
            Some(order.round(&cites.digest, now)) == request.order && turns.check_window_of(order).is_err()
        });
    Request { is_outside_window, ..request }
}

/// Whether another control plane node of this one's cluster has lately got a permit to restart.
fn is_restart_elsewhere(state: &SiteState, me: &NodeId, now: Millis) -> bool {
    let controls = |id: &NodeId| {
        state.node(id).filter(|it| it.phase.role() == Some(NodeRole::ControlPlane))?.phase.cluster()
    };
    controls(me).is_some()
        && state.permits().any(|(other, permit)| {
            let restarts = permit.is_granted && permit.request.phase == Phase::Restart;
            restarts
                && other != *me
                && controls(&other) == controls(me)
                && now.since(permit.since) < REBOOT_MS
        })
}

/// Whether a change is right whatever helpers run. An executor has its maintenance on record, and a request that only waits
/// for its first grant covers no work.
fn needs_no_helper_check(state: &SiteState, change: &Change, is_executor_up: bool) -> bool {
    change.old.is_some_and(|old| {
        let is_drained = old.phase == Phase::Restart && old.operation.takes().contains(&Component::Pods);
        (is_executor_up && old.operation.is_maintenance())
            || !(is_drained || state.is_granted(&change.node, &old))
    })
}

/// An executor inside the agent, or of a release without permits, has no requests.
async fn exchange(
    node: &Node,
    grants: Grants,
    seen: Option<Vec<Request>>,
) -> Result<PermitRequests, RemoteError> {
    match node.exec.get().filter(|exec| !exec.is_before_0_4()).and_then(|exec| exec.remote()) {
        Some(exec) => exec.exchange_permits(grants, seen).await,
        None => {
            if seen.is_some() {
                node.next_round(DEADLINE).await;
            }
            Ok(PermitRequests { requests: Vec::new(), is_complete: true })
        }
    }
}

/// Runs until it is dropped.
pub async fn run(node: Arc<Node>, proposer: Arc<Proposer>) {
    let mut changes = node.state.clone();
    // The state that an agent starts with may be from before permits were enabled, so the executor is told only after a while
    // that the site has no permits, as after a restore of the site.
    while !node.wait_state(DEADLINE * 12, SiteState::uses_permits).await {
        let is_current = node.site().founded() && node.raft().leader.is_some();
        if is_current
            && exchange(&node, Grants::default(), None).await.is_ok()
            && changes.wait_for(|state| state.uses_permits()).await.is_err()
        {
            return;
        }
    }
    let (me, mut of_executor, mut answered) = (node.id(), PermitRequests::default(), Instant::now());
    let news = |state: &SiteState| (own(state, &me), is_restart_elsewhere(state, &me, node.site_now()));
    let (mut has_checked, mut is_executor_up) = (false, false);
    loop {
        let (state, now, of_agent) = (changes.latest(), node.site_now(), node.permits.requests());
        let requests = Vec::from_iter(
            of_agent.iter().chain(&of_executor.requests).map(|it| with_window(&state, *it, now)),
        );
        let seen = news(&state);
        let tickets = requests.iter().filter(|it| state.is_granted(&me, it)).map(|it| it.ticket).collect();
        let grants = Grants { are_required: state.uses_permits(), tickets, is_restart_elsewhere: seen.1 };
        node.permits.receive(&grants);
        let mut due = state.permit_changes(me, &requests, true);
        due.retain(|change| state.check_permit_change(change).is_ok());
        let (all, is_complete) = (due.len(), std::mem::take(&mut of_executor.is_complete));
        let harmless = state.permit_changes(me, &requests, is_complete);
        due.retain(|change| {
            harmless.contains(change) || needs_no_helper_check(&state, change, is_executor_up)
        });
        let has_unused = due.len() < all;
        drop(state);
        for change in &due {
            match proposer.submit(&Propose::Permit(*change), DEADLINE).await {
                ProposeAnswer::Applied(_) => {}
                other => tracing::debug!("cannot change a request for a permit yet: {other:?}"),
            }
        }
        if !due.is_empty() || (has_unused && has_checked) {
            node.wait_state(RETRY_PAUSE, |state| news(state) != seen).await;
        }
        has_checked = has_unused;
        let waits_for =
            (is_executor_up && due.is_empty() && !has_unused).then(|| of_executor.requests.clone());
        let is_long = waits_for.is_some();
        let answer = tokio::select! {
            answer = exchange(&node, grants, waits_for) => answer,
            changed = changes.wait_for(|state| news(state) != seen), if is_long => if changed.is_ok() { continue } else { return },
            () = node.permits.changed(&of_agent), if is_long => continue,
        };
        is_executor_up = answer.is_ok();
        match answer {
            Ok(answer) => (of_executor, answered) = (answer, Instant::now()),
            Err(error) => {
                tracing::debug!("cannot exchange permits with the executor: {error}");
                // An executor that stays away must not hold up the other machines for good.
                let is_complete = answered.elapsed() >= Duration::from_millis(REBOOT_MS);
                of_executor = PermitRequests { requests: Vec::new(), is_complete };
                sleep(RETRY_PAUSE).await;
            }
        }
    }
}
