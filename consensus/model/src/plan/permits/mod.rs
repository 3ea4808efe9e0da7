//! The scheduler: may this machine be disrupted now? A pure function of state, reports and time.
//!
//! Each operation decides only in which sequence its own machines go. Whatever is under way or due is a [`Claim`], and all
//! claims of a site are judged here, oldest first. docs/design/permits.md has the rules and their reasons.
//!
//! | file | what |
//! |---|---|
//! | `claims.rs` | what is under way or due |
//! | `health.rs`, `cordons.rs` | what has failed, or takes no pods |
//! | `rules.rs` | whether one more disruption fits |
//! | `blocker.rs` | why it does not |
//! | `released.rs` | how machines take turns without permits |

mod blocker;
mod claims;
mod cordons;
mod health;
pub mod released;
mod rules;

use std::collections::{BTreeMap, BTreeSet};

pub use blocker::Blocker;
pub use claims::{Claim, Status};
pub use rules::worker_budget;

use crate::basics::driver::capabilities;
use crate::basics::ids::{Millis, Name, NodeId};
use crate::orders::action::Action;
use crate::plan::faults;
use crate::plan::waiting::WaitingOn;
use crate::reports::board::Board;
use crate::site::command::Command;
use crate::site::permit::{Operation, PermitCommand, Phase, Request};
use crate::site::state::SiteState;
use blocker::host;
use health::Health;

/// Most grants in one log entry, far below what a command may hold.
const MAX_GRANTS: usize = 512;

/// The scheduler's decisions at one moment.
pub struct Schedule<'a> {
    health: Health<'a>,
    voters: BTreeSet<NodeId>,
    claims: Vec<Claim<'a>>,
    /// The places in `claims` of those that others have to respect.
    holders: Vec<usize>,
    /// For each cluster, the place of the first claim that only waits for its turn. Later ones do not overtake it.
    next: BTreeMap<&'a Name, usize>,
}

impl<'a> Schedule<'a> {
    /// Judges all claims, with every node that has a seat as a voter.
    pub fn of(state: &'a SiteState, board: &'a Board, now: Millis) -> Self {
        Self::with_voters(state, board, state.seats().values().map(|seat| seat.node).collect(), now)
    }

    /// The same with the voters as Raft has them.
    pub fn with_voters(
        state: &'a SiteState,
        board: &'a Board,
        voters: BTreeSet<NodeId>,
        now: Millis,
    ) -> Self {
        let health = Health::new(state, board, now);
        let claims = claims::collect(&health);
        let holders =
            claims.iter().enumerate().filter(|(_, claim)| claim.is_holder()).map(|(at, _)| at).collect();
        let mut schedule = Self { health, voters, claims, holders, next: BTreeMap::new() };
        for at in 0..schedule.claims.len() {
            schedule.decide(at);
        }
        schedule
    }

    fn decide(&mut self, at: usize) {
        let claim = &self.claims[at];
        if claim.status != Status::Due {
            return;
        }
        match self.judge(claim) {
            Ok(()) => {
                self.holders.extend((!claim.is_holder()).then_some(at));
                self.claims[at].status = Status::Granted;
            }
            Err(blocker) => {
                if let Some(cluster) = claim.cluster.filter(|_| self.is_next(claim, &blocker)) {
                    self.next.entry(cluster).or_insert(at);
                }
                self.claims[at].status = Status::Waiting(blocker);
            }
        }
    }

    /// What is under way, then what waits, in the order of the queue.
    pub fn claims(&self) -> &[Claim<'a>] {
        &self.claims
    }

    /// Why a machine's claim waits; none if it has none, or may go ahead.
    pub fn blocker(&self, node: &NodeId, operation: Operation) -> Option<&Blocker> {
        match &self.claim(node, operation)?.status {
            Status::Waiting(blocker) => Some(blocker),
            _ => None,
        }
    }

