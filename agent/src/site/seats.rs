//! Seats in the Raft group. On the leader, the autopilot decides who votes, one step at a time. Every node
//! takes the seat that the replicated state grants it, and gives up a seat that it has lost.

mod observed;
mod status;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use qb_consensus::autopilot::{Candidate, Situation, Step, next_step};
use qb_consensus::{ChangeError, Consensus, PromoteError, RaftView, SeatError, VoterChange};
use qb_model::board::Board;
use qb_model::command::Command;
use qb_model::{Millis, NodeId, RaftId};

use super::proposals::Proposer;
use crate::context::events;
use crate::context::node::Node;

use observed::Health;
pub use status::SeatStatus;

/// The parts that the autopilot and this node's own seat need.
pub struct Seats {
    /// The node.
    pub node: Arc<Node>,
    /// Submits the autopilot's decisions.
    pub proposer: Arc<Proposer>,
    /// What this node knows about its own and other seats.
    pub status: Arc<SeatStatus>,
}

/// A node whose last report is older than this counts as unhealthy, in milliseconds.
const HEALTHY_MS: u64 = 3_000;
/// After this many answers in a row from voters that do not know this node's seat, the node gives it up.
const UNSEATED: u32 = 3;
/// How long a revocation waits for the node to leave the Raft group.
const DRAIN: Duration = Duration::from_secs(2);
/// How often a node compares its seat with the state, even if nothing changes.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Records which nodes are healthy now, and returns that with the time since when. A voter counts as healthy
/// until a majority of the voters has lost contact to it. A node without a vote must also be connected to
/// this leader.
fn health(seats: &Seats, raft: &RaftView, board: &Board, up: Millis) -> Health {
    let state = seats.node.site();
    let connected = seats.node.connected();
    // The reports on the board have times of this clock.
    let now = seats.node.site_now();
    let well = |id: &NodeId| {
        let fresh = board.get(id).is_some_and(|h| now.since(h.at) < HEALTHY_MS);
        let granted = state.node(id).and_then(|n| n.seat);
        let lost = board.get(id).and_then(|h| h.report.lost_seat);
        let whole = usable_seat(granted, lost) == granted;
        let votes = raft.voters.values().any(|voter| voter == id);
        let there = board.gone(id).is_none() && (votes || (fresh && connected.contains(id)));
        *id == seats.node.id() || (there && whole)
    };
    let well = state.nodes().keys().map(|id| (*id, well(id))).collect();
    seats.status.observed().health(raft.term, up, &well)
}

/// The seat of a node as the autopilot should see it: none if the node has lost that seat's log. Such a node
/// may have voted with that seat and not know it, so it has to leave the group and return with a new seat.
fn usable_seat(granted: Option<RaftId>, lost: Option<RaftId>) -> Option<RaftId> {
    granted.filter(|seat| lost != Some(*seat))
}

/// Runs the autopilot once, on the leader.
pub async fn run_autopilot(seats: &Arc<Seats>) {
    let Some(consensus) = seats.node.consensus.get() else { return };
    let raft = seats.node.raft();
    let Some(leader) = raft.raft_id else { return };
    let state = seats.node.site();
    let now = seats.node.uptime();
    let board = seats.node.board().clone();
    let nodes: BTreeMap<NodeId, Candidate> = health(seats, &raft, &board, now)
        .into_iter()
        .map(|(id, (healthy, since))| {
            let zone = board.get(&id).map(|h| h.report.facts.zone.clone()).unwrap_or_default();
            let lost = board.get(&id).and_then(|h| h.report.lost_seat);
            let seat = usable_seat(state.node(&id).and_then(|n| n.seat), lost);
            (id, Candidate { zone, healthy, since, eligible: state.eligible(&id), seat })
        })
        .collect();
    let step = next_step(&Situation { nodes: &nodes, view: &raft, leader, now });
    if let Some(step) = step {
        if let Err(e) = apply_step(seats, consensus, &step).await {
            tracing::debug!(?step, "autopilot: {e}");
        } else {
            tracing::info!(?step, "autopilot");
        }
    }
    release_unused(seats).await;
}

/// Carries out one step of the autopilot, and publishes it as an event.
async fn apply_step(seats: &Arc<Seats>, consensus: &Consensus, step: &Step) -> Result<(), ChangeError> {
    let change = |promote: Option<RaftId>, remove: Option<RaftId>| VoterChange {
        promote: promote.into_iter().collect(),
        remove: remove.into_iter().collect(),
    };
    let raft = seats.node.raft();
    let host = |id: &RaftId| {
        let who = raft.node_of(*id);
        let state = seats.node.site();
        who.and_then(|n| state.node(&n).map(|r| r.host.to_string())).unwrap_or_else(|| format!("seat {id}"))
    };
    let event = match step {
        Step::GrantSeat { node: who } => {
            if !seats.proposer.propose(Command::Seat(*who)).await {
                return Err(ChangeError::Unknown);
            }
            None
        }
        Step::AddLearner { raft_id, node: who } => {
            consensus.add_learner(*raft_id, *who).await?;
            None
        }
        Step::Promote { raft_id } => {
            consensus.change_voters(change(Some(*raft_id), None)).await?;
            Some((host(raft_id), "votes now"))
        }
        Step::Replace { remove, add } => {
            consensus.change_voters(change(Some(*add), Some(*remove))).await?;
            Some((host(add), "votes now, replacing a voter that left"))
        }
        Step::Remove { raft_id } => {
            consensus.change_voters(change(None, Some(*raft_id))).await?;
            Some((host(raft_id), "no longer votes"))
        }
        Step::Transfer { to } => {
            consensus.transfer_leader(*to).await?;
            Some((host(to), "was asked to take the lead"))
        }
    };
    if let Step::Replace { remove, .. } | Step::Remove { raft_id: remove } = step {
        seats.proposer.propose(Command::Unseat(*remove)).await;
    }
    if let Some((who, text)) = event {
        seats.node.events.publish(events::now(), "raft", &who, text);
    }
    Ok(())
}

