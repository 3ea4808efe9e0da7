//! Where work on this machine waits for the site's permit to disrupt it.
//!
//! The executor has one [`Permits`] for the work that it begins by itself, and the agent one for upgrades and rotations. The
//! agent writes the requests of both into the log, and hands the grants back.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use qb_model::site::permit::{Operation, Phase, Request};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

/// How long one call waits for a grant. Its caller then checks whether the work is still wanted.
const PATIENCE: Duration = Duration::from_secs(3);
/// How long a request keeps its place after the last call, and how long the site's news count.
const LINGER: Duration = Duration::from_secs(30);

/// What the site's state says to this machine.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grants {
    /// Whether the site uses permits.
    pub are_required: bool,
    /// The tickets of the requests that are granted.
    pub tickets: Vec<u64>,
    /// Whether another control plane node of the cluster may restart now.
    pub is_restart_elsewhere: bool,
}

#[derive(Debug)]
struct Entry {
    request: Request,
    is_granted: bool,
    asked: Instant,
    /// When the agent last had news for it.
    heard: Instant,
}

#[derive(Debug, Default)]
struct State {
    are_required: bool,
    restart_elsewhere_until: Option<Instant>,
    entries: BTreeMap<Operation, Entry>,
}

impl Entry {
    fn new(request: Request) -> Self {
        // Random, so that it also differs from those before a restart, whatever the clock says.
        let ticket = RandomState::new().hash_one(());
        Self {
            request: Request { ticket, ..request },
            is_granted: false,
            asked: Instant::now(),
            heard: Instant::now(),
        }
    }

    fn is_live(&self) -> bool {
        self.request.has_begun || self.asked.elapsed() < LINGER
    }
}

impl State {
    fn requests(&self) -> Vec<Request> {
        self.entries.values().filter(|entry| entry.is_live()).map(|entry| entry.request).collect()
    }
}

/// The requests of one process. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct Permits(watch::Sender<State>);

/// Returns the permit of an operation, or withdraws the request for it, when it is dropped.
#[must_use = "the permit is returned at once"]
pub struct PermitGuard(Permits, Operation);

impl Drop for PermitGuard {
    fn drop(&mut self) {
        self.0.retain(|request| request.operation != self.1);
    }
}

impl Permits {
    /// Asks for a permit, and waits a few seconds. After false, the same call keeps its place in the queue. After true,
    /// the permit is held until a [guard](Self::guard) is dropped, and another call has the site judge anew.
    pub async fn ask(&self, request: Request) -> bool {
        let operation = request.operation;
        self.0.send_modify(|state| match state.entries.get_mut(&operation) {
            Some(own)
                if own.is_live() && own.request == (Request { ticket: own.request.ticket, ..request }) =>
            {
                own.asked = Instant::now();
            }
            _ => _ = state.entries.insert(operation, Entry::new(request)),
        });
        let is_decided = |state: &State| {
            !state.are_required || state.entries.get(&operation).is_none_or(|own| own.is_granted)
        };
        _ = timeout(PATIENCE, self.0.subscribe().wait_for(is_decided)).await;
        self.0.send_if_modified(|state| {
            let own = state.entries.get_mut(&operation).filter(|own| own.is_granted || !state.are_required);
            own.map(|own| own.request.has_begun = true).is_some()
        })
    }

    /// Tells the site of work that is under way without asking, unless it has a permit already.
    pub(crate) fn announce(&self, request: Request) {
        self.0.send_if_modified(|state| {
            let covers = |own: &Request| {
                own.has_begun && (own.phase == Phase::Restart || request.phase == Phase::Drain)
            };
            let is_new = !state.entries.get(&request.operation).is_some_and(|own| covers(&own.request));
            if is_new {
                state.entries.insert(request.operation, Entry::new(Request { has_begun: true, ..request }));
            }
            is_new
        });
    }

    /// A guard for an operation's permit, present or future.
    pub fn guard(&self, operation: Operation) -> PermitGuard {
        PermitGuard(self.clone(), operation)
    }

    /// Returns or withdraws all that `keep` rejects.
    pub(crate) fn retain(&self, keep: impl Fn(&Request) -> bool) {
        self.0.send_if_modified(|state| {
            let before = state.entries.len();
            state.entries.retain(|_, entry| keep(&entry.request));
            state.entries.len() != before
        });
    }

    pub(crate) fn are_required(&self) -> bool {
        self.0.borrow().are_required
    }

    /// Sets whether the site uses permits. Where it does not, every request is granted at once.
    pub fn require(&self, are_required: bool) {
        self.0.send_if_modified(|state| {
            std::mem::replace(&mut state.are_required, are_required) != are_required
        });
    }

    /// Whether the agent has lately said that another control plane node may restart. False without an agent.
    pub(crate) fn is_restart_elsewhere(&self) -> bool {
        self.0.borrow().restart_elsewhere_until.is_some_and(|until| Instant::now() < until)
    }

    /// Takes the site's news, and wakes the work that may begin.
    pub fn receive(&self, grants: &Grants) {
        self.0.send_modify(|state| {
            state.restart_elsewhere_until = grants.is_restart_elsewhere.then(|| Instant::now() + LINGER);
            for entry in state.entries.values_mut() {
                // A grant from while the agent was away rests on old reports.
                if !entry.request.has_begun && entry.heard.elapsed() >= LINGER {
                    *entry = Entry { asked: entry.asked, ..Entry::new(entry.request) };
                }
                entry.heard = Instant::now();
                entry.is_granted = grants.tickets.contains(&entry.request.ticket);
            }
        });
    }

    /// The requests that wait or are in use.
    pub fn requests(&self) -> Vec<Request> {
        self.0.borrow().requests()
    }

    /// Waits until the requests differ from `seen`. One that only expires does not end the wait.
    pub async fn changed(&self, seen: &[Request]) {
        _ = self.0.subscribe().wait_for(|state| state.requests() != seen).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn required() -> (Permits, Request) {
        let permits = Permits::default();
        permits.require(true);
        (permits, Request::new(Operation::Options, Phase::Restart, None))
    }

    fn grant_all(permits: &Permits) -> Grants {
        let tickets = permits.requests().iter().map(|request| request.ticket).collect();
        let grants = Grants { tickets, ..Grants::default() };
        permits.receive(&grants);
        grants
    }

    #[tokio::test(start_paused = true)]
    async fn a_grant_counts_once_and_is_held_until_it_is_returned() {
        let (permits, request) = required();
        assert!(!permits.ask(request).await);
        let first = grant_all(&permits);
        assert!(permits.ask(request).await);
        tokio::time::advance(LINGER * 2).await;
        assert!(permits.requests()[0].has_begun);
        assert!(!permits.ask(request).await);
        permits.receive(&first);
        assert!(!permits.ask(request).await, "the grant of the earlier request");
        drop(permits.guard(request.operation));
        assert_eq!(permits.requests(), []);
    }

    #[tokio::test(start_paused = true)]
    async fn a_grant_that_nobody_takes_expires() {
        let (permits, request) = required();
        assert!(!permits.ask(request).await);
        grant_all(&permits);
        tokio::time::advance(LINGER).await;
        assert_eq!(permits.requests(), []);
        assert!(!permits.ask(request).await);
        permits.require(false);
        assert!(permits.ask(request).await);
    }
}
