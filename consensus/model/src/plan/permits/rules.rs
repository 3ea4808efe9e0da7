//! Whether one more disruption fits beside what has failed and what is under way.

use std::collections::BTreeMap;

use super::{Blocker, Claim, Schedule};
use crate::basics::ids::NodeId;
use crate::site::permit::{Component, Operation};

/// How many of a cluster's workers may be unavailable, failed ones included: a third, or the order's batch if that is more.
pub fn worker_budget(workers: usize, batch: usize) -> usize {
    workers.div_ceil(3).max(batch)
}

/// Whether a group works with so many members `down` and one more. One that cannot spare a member even when all are up
/// accepts the downtime.
fn spares_one(component: Component, members: usize, down: usize) -> bool {
    let needed = if component == Component::ApiServer { 1 } else { members / 2 + 1 };
    down == 0 || members > needed + down
}

/// Whether workloads or the control plane notice it.
fn concerns_cluster(claim: &Claim<'_>) -> bool {
    [Component::Kubelet, Component::ApiServer, Component::Etcd, Component::Pods]
        .into_iter()
        .any(|it| claim.takes(it))
}

/// Whether two claims take turns in one cluster. Workers do not notice a node that joins the control plane.
fn share_cluster(one: &Claim<'_>, other: &Claim<'_>) -> bool {
    let has_join = [one, other].iter().any(|claim| claim.request.operation == Operation::Join);
    one.cluster == other.cluster
        && concerns_cluster(one)
        && concerns_cluster(other)
        && (!has_join || (one.is_control_plane && other.is_control_plane))
}

/// Whether two claims may be in one batch. Nodes that leave for good need not wait for each other.
fn share_batch(one: &Claim<'_>, other: &Claim<'_>) -> bool {
    let goes_alone = |claim: &Claim<'_>| claim.is_control_plane || claim.request.is_alone;
    // A halted upgrade continues under a new intent.
    let is_same_order =
        one.request.order == other.request.order || one.request.operation == Operation::Upgrade;
    one.request.operation == other.request.operation
        && (one.request.operation == Operation::Detach
            || (is_same_order && !goes_alone(one) && !goes_alone(other)))
}

fn behind(other: Option<&Claim<'_>>) -> Result<(), Blocker> {
    other
        .map_or(Ok(()), |other| Err(Blocker::Behind { node: other.node, operation: other.request.operation }))
}

impl<'a> Schedule<'a> {
    /// Failures are checked first: a claim that they block must not keep a place in the queue.
    pub(super) fn judge(&self, claim: &Claim<'a>) -> Result<(), Blocker> {
        let is_removal = claim.request.operation == Operation::Detach;
        if self.health.is_silent(&claim.node) && !is_removal && claim.request.operation != Operation::Join {
            behind(self.others(claim).find(|other| other.node == claim.node))?;
            return Err(Blocker::Silent(claim.node));
        }
        // Without permits, a drain counts as a restart, and it may wait for this very removal.
        if is_removal && !self.health.state.uses_permits() && self.health.is_broken(&claim.node) {
            return Ok(());
        }
        let groups = self.groups(claim);
        self.check_failures(claim, &groups)?;
        self.check_machine(claim)?;
        for (component, members) in &groups {
            self.check_group(claim, *component, members)?;
        }
        // The repair of a broken machine may be what everything else waits for.
        if self.health.is_broken(&claim.node) && claim.request.operation != Operation::Join {
            return Ok(());
        }
        self.check_cluster(claim)
    }

    /// Whether a claim only waits for its turn in its cluster.
    pub(super) fn is_next(&self, claim: &Claim<'a>, blocker: &Blocker) -> bool {
        matches!(blocker, Blocker::Behind { .. })
            && self
                .others(claim)
                .any(|other| other.request.operation != Operation::Join && share_cluster(claim, other))
    }

