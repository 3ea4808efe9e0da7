//! The site's time. Each voter signs the time of its clock and sends that with its
//! reports. When the leader proposes something, it first writes the time that a majority of the voters agrees
//! on into the log: a tick.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use qb_model::chain::Head;
use qb_model::command::Command;
use qb_model::state::SiteState;
use qb_model::statement::{Clock, SignedBytes, Statement as _};
use qb_model::waiting::WaitingOn;
use qb_model::{Millis, NodeId, ticks};

use crate::context::events;
use crate::context::node::Node;

/// The leader proposes a tick if the site's time is this much older than the voters' clocks, in milliseconds.
const FRESH_MS: u64 = 1_000;
/// If log entries are applied while the site's time is this much behind this node's clock, the time counts as
/// standing still. In milliseconds.
const LAG_MS: u64 = 30_000;

/// How long the time must stand still before that is reported, in milliseconds. A node that catches up with
/// the log also sees old times for a moment.
const LASTING_MS: u64 = 10_000;

/// How long a received clock is used. Each voter sends one a second. The last clock of a voter that is gone
/// must not help other wrong clocks to a majority.
const MAX_AGE: Duration = Duration::from_secs(10);

/// The newest clock that this node has received from each voter.
#[derive(Default)]
pub struct Clocks(Mutex<ClockTable>);

/// A voter's signed clock, and when this node received it.
struct ReceivedClock {
    clock: Clock,
    signed: SignedBytes,
    at: Instant,
}

#[derive(Default)]
struct ClockTable {
    by_voter: BTreeMap<NodeId, ReceivedClock>,
    /// The time in the last tick that this node proposed.
    proposed: Millis,
    lag: Lag,
}

/// Detects that the site applies entries while its time stands still. Every node checks that, because a
/// leader that holds the clocks back would not report it.
#[derive(Debug, Default)]
struct Lag {
    /// The last applied index at the latest check.
    applied: u64,
    /// Since when the time has been standing still.
    since: Option<Millis>,
    reported: bool,
}

impl Lag {
    /// Compares the last applied index and the site's time with this node's clock. Returns true if a
    /// standstill has to be reported now.
    fn update(&mut self, (applied, time): (u64, Millis), now: Millis) -> bool {
        let progressed = applied > std::mem::replace(&mut self.applied, applied);
        if now.since(time) <= LAG_MS {
            (self.since, self.reported) = (None, false);
            return false;
        }
        if !progressed {
            return false;
        }
        let since = *self.since.get_or_insert(now);
        let report = !self.reported && now.since(since) > LASTING_MS;
        self.reported |= report;
        report
    }
}

impl ClockTable {
    /// Removes the clocks of voters that have stopped sending.
    fn forget_silent(&mut self, now: Instant) {
        self.by_voter.retain(|_, stamp| now.saturating_duration_since(stamp.at) < MAX_AGE);
    }
}

impl Clocks {
    fn lock(&self) -> MutexGuard<'_, ClockTable> {
        let mut received = self.0.lock();
        received.forget_silent(Instant::now());
        received
    }

    /// Stores a voter's clock, if the voter itself has signed it. Otherwise it is ignored.
    pub fn record(&self, from: NodeId, stamp: &SignedBytes) {
        let Ok(signed) = stamp.open::<Clock>() else { return };
        if signed.value().node == from {
            let stamp =
                ReceivedClock { clock: signed.into_value(), signed: stamp.clone(), at: Instant::now() };
            self.lock().by_voter.insert(from, stamp);
        }
    }

    /// The site's time at which an intent that is proposed now will be judged.
    pub fn time(&self, state: &SiteState) -> Millis {
        let received = self.lock();
        let clocks = received.by_voter.values().map(|stamp| &stamp.clock);
        state.attested(clocks).map_or(state.log_time(), |time| time.max(state.log_time()))
    }

    /// Like [`Self::time`], but without an advance that is too small for a tick.
    pub fn next_log_time(&self, state: &SiteState) -> Millis {
        Some(self.time(state))
            .filter(|time| time.since(state.log_time()) >= FRESH_MS)
            .unwrap_or(state.log_time())
    }

    /// The tick that has to enter the log before the next proposal; `None` if the site's time is recent
    /// enough. A tick is returned only once, because the caller proposes it.
    pub fn due_tick(&self, state: &SiteState) -> Option<Command> {
        let mut received = self.lock();
        received.by_voter.retain(|node, _| state.nodes().contains_key(node));
        let time = state.attested(received.by_voter.values().map(|stamp| &stamp.clock)).ok()?;
        if time.since(state.log_time().max(received.proposed)) < FRESH_MS {
            // If the clocks were set back, the last proposed time must not suppress later ticks.
            received.proposed = received.proposed.min(time);
            return None;
        }
        received.proposed = time;
        let stamps: Vec<SignedBytes> = received.by_voter.values().map(|stamp| stamp.signed.clone()).collect();
        Some(Command::Tick(ticks::encode(&stamps)))
    }

    /// Describes that the site's time stands still, with the voters whose clocks differ from this machine's;
    /// `None` if it does not.
    pub fn waiting_on(&self, state: &SiteState, now: Millis) -> Option<WaitingOn> {
        let received = self.lock();
        let since = received.lag.since.filter(|_| received.lag.reported)?;
        let clocks = received.by_voter.values().map(|stamp| &stamp.clock);
        let off = clocks.filter(|clock| clock.ms.0.abs_diff(now.0) > LAG_MS);
        let hosts: Vec<String> =
            off.filter_map(|clock| Some(state.node(&clock.node)?.host.to_string())).collect();
        let who = if hosts.is_empty() { "voters".to_owned() } else { hosts.join(", ") };
        let behind = now.since(state.log_time()) / 1_000;
        let text = format!("is {behind} s behind this machine's clock: check the clocks of {who}");
        let command = "timedatectl set-ntp true on these machines, then qb site time assert".to_owned();
        Some(WaitingOn::person("site.time", state.name().as_str(), text, since, ("owner", command)))
    }
}

