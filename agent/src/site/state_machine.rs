//! The state machine that consensus drives: applies log entries to the site's state and publishes the result.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use qb_consensus::{Machine, MachineError, Objector, Shared, SnapshotReader, Verified};
use qb_model::attest::Verifier;
use qb_model::backup::{self, Backup};
use qb_model::charter::Charter;
use qb_model::limits::HOUR_MS;
use qb_model::state::SiteState;
use qb_model::trust::{TrustState, retrace_log};
use qb_model::{Millis, NodeId, RaftId};
use tokio::sync::watch;

use super::attestation::{AttestationStore, ProvedState, prove};
use crate::context::admission::SharedRecord;
use crate::context::events;
use crate::context::events::Events;
use crate::host::clock;
use crate::host::clock::Known;

/// Creates the state machines of this node, one for each epoch of the site. All publish to the same
/// subscribers.
#[derive(Clone)]
pub struct StateMachineFactory {
    published: watch::Sender<Arc<SiteState>>,
    events: Arc<Events>,
    attest: Arc<AttestationStore>,
    membership: SharedRecord,
}

/// The state machine of one epoch on this node.
pub struct SiteMachine {
    state: SiteState,
    with: StateMachineFactory,
}

impl StateMachineFactory {
    /// Publishes `state` until a state machine has applied an entry. Also returns the receiver of published
    /// states.
    pub fn new(
        state: SiteState,
        events: Arc<Events>,
        attest: Arc<AttestationStore>,
        membership: SharedRecord,
    ) -> (Self, watch::Receiver<Arc<SiteState>>) {
        let (published, watched) = watch::channel(Arc::new(state));
        (Self { published, events, attest, membership }, watched)
    }

    /// Creates the state machine of an epoch from its first state. The last published state stays until an
    /// entry is applied.
    pub fn make(&self, beginning: SiteState) -> SiteMachine {
        self.attest.captures.clear();
        SiteMachine { state: beginning, with: self.clone() }
    }
}

impl SiteMachine {
    /// The longest trust log that this node has verified. A new node has that of its admission.
    fn verified_trust(&self) -> TrustState {
        let (own, record) = (self.state.trust(), self.with.membership.lock().clone());
        let admit = record.admit.as_ref().filter(|_| own.log().is_empty());
        let admitted =
            admit.and_then(|admit| retrace_log(&Charter::verify(own.charter()).ok()?, &admit.trust_log).ok());
        admitted.unwrap_or_else(|| own.clone())
    }

    /// Verifies a state that another member has sent: a majority of the voters must have signed it, and it
    /// must contain everything that this node already knows.
    fn verified(&self, snapshot: &[u8]) -> Result<SiteState, MachineError> {
        let mut verifier = Verifier::knowing(self.verified_trust());
        let Backup { state, attested, .. } = backup::read_over_with(&mut verifier, &self.state, snapshot)
            .map_err(|e| MachineError(e.to_string()))?;
        let set = self.with.attest.set();
        if set.is_some_and(|set| set.epoch == attested.epoch && set.seq > attested.voters.seq) {
            return Err(MachineError("it was signed by voters that have been replaced since".into()));
        }
        Ok(state)
    }
}

/// Whether this machine's clock, which shows `now`, is good enough to object to the time that other voters
/// have signed. A clock that is certainly wrong is not. This node signs a corrected time then (`SiteClock`),
/// and would otherwise object to its own signature.
fn may_judge(now: Millis, log: Millis) -> bool {
    // A founded site's time is never before its charter.
    clock::wrong(now, Known { charter: log, log }).is_none()
}

/// An event's text for the journal, preceded by its subject unless it begins with that name.
fn log_line(subject: &str, text: &str) -> String {
    if text.split(' ').next() == Some(subject) { text.to_owned() } else { format!("{subject}: {text}") }
}

impl Machine for SiteMachine {
    fn apply(&mut self, index: u64, command: &[u8]) -> Result<Vec<u8>, MachineError> {
        let (applied, events) = self.state.apply(index, command).map_err(|e| MachineError(e.to_string()))?;
        self.with.attest.captures.applied(&self.state);
        for event in events {
            // The journal shows only the sentence; the fields are for searching it by cluster or intent.
            let subject_of = |kind: &str| (event.kind == kind).then_some(event.subject.as_str());
            let (kind, cluster, intent) = (event.kind, subject_of("cluster"), subject_of("intent"));
            tracing::info!(index, kind, cluster, intent, "{}", log_line(&event.subject, &event.text));
            self.with.events.publish(event.at, event.kind, &event.subject, event.text);
        }
        postcard::to_vec(&applied).map_err(|e| MachineError(format!("outcome: {e}")))
    }