/// Removes a node from the Raft group before it is revoked, on the leader. Otherwise the group would count it
/// as a dead voter until the next change. If the leader itself is to be revoked, it transfers the leadership,
/// and the intent is sent to the new leader. The revocation proceeds even if the group cannot change in time.
pub async fn drain(node: &Node, leaving: NodeId) {
    let Some(consensus) = node.consensus.get() else { return };
    let raft = node.raft();
    let seat_of = |node: NodeId| raft.voters.iter().find(|(_, n)| **n == node).map(|(seat, _)| *seat);
    // The state refuses a revocation that leaves too few voters. In that case the group must not change
    // either.
    let stays = (raft.voters.len().saturating_sub(1)) * 2 > raft.voters.len();
    let Some(seat) = seat_of(leaving).filter(|_| stays) else { return };
    let drained = async {
        if leaving == node.id() {
            let connected = node.connected();
            let to = raft.voters.iter().find(|(_, n)| connected.contains(n)).map(|(seat, _)| *seat);
            match to {
                Some(to) => consensus.transfer_leader(to).await,
                None => Ok(()),
            }
        } else {
            let remove = [seat].into();
            consensus.change_voters(VoterChange { promote: BTreeSet::new(), remove }).await
        }
    };
    match tokio::time::timeout(DRAIN, drained).await {
        Ok(Ok(())) if leaving == node.id() => {
            tracing::info!("this node leads and is being revoked, so another voter has to take the lead");
        }
        Ok(Ok(())) => {
            tracing::info!(%seat, node = %leaving, "removed the node from the Raft group before its revocation");
        }
        Ok(Err(e)) => {
            tracing::warn!(%seat, "cannot remove the node from the Raft group before its revocation: {e}");
        }
        Err(_) => {
            tracing::warn!(%seat, "cannot remove the node from the Raft group before its revocation: the group did not change in time");
        }
    }
}

/// Removes a seat from the state whose holder has left the Raft group.
async fn release_unused(seats: &Arc<Seats>) {
    let raft = seats.node.raft();
    if raft.joint {
        // A change of the group is in progress.
        return;
    }
    let state = seats.node.site();
    let is_out = |id: &RaftId| !raft.voters.contains_key(id) && !raft.learners.contains_key(id);
    let out: BTreeSet<RaftId> = state.seats().keys().copied().filter(is_out).collect();
    let unused = seats.status.observed().unused(raft.term, seats.node.uptime(), &out);
    let gone = state.seats().iter().find(|&(id, seat)| {
        let given_up = state.node(&seat.node).is_none_or(|n| n.seat != Some(*id));
        out.contains(id) && (unused.contains(id) || given_up)
    });
    if let Some((id, _)) = gone {
        seats.proposer.propose(Command::Unseat(*id)).await;
    }
}

/// Runs on every node: takes the seat that the state grants to it, and gives up a seat that it no longer has.
pub async fn follow(seats: Arc<Seats>) {
    let Some(consensus) = seats.node.consensus.get() else { return };
    let mut state = seats.node.state.clone();
    // Consensus shows a new seat a moment later. Until then the node takes the same seat again, but logs that
    // only once.
    let mut taken = None;
    loop {
        let granted = seats.node.site().node(&seats.node.id()).and_then(|n| n.seat);
        let current = seats.node.raft().raft_id;
        let founded = seats.node.site().founded();
        // Seats of another epoch do not count, nor does any seat while this node waits for an epoch to begin.
        let in_current_epoch =
            !seats.node.epochs.halted() && seats.node.site().epoch() == seats.node.epochs.current().number;
        match (granted, current) {
            _ if !in_current_epoch => {}
            (Some(seat), None) => match consensus.promote(seat).await {
                Ok(()) if taken.replace(seat) == Some(seat) => {}
                Ok(()) => tracing::info!(%seat, "joined the Raft group"),
                Err(PromoteError::Seat(e @ SeatError::Used(_))) => {
                    if seats.status.record_lost(seat) {
                        tracing::warn!(%seat, "{e}");
                        seats.node.report_now.notify_one();
                    }
                }
                Err(e) => tracing::warn!(%seat, "cannot join the Raft group: {e}"),
            },
            (granted, Some(seat))
                if founded
                    && (seats.status.unknown_answers() >= UNSEATED
                        || (granted.is_none() && !seats.node.site().seats().contains_key(&seat))) =>
            {
                match consensus.demote().await {
                    Ok(()) => {
                        seats.status.record_known(true);
                        tracing::info!(%seat, "left the Raft group");
                    }
                    Err(e) => tracing::warn!(%seat, "cannot leave the Raft group: {e}"),
                }
            }
            _ => {}
        }
        tokio::select! {
            changed = state.changed() => if changed.is_err() { return },
            () = seats.node.next_round(CHECK_INTERVAL) => {}
            () = seats.node.cancel.cancelled() => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seat_whose_log_is_lost_is_nobodys() {
        let (one, other) = (Some(RaftId(7)), Some(RaftId(9)));
        for (granted, lost, seat) in
            [(one, None, one), (one, one, None), (other, one, other), (None, one, None), (None, None, None)]
        {
            assert_eq!(usable_seat(granted, lost), seat, "{granted:?} {lost:?}");
        }
    }
}
