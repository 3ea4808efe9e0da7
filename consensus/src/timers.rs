//! Runs Raft's timers only when one of them can expire. The library checks them five times between two heartbeats, and at rest
//! these wake-ups cost a voter more than the heartbeats. Elections and heartbeats happen when they would with those checks,
//! except that no election starts while lost packets explain the leader's silence.

use std::sync::Arc;

use openraft::async_runtime::WatchReceiver;
use tokio::time::{Instant, sleep_until};

use crate::context::Timing;
use crate::failover::Reprieve;
use crate::seat::Seat;
use crate::types::vote_to_wire;
use crate::wire::WireVote;

/// The last append that the Raft core accepted: the vote of its leader, and a time before the core renewed the lease.
pub(crate) type Accepted = Option<(WireVote, Instant)>;

/// What the decision needs to know of the Raft core.
#[derive(Debug, Clone, Copy)]
struct Core {
    leads: bool,
    vote: WireVote,
    /// A sole voter elects itself without waiting.
    voters: usize,
}

/// Who keeps the time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Timers {
    /// The library: an election may become due.
    Library,
    /// This task: a leader's only timer is that of its heartbeats.
    Heartbeats,
    /// Nobody until then: no election starts sooner after the leader was heard, even if it gave up its lease, or
    /// before its reprieve ends.
    PausedUntil(Instant),
}

fn decide(core: Core, accepted: Accepted, reprieve: Reprieve, timing: &Timing, now: Instant) -> Timers {
    if core.leads {
        return Timers::Heartbeats;
    }
    let current = |(vote, at): (WireVote, Instant)| (vote == core.vote && core.voters > 1).then_some(at);
    let heard = accepted.and_then(current).map(|at| at + timing.election_min);
    let until = heard.max(reprieve.and_then(current)).filter(|until| now < *until);
    until.map_or(Timers::Library, Timers::PausedUntil)
}

/// Switches the library's timers on and off, and sends a leader's heartbeats, for as long as this node has the seat.
pub(crate) async fn run(seat: Arc<Seat>) {
    let timing = seat.context.timing;
    let (mut server, mut accepted) = (seat.raft.server_metrics(), seat.accepted.subscribe());
    let mut reprieve = seat.reprieve.subscribe();
    let mut next_heartbeat = Instant::now();
    loop {
        let core = {
            let now = server.borrow_watched();
            let voters = now.membership_config.membership().voter_ids().count();
            Core { leads: now.state.is_leader(), vote: vote_to_wire(&now.vote), voters }
        };
        let now = Instant::now();
        let timers = decide(core, *accepted.borrow_and_update(), *reprieve.borrow_and_update(), &timing, now);
        seat.raft.runtime_config().tick(timers == Timers::Library);
        if timers == Timers::Heartbeats && now >= next_heartbeat {
            next_heartbeat = now + timing.heartbeat;
            // It fails only if the core has ended, which `watch_seat` reports.
            if !matches!(seat.cancel.run_until_cancelled(seat.raft.trigger().heartbeat()).await, Some(Ok(())))
            {
                return;
            }
        }
        let due = match timers {
            Timers::Library => None,
            Timers::Heartbeats => Some(next_heartbeat),
            Timers::PausedUntil(until) => Some(until),
        };
        if timers != Timers::Heartbeats {
            // A new leader sends its first heartbeat at once.
            next_heartbeat = now;
        }
        tokio::select! {
            () = seat.cancel.cancelled() => return,
            changed = server.changed() => if changed.is_err() { return },
            changed = accepted.changed() => if changed.is_err() { return },
            changed = reprieve.changed() => if changed.is_err() { return },
            () = sleep_until(due.unwrap_or(now)), if due.is_some() => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn timers_pause_only_while_no_election_can_be_due() {
        let (timing, heard) = (Timing::default(), Instant::now());
        let vote = |term, committed| WireVote { term, leader: 1, committed };
        let follower = Core { leads: false, vote: vote(3, true), voters: 3 };
        let accepted = Some((follower.vote, heard));
        let paused = Timers::PausedUntil(heard + timing.election_min);
        for (what, core, accepted, after, expected) in [
            ("a heartbeat came", follower, accepted, Duration::ZERO, paused),
            ("the next one is due", follower, accepted, timing.heartbeat, paused),
            ("the leader is silent", follower, accepted, timing.election_min, Timers::Library),
            ("it has just started", follower, None, Duration::ZERO, Timers::Library),
            (
                "an election runs",
                Core { vote: vote(4, false), ..follower },
                accepted,
                Duration::ZERO,
                Timers::Library,
            ),
            ("it votes alone", Core { voters: 1, ..follower }, accepted, Duration::ZERO, Timers::Library),
            ("it leads", Core { leads: true, ..follower }, accepted, Duration::ZERO, Timers::Heartbeats),
        ] {
            assert_eq!(decide(core, accepted, None, &timing, heard + after), expected, "{what}");
        }
        let (now, end) = (heard + timing.election_max, heard + timing.election_max * 5);
        for (reprieve, expected) in [
            ((follower.vote, end), Timers::PausedUntil(end)),
            ((follower.vote, now), Timers::Library),
            ((vote(2, true), end), Timers::Library),
        ] {
            assert_eq!(decide(follower, accepted, Some(reprieve), &timing, now), expected, "{reprieve:?}");
        }
    }
}