    fn snapshot(&self) -> Vec<u8> {
        self.state.to_snapshot()
    }

    fn deferred_snapshot(&self) -> Box<dyn FnOnce() -> Vec<u8> + Send> {
        let state = self.state.clone();
        Box::new(move || state.to_snapshot())
    }

    /// The state for other members: the newest one that a majority of the voters has signed, with the
    /// signatures. Members accept no other.
    fn shared(&self) -> Option<Shared> {
        let ProvedState { state, checkpoint } = self.with.attest.proved()?;
        let proof = prove(&self.with.attest, &state, Some(checkpoint));
        Some(Shared {
            index: Some(state.applied()),
            write: Box::new(move || backup::write_for_member(&proof, &state)),
        })
    }

    fn load(&mut self, own: &[u8]) -> Result<(), MachineError> {
        let state = if backup::is_one(own) { backup::state_of(own).unwrap_or_default() } else { own };
        self.state =
            SiteState::from_stored_snapshot(state, &self.state).map_err(|e| MachineError(e.to_string()))?;
        Ok(())
    }

    fn verify(&self, snapshot: &[u8]) -> Result<(), MachineError> {
        self.verified(snapshot).map(drop)
    }

    fn install(&mut self, snapshot: &[u8]) -> Result<(), MachineError> {
        self.state = self.verified(snapshot)?;
        Ok(())
    }

    fn reader(&self) -> Option<SnapshotReader> {
        let copy = Self { state: self.state.clone(), with: self.with.clone() };
        Some(Box::new(move |snapshot| Ok(Box::new(copy.verified(snapshot)?) as Verified)))
    }

    fn install_verified(&mut self, _: &[u8], verified: Verified) -> Result<(), MachineError> {
        let state = verified.downcast().map_err(|_| MachineError("it is not the state of a site".into()))?;
        self.state = *state;
        Ok(())
    }

    fn grants(&self, seat: RaftId, node: NodeId) -> bool {
        self.state.seats().get(&seat).is_some_and(|seat| seat.node == node)
    }

    /// Objects to a tick that is far ahead of this machine's clock, if a time service keeps that clock and it
    /// can be right.
    fn objector(&self) -> Objector {
        let (with, last_report) = (self.with.clone(), AtomicU64::new(0));
        Arc::new(move |command| {
            let (state, now) = (with.published.borrow().clone(), events::now());
            // This comes first, because most commands are no ticks, and checking for a time service reads the
            // disk.
            let ahead = state.runs_ahead(command, now)?;
            if !may_judge(now, state.log_time()) || !clock::is_synchronized() {
                return None;
            }
            let text = format!(
                "is about to set its time {ahead} s ahead of this machine's clock, which is synchronized: check the clocks of the other voters"
            );
            // The leader repeats the tick, so this is reported at most once an hour.
            if now.since(Millis(last_report.load(Ordering::Relaxed))) > HOUR_MS {
                last_report.store(now.0, Ordering::Relaxed);
                tracing::warn!("the site {text}");
                with.events.publish(now, "alert", state.name().as_str(), text.clone());
            }
            Some(text)
        })
    }

    fn applied_batch(&mut self, _last_index: u64) {
        self.with.published.send_replace(Arc::new(self.state.clone()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_line_names_its_subject_once() {
        assert_eq!(log_line("h1", "h1 joined cluster shop"), "h1 joined cluster shop");
        assert_eq!(log_line("h1", "h10 left shop"), "h1: h10 left shop");
    }

    #[test]
    fn a_clock_that_cannot_be_right_judges_nobody() {
        const MINUTE: u64 = 60_000;
        let log = Millis(1_800_000_000_000);
        // Minutes by which the clock is behind the site, for instance because the machine was paused.
        for (behind, may) in [(0, true), (3, true), (9, true), (11, false), (600, false)] {
            let now = Millis(log.0 - behind * MINUTE);
            assert_eq!(may_judge(now, log), may, "{behind}");
        }
    }
}
