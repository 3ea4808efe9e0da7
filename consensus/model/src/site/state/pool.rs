//! The roster: authorizes and revokes nodes, labels and renames them, grants seats.

use super::nodes::{NodePhase, NodeRecord, Quarantine, Tombstone};
use super::{FOUNDER_SEAT, Seat, SiteState};
use crate::basics::ids::{Generation, HostName, NodeId, RaftId};
use crate::orders::action::{AuthorizedNode, Eligible, KeyClass, Label, NodeRole, RevokeMode};
use crate::orders::intent::ObjectRef;
use crate::orders::outcome::{Reason, refuse};
use crate::site::assignment::Citation;
use crate::site::command::Quarantined;

/// Most nodes of a roster.
pub(super) const MAX_NODES: usize = 10_000;
/// Most bytes of a machine's name and address.
const MACHINE_BYTES: usize = 128;
/// Most nodes that can ever be let in. Each may be revoked later, and revoked nodes are remembered for ever.
pub(super) const MAX_TOMBSTONES: usize = 20_000;

/// The author of an order, as far as it matters for the nodes that they let in.
#[derive(Debug, Clone, Copy)]
pub(super) struct Author {
    /// The strongest class of the keys that they signed with.
    pub(super) class: KeyClass,
    /// Whether they are an owner.
    pub(super) owner: bool,
}

impl SiteState {
    /// Founds the site: the named nodes are its first members and voters.
    pub(super) fn found_with(&mut self, nodes: &[AuthorizedNode], cites: Citation) {
        for (place, named) in nodes.iter().enumerate() {
            let mut record = NodeRecord::new(named.node, named.host.clone(), cites, self.log_time);
            let seat = RaftId(FOUNDER_SEAT + place as u64);
            (record.seat, record.may_vote) = (Some(seat), true);
            self.nodes.insert(named.node, record);
            self.seats.insert(seat, Seat { node: named.node, since: self.log_time });
            self.bump(ObjectRef::Node(named.node));
        }
        self.founded = true;
    }

    /// Whether this many more nodes can be let in. Reserves room for their revocation, so that it is never refused.
    pub(super) fn room_for(&self, more: usize) -> Result<(), Reason> {
        let nodes = self.nodes.len() + more;
        if nodes > MAX_NODES {
            return Err(Reason::Cap { what: "nodes".into(), max: MAX_NODES as u64 });
        }
        if nodes + self.tombstones.len() > MAX_TOMBSTONES {
            return refuse(
                "cap",
                format!("the site has let in {MAX_TOMBSTONES} nodes, revoked ones too, and takes no more"),
                "let further machines into another site",
            );
        }
        Ok(())
    }

    pub(super) fn authorize(
        &mut self,
        nodes: &[AuthorizedNode],
        author: Author,
        cites: Citation,
    ) -> Result<Generation, Reason> {
        let lasting = !author.class.is_browser();
        // Only owners decide who may vote, so that an operator's key cannot take a site over.
        let votes = lasting && author.owner;
        let mut fresh = Vec::new();
        for named in nodes {
            if self.tombstones.contains_key(&named.node) {
                return Err(Reason::NodeRevoked { node: named.node });
            }
            match self.nodes.get(&named.node) {
                // Authorizing again with a better key lifts probation, and a quarantine; an owner's lets it vote.
                Some(held) if lasting && (held.probation || held.quarantine.is_some()) => fresh.push(named),
                Some(held) if votes && !held.may_vote => fresh.push(named),
                Some(_) => {}
                None => fresh.push(named),
            }
        }
        let Some(first) = fresh.first() else {
            // An envelope names at least one node.
            return match nodes.first() {
                Some(named) => Err(Reason::AlreadyMember { node: named.node }),
                None => Err(Reason::Malformed { what: "no node is named".into() }),
            };
        };
        self.room_for(fresh.iter().filter(|named| !self.nodes.contains_key(&named.node)).count())?;
        let mut generation = self.generation(&ObjectRef::Node(first.node)).next();
        for named in fresh {
            let now = self.log_time;
            let record = self.nodes.get_or_insert_with(named.node, || {
                NodeRecord::new(named.node, named.host.clone(), cites, now)
            });
            record.probation = !lasting;
            record.may_vote |= votes;
            record.quarantine = None;
            record.authorized = cites;
            generation = self.bump(ObjectRef::Node(named.node));
        }
        Ok(generation)
    }

