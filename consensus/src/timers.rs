//! Two exceptions to Raft's election timer: a sole voter does not wait for it, and it is off while lost packets explain the
//! leader's silence.

use std::sync::Arc;

use openraft::async_runtime::WatchReceiver;
use openraft::errors::Fatal;
use tokio::time::{Instant, sleep_until};

use crate::failover::suspicion::Reprieve;
use crate::seat::Seat;
use crate::types::{Types, vote_to_wire};
use crate::wire::WireVote;

/// Until when a node that holds `vote` starts no election.
fn paused_until(vote: WireVote, voters: usize, reprieve: Reprieve, now: Instant) -> Option<Instant> {
    let (spared, until) = reprieve?;
    (spared == vote && voters > 1 && now < until).then_some(until)
}

/// Starts an election if this node votes alone and its vote names another seat, as after a recovery. The library would wait
/// for that seat's lease and an election timeout.
async fn elect_if_alone(seat: &Seat) -> Result<(), Fatal<Types>> {
    let me = seat.marker.seat;
    let waits = seat.raft.with_raft_state(move |state| {
        vote_to_wire(state.vote_ref()).leader != me && state.membership_state.effective().voter_ids().eq([me])
    });
    if waits.await? {
        seat.raft.trigger().elect(false).await?;
    }
    Ok(())
}

/// Switches the election timer off and on, for as long as this node has the seat.
pub(crate) async fn run(seat: Arc<Seat>) {
    // It fails only if the core has ended, which `watch_seat` reports.
    if !matches!(seat.cancel.run_until_cancelled(elect_if_alone(&seat)).await, Some(Ok(()))) {
        return;
    }
    let (mut server, mut reprieve) = (seat.raft.server_metrics(), seat.reprieve.subscribe());
    loop {
        let (vote, voters) = {
            let core = server.borrow_watched();
            (vote_to_wire(&core.vote), core.membership_config.voter_ids().count())
        };
        let now = Instant::now();
        let until = paused_until(vote, voters, *reprieve.borrow_and_update(), now);
        // Each switch wakes the core, even if nothing changes.
        if seat.raft.runtime_config().is_elect_enabled() != until.is_none() {
            seat.raft.runtime_config().elect(until.is_none());
        }
        tokio::select! {
            () = seat.cancel.cancelled() => return,
            changed = reprieve.changed() => if changed.is_err() { return },
            changed = server.changed(), if until.is_some() => if changed.is_err() { return },
            () = sleep_until(until.unwrap_or(now)), if until.is_some() => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn elections_pause_only_during_a_reprieve_of_the_current_leader() {
        let vote = |term| WireVote { term, leader: 1, committed: true };
        let now = Instant::now();
        let end = now + Duration::from_secs(5);
        for (what, voters, reprieve, expected) in [
            ("packets are lost", 3, Some((vote(3), end)), Some(end)),
            ("none is lost", 3, None, None),
            ("the reprieve is over", 3, Some((vote(3), now)), None),
            ("it was for an earlier leader", 3, Some((vote(2), end)), None),
            ("this node votes alone", 1, Some((vote(3), end)), None),
        ] {
            assert_eq!(paused_until(vote(3), voters, reprieve, now), expected, "{what}");
        }
    }
}
