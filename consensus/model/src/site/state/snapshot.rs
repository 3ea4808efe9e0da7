//! Verifies that roster, clusters and orders of a snapshot follow from signed intents, before it is installed.

use std::collections::BTreeMap;

use super::cluster_upgrade::brings;
use super::restore::names_other;
use super::{LiveIntent, NodePhase, NodeRecord, SiteState, SnapshotError};
use crate::basics::ids::{Digest, Name, NodeId};
use crate::judgement::chain::Head;
use crate::judgement::judge::verify_author;
use crate::judgement::token::Entry;
use crate::judgement::trust::{TrustEntry, TrustState, replay_log_with};
use crate::orders::action::{Action, NodeRole, Placement};
use crate::orders::charter::Charter;
use crate::orders::fields::{ObjectId, merge};
use crate::site::assignment::{Citation, implied, manages, replaces, signed_intent};

/// Actions of cited intents, each verified once.
pub(super) struct Cited<'a> {
    state: &'a SiteState,
    verified: BTreeMap<Digest, Option<Action>>,
}

impl<'a> Cited<'a> {
    /// Replays the state's trust log, and verifies on the way each intent that is older than its last entry. Deriving the trust
    /// of its time for each of them would cost the product of both numbers.
    pub(super) fn replay(
        charter: &Charter,
        state: &'a SiteState,
        known: &[TrustEntry],
    ) -> Result<(TrustState, Self), SnapshotError> {
        let mut intents = Vec::from_iter(state.intents.iter());
        intents.sort_by_key(|(_, live)| live.cites.index);
        let (mut intents, mut verified) = (intents.into_iter().peekable(), BTreeMap::new());
        let trust = replay_log_with(charter, state.trust.log(), known, |then, next| {
            while let Some((digest, live)) = intents.next_if(|(_, live)| live.cites.index <= next.index) {
                verified.insert(*digest, signed_action(live, then));
            }
        });
        Ok((trust.map_err(|e| SnapshotError::Trust(e.to_string()))?, Self { state, verified }))
    }

    /// The action of a cited intent, if it is held and admins of its time signed it.
    fn action(&mut self, cites: &Citation) -> Option<&Action> {
        let state = self.state;
        let live = state.intents.get(&cites.digest).filter(|live| live.cites == *cites)?;
        self.verified.entry(cites.digest).or_insert_with(|| signed_action(live, &state.trust)).as_ref()
    }

    /// The whole set that an object's intents add up to, if admins signed all of them for it and `last` is the newest.
    fn value(&mut self, object: &ObjectId, last: &Citation) -> Option<Action> {
        let sources = self.state.sources(object);
        let mut value = None;
        for cites in &sources {
            let action = self.action(cites).filter(|action| ObjectId::of(action).as_ref() == Some(object))?;
            // The state also stores the removal of an add-on.
            value = merge(value.as_ref(), action).or_else(|| Some(action.clone()));
        }
        value.filter(|_| sources.last() == Some(last))
    }

    fn rests(&mut self, cites: &Citation, fits: impl Fn(&Action) -> bool) -> bool {
        self.action(cites).is_some_and(fits)
    }
}

fn signed_action(live: &LiveIntent, trust: &TrustState) -> Option<Action> {
    Some(signed_intent(&live.envelope, trust, &live.cites, live.at).ok()?.action.into_base())
}

impl SiteState {
    /// Reads a snapshot that comes from elsewhere. Its trust log must follow from the charter and extend the one of `held`,
    /// and every node and cluster must rest on a validly signed intent.
    ///
    /// # Errors
    /// The first check that fails.
    pub fn from_snapshot(bytes: &[u8], held: &Self) -> Result<Self, SnapshotError> {
        let state = Self::from_own_snapshot(bytes)?;
        state.check_snapshot(held, held.trust.log())?;
        Ok(state)
    }

    /// The same for a snapshot that this node stored. It verified the signatures in the trust log then.
    ///
    /// # Errors
    /// The first check that fails.
    pub fn from_stored_snapshot(bytes: &[u8], held: &Self) -> Result<Self, SnapshotError> {
        let state = Self::from_own_snapshot(bytes)?;
        state.check_snapshot(held, state.trust.log())?;
        Ok(state)
    }