    pub(super) fn revoke(
        &mut self,
        node: &NodeId,
        mode: RevokeMode,
        cites: Citation,
    ) -> Result<Generation, Reason> {
        if self.tombstones.contains_key(node) {
            return Err(Reason::NodeRevoked { node: *node });
        }
        let record = self.nodes.get(node).ok_or(Reason::UnknownNode { node: *node })?;
        if record.seat.is_some() && self.voters() == 1 {
            return refuse(
                "last_voter",
                format!("{} is the site's only voter: without it the site has no state", record.host),
                "authorize another node and wait until it votes: qb site status",
            );
        }
        // Revoked voters count until their seats are gone, since the Raft group still includes them.
        if record.seat.is_some() && self.voters().saturating_sub(1) * 2 <= self.seats.len() {
            return Err(Reason::Precondition {
                code: "voter_quorum".into(),
                text: format!(
                    // Wording is fixed: it is stored, and `Reason` rewords it for display.
                    "{} votes, and without it {} of {} votes are left, which is no majority",
                    record.host,
                    self.voters().saturating_sub(1),
                    self.seats.len()
                ),
                remedy: Some(
                    "give it again in a few seconds, when another node votes in the place of the one before: qb site status"
                        .into(),
                ),
            });
        }
        let Some(record) = self.nodes.remove(node) else {
            return Err(Reason::UnknownNode { node: *node });
        };
        let tomb = Tombstone { host: record.host.clone(), cites, at: self.log_time, mode };
        self.tombstones.insert(*node, tomb);
        self.leave_revoked(&record, cites);
        self.forget_agent(node);
        Ok(self.bump(ObjectRef::Node(*node)))
    }

    /// Removes a revoked node from its cluster.
    pub(super) fn leave_revoked(&mut self, record: &NodeRecord, cites: Citation) {
        let node = &record.node;
        if let Some(cluster) = record.phase.cluster().cloned() {
            match record.phase {
                NodePhase::Detaching { .. } => self.removal_revoked(&cluster, node, cites),
                _ => self.begin_removal(&cluster, record, cites, true),
            }
            // A leaving control plane node has the cluster's CA key until it confirms that it has left.
            let held_ca = record.phase.role() == Some(NodeRole::ControlPlane);
            if let Some(cluster) = self.clusters.get_mut(&cluster) {
                cluster.ca_exposed |= held_ca && !cluster.public.is_empty();
                cluster.offers.retain(|to, offer| to != node && offer.from != *node);
                if let Some(attach) = &mut cluster.attach {
                    attach.nodes.retain(|n| n != node);
                }
                if cluster.first == Some(*node) {
                    cluster.first = None;
                }
            }
            self.forget_attached(&cluster);
            self.finish_detach(&cluster);
            self.settle_attach(&cluster);
        }
    }

    pub(super) fn label(
        &mut self,
        node: &NodeId,
        labels: &[Label],
        key: KeyClass,
    ) -> Result<Generation, Reason> {
        self.check_relabeling(node, labels, key)?;
        let record = self.nodes.get_mut(node).ok_or(Reason::UnknownNode { node: *node })?;
        record.labels = labels.to_vec();
        Ok(self.bump(ObjectRef::Node(*node)))
    }