/// Signs the time of this node's clock; `None` if the node has no seat.
pub fn own_stamp(node: &Node, clocks: &Clocks) -> Option<SignedBytes> {
    let state = node.site();
    state.node(&node.id())?.seat?;
    let clock = state.clock(node.id(), node.site_now());
    let signed = clock.sign(&node.identity.key);
    let own = ReceivedClock { clock, signed: signed.clone(), at: Instant::now() };
    clocks.lock().by_voter.insert(node.id(), own);
    Some(signed)
}

/// Whether the site has had no entry for so long that its leader should propose a tick. Intents name a recent
/// point of the log as their anchor.
pub fn is_idle(clocks: &Clocks, state: &SiteState) -> bool {
    let (index, hash) = state.chain_head();
    let newest = Head { index, hash, log_time: state.newest_head_time() };
    state.founded() && newest.is_idle(clocks.time(state))
}

/// Waits for a short time while the site has a leader and a head that is too old to anchor an intent. After a site was off for
/// days, the leader's first tick comes a moment after its election.
pub async fn await_recent_head(node: &Node) {
    const LIMIT: Duration = Duration::from_secs(3);
    const PAUSE: Duration = Duration::from_millis(50);
    let is_outdated = |state: &SiteState| {
        state.founded()
            && node.site_now().since(state.newest_head_time()) > state.trust().policy().anchor_max_age_ms
    };
    let recent = async {
        while is_outdated(&node.site()) && node.raft().leader.is_some() {
            tokio::time::sleep(PAUSE).await;
        }
    };
    // The site's time may stand still. The refusal of the intent then says so.
    _ = tokio::time::timeout(LIMIT, recent).await;
}

/// Logs and publishes once that the site's time stands still. Called with each report of this node.
pub fn check_lag(node: &Node, clocks: &Clocks) {
    let state = node.site();
    let now = node.site_now();
    let report = clocks.lock().lag.update((state.applied(), state.log_time()), now);
    if state.founded() && report {
        let why = clocks.waiting_on(&state, now).map(|w| w.text).unwrap_or_default();
        tracing::warn!("the site {why}");
        node.events.publish(events::now(), "alert", state.name().as_str(), why);
    }
}

#[cfg(test)]
mod tests {
    use qb_model::key::Signature;
    use qb_model::{Digest, PublicKey, SiteId};

    use super::*;

    #[test]
    fn a_clock_of_a_voter_that_fell_silent_counts_no_more() {
        let begin = Instant::now();
        let (dead, alive) = (NodeId([1; 32]), NodeId([2; 32]));
        let received = |node: NodeId, seconds: u64| {
            let signed = SignedBytes { body: Vec::new(), key: PublicKey(node.0), sig: Signature([0; 64]) };
            let site = SiteId(Digest([3; 32]));
            let clock = Clock { v: 1, site, epoch: 0, node, ms: Millis(7), previous_tick: 0 };
            (node, ReceivedClock { clock, signed, at: begin + Duration::from_secs(seconds) })
        };
        let mut received = ClockTable {
            by_voter: BTreeMap::from([received(dead, 0), received(alive, 9)]),
            ..ClockTable::default()
        };
        // (seconds, whose clocks count)
        for (at, left) in [(9, &[dead, alive][..]), (10, &[alive]), (18, &[alive]), (19, &[])] {
            received.forget_silent(begin + Duration::from_secs(at));
            assert!(received.by_voter.keys().eq(left), "{at}");
        }
    }

    #[test]
    fn a_standstill_of_the_time_is_reported_once() {
        let mut lag = Lag::default();
        let checks = [
            // The site was idle for an hour; then an entry came with a tick.
            (0, 5, 0, false),
            (3_600_000, 5, 0, false),
            (3_601_000, 7, 3_600_500, false),
            // From here on the time stands still while entries are applied.
            (3_620_000, 9, 3_600_500, false),
            (3_640_000, 10, 3_600_500, false),
            (3_645_000, 11, 3_600_500, false),
            (3_651_000, 12, 3_600_500, true),
            (3_652_000, 13, 3_600_500, false),
            (3_653_000, 14, 3_652_500, false),
        ];
        for (now, applied, time, report) in checks {
            assert_eq!(lag.update((applied, Millis(time)), Millis(now)), report, "{now}");
        }
        assert!(!lag.reported && lag.since.is_none());
    }
}