    /// The checks of [`Self::from_snapshot`]. `verified` is a trust log of this site whose signatures were verified.
    pub(crate) fn check_snapshot(&self, held: &Self, verified: &[TrustEntry]) -> Result<(), SnapshotError> {
        if self.site != held.site || self.charter != held.charter {
            return Err(SnapshotError::OtherSite { found: self.site, expected: held.site });
        }
        let charter = Charter::verify(&self.charter).map_err(|e| SnapshotError::Trust(e.to_string()))?;
        let (replayed, cited) = Cited::replay(&charter, self, verified)?;
        if replayed != self.trust {
            return Err(SnapshotError::Trust("admins, policy or publishers differ".into()));
        }
        #[cfg(mutant)]
        if crate::mutant::planted("snapshot-rolls-back") {
            return Ok(());
        }
        // A snapshot without one of our tombstones would bring a revoked node back.
        let revives_node = held.tombstones.keys().any(|node| !self.tombstones.contains_key(node));
        if revives_node || !self.trust.extends(&held.trust) {
            return Err(SnapshotError::RollBack);
        }
        #[cfg(mutant)]
        if crate::mutant::planted("unfounded-snapshot") {
            return Ok(());
        }
        self.check_foundations(cited)?;
        self.check_history()
    }

    /// Checks that every node, tombstone, order and cluster rests on a validly signed intent.
    pub(super) fn check_foundations(&self, mut cited: Cited<'_>) -> Result<(), SnapshotError> {
        let unfounded = |what: String| Err(SnapshotError::Unfounded { what });
        for (id, node) in self.nodes.iter() {
            if *id != node.node || !node_stands(&mut cited, node) {
                return unfounded(format!("node {}", node.host));
            }
        }
        for (id, tomb) in self.tombstones.iter() {
            if !cited.rests(&tomb.cites, |a| matches!(a, Action::NodeRevoke { node, .. } if node == id)) {
                return unfounded(format!("tombstone of {}", tomb.host));
            }
        }
        for (name, cluster) in &self.clusters {
            let stands = *name == cluster.name
                && cited.rests(&cluster.created, |a| creates(a, cluster))
                && cited.rests(&cluster.installed, |a| {
                    installs(a, cluster) || brings(a, cluster, &cluster.version, &cluster.bundle)
                })
                && cluster
                    .upgrade
                    .as_ref()
                    .is_none_or(|u| cited.rests(&u.cites, |a| brings(a, cluster, &u.version, &u.bundle)))
                && cluster.attach.as_ref().is_none_or(|attach| {
                    cited.rests(&attach.cites, |a| attaches(a, name, &attach.placement))
                })
                && cluster.backup.is_none_or(|b| {
                    cited.rests(
                        &b.cites,
                        |a| matches!(a, Action::ClusterBackup { cluster } if cluster == name),
                    )
                })
                && cluster
                    .restore
                    .as_ref()
                    .is_none_or(|r| cited.rests(&r.cites, |a| super::restore::orders(a, name, r)))
                && cluster.rotation.as_ref().is_none_or(|r| {
                    cited.rests(
                        &r.cites,
                        |a| matches!(a, Action::ClusterRotateCa { cluster, .. } if cluster == name),
                    )
                })
                && cluster.deleting.is_none_or(|c| cited.rests(&c, |a| deletes(a, name)))
                && (cluster.adoption.iter().flat_map(|adoption| &adoption.to_manage))
                    .all(|(node, cites)| cited.rests(cites, |a| manages(a, name, node)))
                && cluster.removals.iter().all(|(node, release)| {
                    *node == release.member.node
                        && cited.rests(&release.cites, |a| {
                            takes_out(a, name, node) || replaces(a, Some(release.member.role))
                        })
                });
            if !stands {
                return unfounded(format!("cluster {name}"));
            }
        }
        for (object, cites) in self.standing_objects() {
            if !cited.value(&object.id(), &cites).is_some_and(|action| object.is_set_by(&action)) {
                return unfounded(object.name());
            }
        }
        for (key, token) in &self.tokens {
            if !cited.rests(&token.cites, |a| Self::token_stands(key, token, a)) {
                return unfounded(format!("join token {}", crate::basics::words::fingerprint(&key.0)));
            }
        }
        for (digest, open) in &self.pending {
            let signed = verify_author(&self.trust, &open.envelope, open.since);
            if !signed.is_ok_and(|record| record.digest == *digest && record.author == open.by) {
                return unfounded(format!("open intent {}", open.id));
            }
        }
        if let Some(upgrade) = &self.agents.upgrade
            && !cited.rests(&upgrade.cites, |a| super::upgrade::orders(a, upgrade))
        {
            return unfounded(format!("upgrade of agents to {}", upgrade.version));
        }
        Ok(())
    }
}

impl SiteState {
    /// Verifies that audit records and anchors lead to the head of the chain, since the hash of a state covers the head
    /// only. Bodies are not checked: a head commits to their digests, and old ones are dropped.
    pub(super) fn check_history(&self) -> Result<(), SnapshotError> {
        let fail = Err(SnapshotError::History);
        let beginning = Head::beginning(self.site);
        let mut at = match self.audit().first() {
            // What is older was dropped. The first that is left stands for it.
            Some(first) if first.index > 1 => first.head(),
            _ => beginning,
        };
        let first = at.index;
        for record in self.audit().iter().filter(|r| r.index > first) {
            let next = at.next(record.log_time, &record.digest, record.outcome.as_ref());
            if next != record.head() {
                return fail;
            }
            at = next;
        }
        if (at.index, at.hash) != (self.chained, self.chain) {
            return fail;
        }
        let first = self.audit().first().map_or(0, |r| r.index);
        let known = |head: &Head| {
            let place = head.index.checked_sub(first).and_then(|at| usize::try_from(at).ok());
            *head == beginning || place.and_then(|at| self.audit().get(at)).is_some_and(|r| r.head() == *head)
        };
        if self.anchors.iter().all(known) { Ok(()) } else { fail }
    }
}