    /// The blocker as what `subject` has waited for `since` then. If a failure is the cause, also behind other claims, it
    /// has the remedy for that failure.
    pub fn waiting_on(&self, blocker: &Blocker, subject: &str, since: Millis) -> WaitingOn {
        let (state, board, now) = (self.health.state, self.health.board, self.health.now);
        let ahead = |blocker: &&Blocker| match blocker {
            Blocker::Behind { node, operation } => self.blocker(node, *operation),
            _ => None,
        };
        let cause =
            std::iter::successors(Some(blocker), ahead).take(Operation::ALL.len()).last().unwrap_or(blocker);
        let mut text = format!("waits {}", blocker.words(state));
        if cause != blocker && !matches!(cause, Blocker::Behind { .. }) {
            text = format!("{text}, which waits {}", cause.words(state));
        }
        let person = |command: &str| {
            WaitingOn::person(blocker.code(), subject, &text, since, ("operator", command.to_owned()))
        };
        let fault = match cause {
            Blocker::Redundancy { failed, .. }
            | Blocker::Workers { failed, .. }
            | Blocker::Zone { failed }
            | Blocker::Silent(failed) => {
                state.node(failed).and_then(|node| faults::fault(state, board, node, now))
            }
            Blocker::Cordoned { node, .. } => {
                Some(person(&format!("qb node uncordon {}", host(state, node))))
            }
            Blocker::Consent => Some(person("sudo touch /etc/qb/consent")),
            Blocker::Halted(_) => Some(person("qb node maintenance")),
            Blocker::Behind { .. } | Blocker::Window | Blocker::OrderEnded => None,
        };
        let own = WaitingOn::itself(blocker.code(), subject, text, since);
        match fault {
            Some(WaitingOn { clears, role, command, host, .. }) => {
                WaitingOn { clears, role, command, host, ..own }
            }
            None => own,
        }
    }

    /// A machine's claim for an operation.
    pub fn claim(&self, node: &NodeId, operation: Operation) -> Option<&Claim<'a>> {
        self.claims.iter().find(|claim| claim.node == *node && claim.request.operation == operation)
    }

    /// Whether an operation could begin on a machine if it joined the queue now, `batch` workers at a time. Windows and
    /// consent are left out.
    ///
    /// # Errors
    /// What it would wait for.
    pub fn check(&self, node: &NodeId, operation: Operation, batch: usize) -> Result<(), Blocker> {
        let Some(record) = self.health.state.node(node).filter(|_| operation.needs_permit()) else {
            return Ok(());
        };
        let claim = Claim::new(
            self.health.state,
            record,
            Request::new(operation, Phase::Restart, None),
            self.health.now,
        );
        self.judge(&Claim { batch, ..claim })
    }

    /// The machines that may begin an operation which the leader orders. That order in the log is their permit.
    pub(super) fn admitted(&self, cluster: &Name, operation: Operation) -> impl Iterator<Item = NodeId> {
        let is_admitted = move |claim: &&Claim<'_>| {
            claim.status == Status::Granted
                && claim.cluster == Some(cluster)
                && claim.request.operation == operation
        };
        self.claims.iter().filter(is_admitted).map(|claim| claim.node)
    }

    /// The command that writes the new grants into the log; none if there are none.
    pub(super) fn grant(&self) -> Option<Command> {
        let state = self.health.state;
        let is_new = |claim: &&Claim<'_>| {
            let operation = claim.request.operation;
            claim.status == Status::Granted
                && state
                    .permit(&claim.node, operation)
                    .map_or(operation == Operation::Detach, |it| !it.is_granted)
        };
        let new = self.claims.iter().filter(is_new).take(MAX_GRANTS);
        let requests = Vec::from_iter(new.map(|claim| (claim.node, claim.request)));
        (state.uses_permits() && !requests.is_empty())
            .then(|| Command::Permit(PermitCommand::Grant { decided_at: state.applied(), requests }))
    }
}

/// Whether an operation is a reason to enable permits. Those that the leader orders are scheduled without
/// them, too; an upgrade also asks again after its drain.
fn enables_permits(operation: &Operation) -> bool {
    operation.needs_permit()
        && !matches!(operation, Operation::AgentUpgrade | Operation::Join | Operation::Detach)
}

fn has_kubernetes(state: &SiteState) -> bool {
    state.clusters().values().any(|cluster| capabilities(cluster.driver.as_str()).kubernetes)
}

/// Whether all agents and executors have reported that they know permits, and none may roll back.
pub fn can_enable(state: &SiteState, board: &Board) -> bool {
    let has_old_executor =
        |id| board.get(id).is_some_and(|received| released::is_old_release(&received.report.executor));
    !state.agent_upgrade().is_some_and(|upgrade| upgrade.rolling())
        && state.below_level(board, crate::site::permit::LEVEL).is_empty()
        && !state.nodes().keys().any(has_old_executor)
}

/// Whether a site should begin to use permits before it accepts this action.
pub fn are_wanted_for(state: &SiteState, action: &Action) -> bool {
    !state.uses_permits() && has_kubernetes(state) && action.operations().iter().any(enables_permits)
}

/// Whether it should for orders that it has already, such as a fleet's or a weekly one of an earlier release.
pub fn are_wanted(state: &SiteState, now: Millis) -> bool {
    !state.uses_permits()
        && state.observing().is_none()
        && has_kubernetes(state)
        && (state.clusters().values().any(|cluster| cluster.upgrades() || cluster.rotating().is_some())
            || state.etcd_healing().is_some()
            || state
                .maintenance(now)
                .iter()
                .any(|(order, _)| order.task.operation().as_ref().is_some_and(enables_permits)))
}
