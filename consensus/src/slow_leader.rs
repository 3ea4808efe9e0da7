//! A leader whose disk became slow hands over. Others may have stored an entry long before, but a leader acknowledges only
//! what its own disk holds, so every write of the site would wait for a dying disk.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use qb_model::RaftId;
use tokio::time::{Instant, sleep};

use crate::seat::Seat;
use crate::types::Metrics;
use crate::view::RaftView;

/// How often a leader compares its disk with those of the others while something is written.
const CHECK_EVERY: Duration = Duration::from_millis(100);
/// So long an entry may be missing that a majority holds: a single slow write is no reason to hand over.
const ONCE: Duration = Duration::from_secs(1);
/// Nor is one that takes this long, unless another follows within [`MEMORY`].
const AGAIN: Duration = Duration::from_millis(300);
const MEMORY: Duration = Duration::from_secs(60);

/// For how long this node's disk has lacked an entry that a majority holds. Each entry counts by itself: under load some
/// entry is always on its way to the disk.
#[derive(Debug, Default)]
struct Lag {
    /// The index of the missing entry, and since when it has been missing.
    missing: Option<(u64, Instant)>,
    /// The last one that was missing for [`AGAIN`] or longer, and when.
    late: Option<(u64, Instant)>,
}

impl Lag {
    /// Records which entry is missing. Returns whether to hand over.
    fn observe(&mut self, missing: Option<u64>, now: Instant) -> bool {
        self.missing = missing.map(|index| match self.missing {
            Some((same, since)) if same == index => (index, since),
            _ => (index, now),
        });
        let Some((index, since)) = self.missing else { return false };
        let lasts = now.duration_since(since);
        if lasts < AGAIN {
            return false;
        }
        let again = self.late.is_some_and(|(other, at)| other != index && now.duration_since(at) < MEMORY);
        if !again {
            self.late = Some((index, now));
        }
        again || lasts >= ONCE
    }
}

/// The voter to hand over to, if a majority without this leader holds the entry `missing` that its disk does not hold yet.
fn successor(view: &RaftView, missing: u64) -> Option<RaftId> {
    let me = view.raft_id.filter(|_| view.is_leader() && !view.joint)?;
    let others = view.voters.keys().filter(|voter| **voter != me);
    let mut ahead: Vec<(u64, RaftId)> = others
        .filter_map(|voter| Some((view.matching.get(voter).copied().flatten()?, *voter)))
        .filter(|(matches, _)| *matches >= missing)
        .collect();
    ahead.sort_unstable();
    let (_, best) = ahead.last()?;
    (ahead.len() * 2 > view.voters.len()).then_some(*best)
}

/// Compares for as long as this node has the seat, and hands over if need be.
pub(crate) async fn watch(seat: Arc<Seat>) {
    let mut lag = Lag::default();
    let mut metrics = seat.raft.metrics();
    loop {
        // Without a timer of its own: most of the time nothing is written, or another node leads.
        while !is_writing(&metrics.borrow_watched(), &seat) {
            tokio::select! {
                () = seat.cancel.cancelled() => return,
                changed = metrics.changed() => if changed.is_err() { return },
            }
        }
        tokio::select! {
            () = seat.cancel.cancelled() => return,
            () = sleep(CHECK_EVERY) => {}
        }
        let missing = seat.log.next_durable();
        let now = seat.metrics();
        let to = successor(&RaftView::of_seat(&now), missing).filter(|_| is_writing(&now, &seat));
        if let (true, Some(to)) = (lag.observe(to.map(|_| missing), Instant::now()), to) {
            // A voter that does not have the newest entries yet refuses, and is asked again soon.
            match seat.transfer_leader(to).await {
                Ok(()) => {
                    tracing::warn!(%to, "this node's disk is much slower than those of others: asked another voter to take the lead");
                    lag = Lag::default();
                }
                Err(error) => tracing::debug!(%to, %error, "cannot hand over the lead yet"),
            }
        }
    }
}

/// Whether this node leads, and its disk does not hold the whole log yet.
fn is_writing(metrics: &Metrics, seat: &Seat) -> bool {
    metrics.state.is_leader() && metrics.last_log_index >= Some(seat.log.next_durable())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use qb_model::NodeId;

    use super::*;
    use crate::view::Role;

    #[test]
    fn a_disk_is_slow_if_an_entry_stays_missing_or_two_do_for_a_while() {
        // Milliseconds, and the missing entry, 0 for none; then whether the leader hands over at the end.
        let table: [(&[(u64, u64)], bool); 9] = [
            (&[(0, 9), (900, 9)], false),
            (&[(0, 9), (1_000, 9)], true),
            (&[(0, 9), (250, 0), (300, 10), (1_250, 10)], false),
            (&[(0, 9), (400, 9), (500, 10), (700, 10)], false),
            (&[(0, 9), (400, 9), (500, 10), (800, 10)], true),
            (&[(0, 9), (100, 9), (500, 10), (800, 10)], false),
            (&[(0, 9), (400, 9), (61_000, 10), (61_400, 10)], false),
            // A healthy disk under load, and one that was idle for long.
            (&[(0, 9), (250, 20), (500, 31), (750, 42), (1_000, 53), (1_250, 64)], false),
            (&[(0, 9), (3_600_000, 10)], false),
        ];
        for (looks, expected) in table {
            let (mut lag, start) = (Lag::default(), Instant::now());
            let said = looks.iter().map(|(ms, missing)| {
                lag.observe(Some(*missing).filter(|index| *index > 0), start + Duration::from_millis(*ms))
            });
            assert_eq!(said.last(), Some(expected), "{looks:?}");
        }
    }

    #[test]
    fn a_leader_hands_over_only_if_a_majority_can_do_without_it() {
        // How far the log of voters 2, 3, ... matches, and who takes over if this disk lacks entry 9.
        let table: [(&[u64], Option<u64>); 6] = [
            (&[9, 12], Some(3)),
            (&[9, 8], None),
            (&[], None),
            (&[9], None),
            (&[9, 9, 9, 2], Some(4)),
            (&[9, 9, 2, 2], None),
        ];
        for (matching, expected) in table {
            let voters = (1..=matching.len() as u64 + 1).map(|n| (RaftId(n), NodeId([n as u8; 32])));
            let matches = (2..).zip(matching).map(|(n, at)| (RaftId(n), Some(*at)));
            let view = RaftView {
                role: Role::Leader,
                raft_id: Some(RaftId(1)),
                voters: voters.collect(),
                matching: matches.collect::<BTreeMap<_, _>>(),
                ..RaftView::default()
            };
            assert_eq!(successor(&view, 9), expected.map(RaftId), "{matching:?}");
            assert_eq!(successor(&RaftView { joint: true, ..view.clone() }, 9), None);
            assert_eq!(successor(&RaftView { role: Role::Follower, ..view }, 9), None);
        }
    }
}