fn node_stands(cited: &mut Cited<'_>, node: &NodeRecord) -> bool {
    if !cited.rests(&node.authorized, |a| lets_in(a, &node.node)) && !entered(cited.state, node) {
        return false;
    }
    let placed = match &node.phase {
        NodePhase::Pool => true,
        NodePhase::Attached { cluster: name, cites, .. } => cited.rests(cites, |a| {
            matches!(a, Action::ClusterAttach { cluster, .. } | Action::ClusterAdopt { cluster, .. } if cluster == name)
                || names_other(a, name, &node.node)
                || replaces(a, node.phase.role())
        }),
        NodePhase::Detaching { cluster: name, cites, .. } => cited.rests(cites, |a| {
            deletes(a, name)
                || replaces(a, node.phase.role())
                || names_other(a, name, &node.node)
                || matches!(a, Action::ClusterDetach { cluster, nodes }
                    if cluster == name && nodes.contains(&node.node))
        }),
    };
    let Some(order) = node.assignment.as_ref().filter(|_| placed) else { return placed };
    let create = cited.action(&order.created_by).cloned();
    order.node == node.node
        && create.is_some_and(|create| cited.rests(&order.cites, |a| implied(order, a, &create).is_ok()))
}

fn lets_in(action: &Action, node: &NodeId) -> bool {
    match action {
        Action::SiteFound { nodes } | Action::NodeAuthorize { nodes } => {
            nodes.iter().any(|n| n.node == *node)
        }
        Action::SiteRestore { node: begins, .. } => begins == node,
        _ => false,
    }
}

/// Whether the node came in by a join token that admins minted, and is on probation.
fn entered(state: &SiteState, node: &NodeRecord) -> bool {
    let live = state.intents.get(&node.authorized.digest).filter(|live| live.cites == node.authorized);
    let Some((live, entry)) = live.and_then(|live| Some((live, Entry::open(&live.envelope).ok()?))) else {
        return false;
    };
    node.probation
        && entry.digest() == live.cites.digest
        && entry.node() == node.node
        && entry.verify(&state.trust, live.at).is_ok()
}

fn creates(action: &Action, made: &super::Cluster) -> bool {
    match action {
        Action::ClusterCreate { cluster, driver, settings, .. } => {
            (cluster, driver, settings) == (&made.name, &made.driver, &made.settings.chosen())
                && !made.is_adopted()
        }
        Action::ClusterAdopt { cluster, .. } => *cluster == made.name && made.is_adopted(),
        _ => false,
    }
}

/// Whether an intent made a cluster at the version that it has.
fn installs(action: &Action, made: &super::Cluster) -> bool {
    matches!(action, Action::ClusterCreate { version, bundle, .. } | Action::ClusterAdopt { version, bundle, .. }
        if creates(action, made) && *version == made.version && *bundle == made.bundle)
}

/// Whether an intent attaches nodes in this way: an attach, or a restore after which they join again.
fn attaches(action: &Action, name: &Name, placement: &Placement) -> bool {
    match (action, placement) {
        (Action::ClusterAttach { cluster, placement: signed, .. }, _) => {
            cluster == name && signed == placement
        }
        (Action::ClusterAdopt { cluster, nodes: signed, .. }, Placement::Explicit { nodes }) => {
            cluster == name && super::adoption::placed(signed) == *nodes
        }
        (Action::HealSet(_), Placement::Explicit { nodes }) => {
            nodes.iter().all(|n| replaces(action, Some(n.role)))
        }
        (Action::ClusterRestore { cluster, others, .. }, Placement::Explicit { nodes }) => {
            let rules = nodes.iter().all(|n| n.role == NodeRole::ControlPlane);
            cluster == name && rules && nodes.iter().map(|n| &n.node).eq(others.iter())
        }
        _ => false,
    }
}

fn deletes(action: &Action, name: &Name) -> bool {
    matches!(action, Action::ClusterDelete { cluster } | Action::ClusterRelease { cluster } if cluster == name)
}

fn takes_out(action: &Action, name: &Name, of: &NodeId) -> bool {
    match action {
        Action::ClusterDetach { cluster, nodes } => cluster == name && nodes.contains(of),
        Action::NodeRevoke { node, .. } => node == of,
        _ => false,
    }
}