    /// Gives a node of the pool another name. In a cluster it keeps the one that it has there.
    pub(super) fn rename(&mut self, node: &NodeId, name: &HostName) -> Result<Generation, Reason> {
        let record = self.nodes.get(node).ok_or(Reason::UnknownNode { node: *node })?;
        if record.host == *name {
            return Err(Reason::NoChange { what: format!("the name of {name}") });
        }
        if let Some(cluster) = record.phase.cluster() {
            let text = format!("{} is a member of {cluster}, which knows it by that name", record.host);
            return refuse("renames_member", text, format!("qb cluster detach {cluster} {}", record.host));
        }
        if self.nodes.values().any(|other| other.host == *name) {
            return refuse("name_taken", format!("another node is called {name}"), "qb node list");
        }
        let record = self.nodes.get_mut(node).ok_or(Reason::UnknownNode { node: *node })?;
        record.set_name(name);
        Ok(self.bump(ObjectRef::Node(*node)))
    }

    /// Quarantines a node whose key two machines use, unless the site would lose its majority: a copied disk must not stop
    /// a site.
    pub(super) fn quarantine(&mut self, found: &Quarantined) -> Result<HostName, String> {
        let record = self.nodes.get(&found.node).ok_or("no such node")?;
        if record.quarantine.is_some() {
            return Err("it is quarantined".into());
        }
        if found.machines.iter().any(|text| text.len() > MACHINE_BYTES || text.chars().any(char::is_control))
        {
            return Err("a machine's name is malformed".into());
        }
        if record.seat.is_some() && self.voters().saturating_sub(1) * 2 <= self.seats.len() {
            return Err(format!("{} votes, and without it there is no majority", record.host));
        }
        let quarantine = Quarantine { since: self.log_time, machines: found.machines.clone() };
        let record = self.nodes.get_mut(&found.node).ok_or("no such node")?;
        record.quarantine = Some(quarantine);
        let host = record.host.clone();
        self.bump(ObjectRef::Node(found.node));
        Ok(host)
    }

    /// Whether a node may vote: an owner let it in, or the policy names it.
    pub fn eligible(&self, node: &NodeId) -> bool {
        let Some(record) = self.nodes.get(node) else { return false };
        !record.probation
            && record.quarantine.is_none()
            && match &self.trust.policy().voters {
                Eligible::All => record.may_vote,
                Eligible::Nodes { nodes } => nodes.contains(node),
            }
    }

    /// The Raft id that an entry grants: never used again, in no epoch.
    pub(super) fn seat_at(&self, index: u64) -> RaftId {
        RaftId((self.epoch() << 40) | index)
    }

    /// Grants a Raft id, which is the index of the entry and so never used again.
    pub(super) fn seat(&mut self, node: &NodeId, index: u64) -> Result<RaftId, String> {
        if !self.eligible(node) {
            return Err("the node may not vote".into());
        }
        // An upgrade could restart two voters at once otherwise.
        if self.agent_order(node).is_some() {
            return Err("its agent is being upgraded".into());
        }
        let id = self.seat_at(index);
        let now = self.log_time;
        let record = self.nodes.get_mut(node).ok_or("no such node")?;
        if record.seat.is_some() {
            return Err("the node has a seat".into());
        }
        record.seat = Some(id);
        self.seats.insert(id, Seat { node: *node, since: now });
        Ok(id)
    }

    /// The number of seats of members. A revoked node keeps its seat until the Raft group has removed it.
    fn voters(&self) -> usize {
        let speaks = |node: &NodeId| self.nodes.get(node).is_some_and(|n| n.quarantine.is_none());
        self.seats.values().filter(|seat| speaks(&seat.node)).count()
    }

    pub(super) fn unseat(&mut self, id: RaftId) -> Result<(), String> {
        let seat = self.seats.get(&id).ok_or("no such seat")?;
        if self.voters() == 1 && self.nodes.contains_key(&seat.node) {
            return Err("the last seat stays".into());
        }
        let seat = self.seats.remove(&id).ok_or("no such seat")?;
        if let Some(record) = self.nodes.get_mut(&seat.node)
            && record.seat == Some(id)
        {
            record.seat = None;
        }
        Ok(())
    }
}