    /// The holders besides this claim.
    fn others(&self, claim: &Claim<'a>) -> impl Iterator<Item = &Claim<'a>> + Clone {
        let holders = self.holders.iter().map(|at| &self.claims[*at]);
        holders.filter(move |other| !std::ptr::eq(*other, claim))
    }

    /// The redundant groups from which a claim takes a member. Taking one that is down already is free.
    fn groups(&self, claim: &Claim<'a>) -> Vec<(Component, Vec<NodeId>)> {
        let mut all = Vec::new();
        if let Some(members) =
            claim.cluster.filter(|_| claim.is_control_plane).and_then(|it| self.health.members(it))
        {
            all.extend([
                (Component::Etcd, members.etcd.clone()),
                (Component::ApiServer, members.api_servers.clone()),
            ]);
        }
        if self.voters.contains(&claim.node) {
            all.push((Component::Agent, self.voters.iter().copied().collect()));
        }
        // A machine whose agent is silent may still run etcd.
        // A replacement needs all other members, so it waits for their restarts although its own member is down.
        let is_free = |component| {
            claim.request.operation != Operation::EtcdReplacement
                && !self.health.is_silent(&claim.node)
                && self.health.is_down(&claim.node, component)
        };
        all.retain(|(component, _)| claim.takes(*component) && !is_free(*component));
        all
    }

    /// The other members of a group that count as down. None for a change of etcd's members, since that changes the
    /// majority itself: [`crate::plan::removal`] checks it for a removal, and kubeadm for a join.
    fn down(&self, claim: &Claim<'a>, component: Component, members: &[NodeId]) -> Vec<NodeId> {
        #[cfg(mutant)]
        if crate::mutant::planted("permits-ignore-failures") {
            return Vec::new();
        }
        if matches!(claim.request.operation, Operation::Detach | Operation::Join) {
            return Vec::new();
        }
        members.iter().copied().filter(|id| *id != claim.node && self.health.is_down(id, component)).collect()
    }

    /// What a machine is under way with, if that explains why it is down.
    fn restart_of(&self, claim: &Claim<'a>, node: &NodeId) -> Option<&Claim<'a>> {
        self.others(claim).find(|other| other.node == *node && other.restarts())
    }

    /// Fails if the claim would not fit even after everything that is under way has ended.
    fn check_failures(&self, claim: &Claim<'a>, groups: &[(Component, Vec<NodeId>)]) -> Result<(), Blocker> {
        for (component, members) in groups {
            let mut failed = self.down(claim, *component, members);
            failed.retain(|node| self.restart_of(claim, node).is_none());
            if let Some(first) =
                failed.first().filter(|_| !spares_one(*component, members.len(), failed.len()))
            {
                return Err(Blocker::Redundancy { component: *component, failed: *first });
            }
        }
        self.worker_room(claim).map(drop)
    }

    /// How many workers may be drained at a time beside those that are unavailable; none if the claim takes no worker that
    /// runs pods.
    ///
    /// # Errors
    /// Not even one may.
    fn worker_room(&self, claim: &Claim<'a>) -> Result<Option<usize>, Blocker> {
        let is_free = claim.is_drained || self.health.is_down(&claim.node, Component::Pods);
        let cluster =
            claim.cluster.filter(|_| claim.takes(Component::Pods) && !claim.is_control_plane && !is_free);
        let Some(members) = cluster.and_then(|name| self.health.members(name)) else { return Ok(None) };
        let is_idle =
            |id: &NodeId| !self.others(claim).any(|other| other.node == *id && concerns_cluster(other));
        let failed = Vec::from_iter(members.failed_workers.iter().copied().filter(is_idle));
        let is_temporary_drain = match claim.request.operation {
            // These are meant to take several nodes out of service.
            Operation::Drain | Operation::Detach => false,
            Operation::Upgrade => self.health.state.maintenance_policy().drain_upgrades,
            _ => true,
        };
        let needs_room = is_temporary_drain && !members.cordoned_workers.contains(&claim.node);
        let cordoned =
            Vec::from_iter(members.cordoned_workers.iter().copied().filter(|id| needs_room && is_idle(id)));
        let (count, budget) = (failed.len() + cordoned.len(), worker_budget(members.workers, claim.batch));
        match (failed.first(), cordoned.first()) {
            (Some(&failed), _) if count >= budget => return Err(Blocker::Workers { failed, count, budget }),
            (_, Some(&node)) if count >= budget => return Err(Blocker::Cordoned { node, budget }),
            _ => {}
        }
        let room = budget.saturating_sub(count);
        // With its budget of zones lost, a cluster keeps a worker in each of the others.
        let working = |id: &NodeId| members.zones.get(self.health.zone(id)?).copied();
        let lost = failed.iter().filter(|id| working(id) == Some(0));
        let lost = BTreeMap::from_iter(lost.map(|id| (self.health.zone(id), *id)));
        match lost.values().next().zip(working(&claim.node)) {
            Some((&failed, own)) if needs_room && lost.len() >= worker_budget(members.zones.len(), 1) => {
                if own > 1 {
                    Ok(Some(room.min(own - 1)))
                } else {
                    Err(Blocker::Zone { failed })
                }
            }
            _ => Ok(Some(room)),
        }
    }

    /// A machine does one thing at a time.
    fn check_machine(&self, claim: &Claim<'a>) -> Result<(), Blocker> {
        let operation = claim.request.operation;
        let is_broken = self.health.is_broken(&claim.node);
        if is_broken && operation == Operation::Detach {
            return Ok(());
        }
        // A join applies the settings on its way.
        let is_setting = matches!(operation, Operation::Options | Operation::Groups | Operation::Registries);
        behind(self.others(claim).find(|other| {
            other.node == claim.node
                && (other.is_active() || !(claim.is_drained || is_broken))
                && !(is_setting && other.request.operation == Operation::Join)
        }))
    }

    /// The members of a redundant group restart one at a time.
    fn check_group(
        &self,
        claim: &Claim<'a>,
        component: Component,
        members: &[NodeId],
    ) -> Result<(), Blocker> {
        #[cfg(mutant)]
        if crate::mutant::planted("permits-restart-together") {
            return Ok(());
        }
        let takes_member = |other: &&Claim<'_>| {
            other.restarts()
                && other.takes(component)
                && other.node != claim.node
                && members.contains(&other.node)
        };
        // A join that is granted in this very round is no member yet.
        let joins = |other: &&Claim<'_>| {
            other.request.operation == Operation::Join
                && other.takes(component)
                && other.cluster == claim.cluster
        };
        behind(self.others(claim).find(|other| takes_member(other) || joins(other)))?;
        let down = self.down(claim, component, members);
        match spares_one(component, members.len(), down.len()) {
            true => Ok(()),
            false => behind(down.iter().find_map(|node| self.restart_of(claim, node))),
        }
    }

    /// A cluster undergoes one order at a time: one control plane node, or a batch of workers in one zone.
    fn check_cluster(&self, claim: &Claim<'a>) -> Result<(), Blocker> {
        let mut beside = self.others(claim).filter(|other| share_cluster(claim, other));
        if claim.is_drained {
            return behind(beside.find(|other| other.restarts() && !share_batch(claim, other)));
        }
        let next = claim.cluster.and_then(|name| self.next.get(name)).map(|at| &self.claims[*at]);
        let next = next.filter(|next| share_cluster(claim, next));
        behind(beside.clone().chain(next).find(|other| !share_batch(claim, other)))?;
        if claim.is_control_plane {
            return Ok(());
        }
        let mut batch = beside.filter(|other| !other.is_control_plane);
        let mut room = claim.batch;
        if let Some(left) = self.worker_room(claim)? {
            behind(batch.clone().find(|other| self.health.may_differ_in_zone(&claim.node, &other.node)))?;
            room = room.min(left);
        }
        behind(batch.nth(room.saturating_sub(1)))
    }
}
