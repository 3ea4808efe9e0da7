//! The queue of permits. Replicas have no reports, so they check only that a grant is not based on an old state.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::SiteState;
use crate::basics::ids::NodeId;
use crate::basics::shared::CopyOnWrite;
use crate::site::permit::{Change, Operation, Permit, PermitCommand, Phase, Request};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Permits {
    are_enabled: bool,
    all: CopyOnWrite<BTreeMap<(NodeId, Operation), Permit>>,
    /// The index of the last entry with which a disruption began.
    last_begun: u64,
}

impl SiteState {
    /// Whether machines ask for permits. Otherwise they take turns as [released agents](crate::plan::permits::released) do.
    pub fn uses_permits(&self) -> bool {
        self.permits.are_enabled
    }

    /// All requests, granted or not, by node.
    pub fn permits(&self) -> impl Iterator<Item = (NodeId, &Permit)> {
        self.permits.all.iter().map(|((node, _), permit)| (*node, permit))
    }

    /// A machine's request for an operation.
    pub fn permit(&self, node: &NodeId, operation: Operation) -> Option<&Permit> {
        self.permits.all.get(&(*node, operation))
    }

    /// Whether the state has exactly this request, and has granted it.
    pub fn is_granted(&self, node: &NodeId, request: &Request) -> bool {
        self.permit(node, request.operation).is_some_and(|own| own.is_granted && own.request == *request)
    }

    /// The changes that bring the state to the requests that a machine has. Unless that list `is_complete`, a restart may be
    /// under way that it lacks: no permit is returned then, and none to restart is replaced.
    pub fn permit_changes(&self, node: NodeId, requests: &[Request], is_complete: bool) -> Vec<Change> {
        let change = |operation: &Operation| {
            let stored = self.permit(&node, *operation);
            let old = stored.map(|permit| permit.request);
            let new = requests.iter().copied().find(|request| request.operation == *operation);
            let is_settled = match new {
                Some(new) if new.has_begun => {
                    stored.is_some_and(|it| it.is_granted && it.request.phase == new.phase)
                }
                Some(_) => {
                    old == new
                        || (!is_complete
                            && stored.is_some_and(|it| it.is_granted && it.request.phase == Phase::Restart))
                }
                None => old.is_none() || !is_complete,
            };
            (!is_settled).then_some(Change { node, old, new })
        };
        Operation::ALL
            .iter()
            .filter(|operation| **operation != Operation::Detach)
            .filter_map(change)
            .collect()
    }

    /// The operation that a change is about.
    ///
    /// # Errors
    /// Why the change would have no effect.
    pub fn check_permit_change(&self, change: &Change) -> Result<Operation, &'static str> {
        if !self.uses_permits() || !self.nodes.contains_key(&change.node) {
            return Err("the site does not use permits, or the node is not a member");
        }
        match change.new.or(change.old).map(|request| request.operation) {
            None | Some(Operation::Detach) => Err("the change names no operation that a machine asks for"),
            Some(operation) if self.permit(&change.node, operation).map(|it| it.request) == change.old => {
                Ok(operation)
            }
            Some(_) => Err("the request has changed meanwhile"),
        }
    }

    pub(super) fn apply_permit(&mut self, command: &PermitCommand) -> Result<(), String> {
        let (since, index) = (self.log_time, self.applied);
        match command {
            PermitCommand::Enable if self.agent_upgrade().is_some_and(|upgrade| upgrade.rolling()) => {
                return Err("agents are being upgraded, and may still roll back".into());
            }
            PermitCommand::Enable => self.permits.are_enabled = true,
            PermitCommand::Change(change) => {
                let key = (change.node, self.check_permit_change(change)?);
                self.permits.all.remove(&key);
                let Some(request) = change.new else { return Ok(()) };
                self.permits.all.insert(key, Permit { request, is_granted: request.has_begun, since, index });
                if request.has_begun {
                    self.note_disruption();
                }
            }
            PermitCommand::Grant { decided_at, requests } => {
                if !self.uses_permits() || *decided_at < self.permits.last_begun {
                    return Err("the grant was decided on an older state".into());
                }
                for &(node, request) in requests {
                    // A node that leaves may be dead, so it does not ask.
                    let is_requested = request.operation == Operation::Detach
                        || self.permit(&node, request.operation).is_some_and(|it| it.request == request);
                    if is_requested {
                        self.permits.all.insert(
                            (node, request.operation),
                            Permit { request, is_granted: true, since, index },
                        );
                    }
                }
                self.note_disruption();
            }
        }
        Ok(())
    }

    /// Voids the grants that were decided before this entry and are not in the log yet.
    pub(super) fn note_disruption(&mut self) {
        if self.uses_permits() {
            self.permits.last_begun = self.applied;
        }
    }

    /// Drops the permits of revoked machines and of finished removals.
    pub(super) fn prune_permits(&mut self) {
        let (nodes, clusters) = (&self.nodes, &self.clusters);
        let stays = |(node, operation): &(NodeId, Operation)| match operation {
            Operation::Detach => clusters.values().any(|cluster| cluster.removals.contains_key(node)),
            _ => nodes.contains_key(node),
        };
        if !self.permits.all.keys().all(stays) {
            self.permits.all.retain(|key, _| stays(key));
        }
    }
}
