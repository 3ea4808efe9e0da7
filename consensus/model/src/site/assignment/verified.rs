//! Verifies an order against the charter, the trust log and the signed intents that it cites. Executors do this before
//! they change a machine.

use serde::{Deserialize, Serialize};

use super::{Assignment, Citation, Stage, signed_intent};
use crate::basics::ids::{Digest, Generation, Millis, Name, NodeId, PublicKey, SiteId, Version};
use crate::judgement::trust::{TrustEntry, TrustState, replay_log, replay_log_after};
use crate::orders::action::{Action, NodeRole, Placement};
use crate::orders::charter::Charter;
use crate::orders::intent::Intent;
use crate::orders::settings::Settings;
use crate::site::state::names_other;

/// Why an order is not carried out.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AssignmentError {
    /// For another node or site.
    #[error("the order is for another node or site")]
    NotForMe,
    /// Older than one that was carried out.
    #[error("the order has generation {got}, this node has carried out {floor}")]
    Stale {
        /// Its generation.
        got: Generation,
        /// The newest carried out.
        floor: Generation,
    },
    /// The trust log is broken or shorter than the one held.
    #[error("the trust log is not valid: {0}")]
    Trust(String),
    /// A cited intent is missing or not signed by an admin of its time.
    #[error("the {what} intent is not valid: {why}")]
    Intent {
        /// Which one.
        what: &'static str,
        /// Why not.
        why: String,
    },
    /// Owners have since set a newer minimum version for new members.
    #[error(
        "{driver} {version} is older than {floor}, the oldest version that this site allows: detach the node, upgrade the cluster, then attach it again"
    )]
    TooOld {
        /// The driver.
        driver: Name,
        /// The ordered version.
        version: Version,
        /// The oldest.
        floor: Version,
    },
    /// The intents do not order this.
    #[error("no signed intent implies the order: {0}")]
    NotImplied(&'static str),
}

/// An order whose signed intents were verified. Only [`verify_under`] makes one, and the executor takes
/// nothing else.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VerifiedAssignment {
    assignment: Assignment,
    publishers: Vec<PublicKey>,
    backup: Option<Digest>,
}

impl VerifiedAssignment {
    /// The order.
    pub fn assignment(&self) -> &Assignment {
        &self.assignment
    }

    /// SHA-256 of the snapshot that is restored; none of an order that restores nothing.
    pub fn backup(&self) -> Option<Digest> {
        self.backup
    }

    /// Keys of the publishers that the site trusts, by the trust log that the order was verified
    /// under.
    pub fn publishers(&self) -> &[PublicKey] {
        &self.publishers
    }
}

/// The proofs of an order, as the executor gets them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grounds {
    /// The charter's envelope.
    pub charter: Vec<u8>,
    /// The trust log.
    pub trust_log: Vec<TrustEntry>,
    /// Envelope of the intent that implies the order, and when it was accepted.
    pub order: (Vec<u8>, Millis),
    /// Envelope of the `cluster.create` or `cluster.upgrade` intent, and when it was accepted.
    pub create: (Vec<u8>, Millis),
}

/// What the executor stores itself. Generation and trust log may never go back.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Floor {
    /// The site.
    pub site: SiteId,
    /// The node.
    pub node: NodeId,
    /// Generation of the newest order that was begun.
    pub generation: Generation,
    /// Head of the newest trust log seen.
    pub trust_head: Digest,
}

/// What a node trusts by a charter of its site and a log that contains the head it has seen.
///
/// # Errors
/// Charter or log does not stand, is another site's, or lacks that head.
pub fn trusted(
    charter: &[u8],
    log: &[TrustEntry],
    site: SiteId,
    seen: &Digest,
) -> Result<TrustState, AssignmentError> {
    trusted_after(None, charter, log, site, seen)
}

/// [`trusted`] for a node that has verified `known`. What both logs begin with is not verified again.
///
/// # Errors
/// As there.
pub fn trusted_after(
    known: Option<&TrustState>,
    charter: &[u8],
    log: &[TrustEntry],
    site: SiteId,
    seen: &Digest,
) -> Result<TrustState, AssignmentError> {
    let trust_error = |e: String| AssignmentError::Trust(e);
    let charter = Charter::verify(charter).map_err(|e| trust_error(e.to_string()))?;
    if charter.site_id() != site {
        return Err(AssignmentError::NotForMe);
    }
    let trust = match known {
        Some(known) => replay_log_after(&charter, log, known),
        None => replay_log(&charter, log),
    };
    let trust = trust.map_err(|e| trust_error(e.to_string()))?;
    check_floor(&trust, site, seen).map(|()| trust)
}

/// Checks that a trust log is that of a node's site, and contains the head that the node has seen.
pub(crate) fn check_floor(trust: &TrustState, site: SiteId, seen: &Digest) -> Result<(), AssignmentError> {
    if trust.site() != site {
        return Err(AssignmentError::NotForMe);
    }
    if !trust.contains(seen) {
        return Err(AssignmentError::Trust("it does not contain the one that this node has seen".into()));
    }
    Ok(())
}

/// Verifies an order by signed intents alone, so that the agent need not be trusted. Returns it with the head of the
/// trust log, which is the executor's new floor.
///
/// # Errors
/// The first check that fails.
pub fn verify(
    assignment: Assignment,
    grounds: &Grounds,
    floor: &Floor,
) -> Result<(VerifiedAssignment, Digest), AssignmentError> {
    let trust = trusted(&grounds.charter, &grounds.trust_log, floor.site, &floor.trust_head)?;
    Ok((verify_under(&trust, assignment, grounds, floor)?, trust.head()))
}

/// [`verify`] under the trust that [`trusted`] has derived from these grounds.
///
/// # Errors
/// The first check that fails.
pub fn verify_under(
    trust: &TrustState,
    assignment: Assignment,
    grounds: &Grounds,
    floor: &Floor,
) -> Result<VerifiedAssignment, AssignmentError> {
    check_floor(trust, floor.site, &floor.trust_head)?;
    if assignment.site != floor.site || assignment.node != floor.node {
        return Err(AssignmentError::NotForMe);
    }
    if assignment.generation < floor.generation {
        let (got, floor) = (assignment.generation, floor.generation);
        return Err(AssignmentError::Stale { got, floor });
    }
    let order = cited("ordering", &grounds.order, trust, &assignment.cites)?;
    let create = cited("creating", &grounds.create, trust, &assignment.created_by)?;
    implied(&assignment, &order.action, &create.action)?;
    begins(&assignment, &order.action, trust)?;
    let publishers = trust.publishers().keys().copied().collect();
    let backup = match order.action {
        Action::ClusterRestore { backup, .. } => Some(backup),
        _ => None,
    };
    Ok(VerifiedAssignment { assignment, publishers, backup })
}

/// Whether a new member may install this version. Existing members may be repaired and upgraded at any version.
fn begins(a: &Assignment, order: &Action, trust: &TrustState) -> Result<(), AssignmentError> {
    #[cfg(mutant)]
    if crate::mutant::planted("no-version-floor") {
        return Ok(());
    }
    match trust.above(&a.driver, &a.version) {
        Some(floor)
            if matches!(order, Action::ClusterAttach { .. })
                || (replaces(order, Some(a.role)) && a.stage != Stage::Leave) =>
        {
            Err(AssignmentError::TooOld {
                driver: a.driver.clone(),
                version: a.version.clone(),
                floor: floor.clone(),
            })
        }
        _ => Ok(()),
    }
}

pub(crate) fn cited(
    what: &'static str,
    (envelope, at): &(Vec<u8>, Millis),
    trust: &TrustState,
    cites: &Citation,
) -> Result<Intent, AssignmentError> {
    signed_intent(envelope, trust, cites, *at).map_err(|why| AssignmentError::Intent { what, why })
}

/// Whether the intents order this.
pub(crate) fn implied(a: &Assignment, order: &Action, create: &Action) -> Result<(), AssignmentError> {
    #[cfg(mutant)]
    if crate::mutant::planted("any-order") {
        return Ok(());
    }
    let fail = |why| Err(AssignmentError::NotImplied(why));
    installs(a, create)?;
    let Some(me) = a.member() else { return fail("the node is not among the members") };
    if me.role != a.role {
        return fail("the role is not the member's");
    }
    match (a.stage, order.base()) {
        (Stage::HandBack, Action::ClusterRelease { cluster }) if *cluster == a.cluster => Ok(()),
        (Stage::HandBack, _) => fail("the order is not a release of this cluster"),
        (Stage::Adopt, Action::ClusterAdopt { cluster, nodes, .. })
            if *cluster == a.cluster
                && nodes.iter().any(|n| (n.node, &n.name, n.role) == (a.node, &me.host, a.role)) =>
        {
            Ok(())
        }
        (Stage::Adopt, _) => fail("the order is not an adoption of this node with this name and role"),
        (Stage::Manage, order) if manages(order, &a.cluster, &a.node) => Ok(()),
        (Stage::Manage, _) => fail("the order does not say that this node is to be managed"),
        (Stage::Leave, Action::ClusterDelete { cluster }) if *cluster == a.cluster => Ok(()),
        (Stage::Leave, Action::ClusterDetach { cluster, nodes })
            if *cluster == a.cluster && nodes.contains(&a.node) =>
        {
            Ok(())
        }
        (Stage::Upgrade, Action::ClusterUpgrade { cluster, .. })
            if *cluster == a.cluster && a.cites == a.created_by =>
        {
            Ok(())
        }
        (Stage::Restore, Action::ClusterRestore { cluster, node, .. })
            if *cluster == a.cluster && *node == a.node && a.role == NodeRole::ControlPlane =>
        {
            Ok(())
        }
        (Stage::Restore, _) => fail("the order is not a restore of this cluster on this node"),
        // Reset for it, and in again after it.
        (Stage::Leave | Stage::Prepare | Stage::Join, order)
            if a.role == NodeRole::ControlPlane && names_other(order, &a.cluster, &a.node) =>
        {
            Ok(())
        }
        (Stage::Leave | Stage::Prepare | Stage::Join, order) if replaces(order, Some(a.role)) => Ok(()),
        (Stage::Upgrade, _) => fail("the order is not an upgrade of this cluster"),
        (Stage::Leave, _) => fail("leaving needs an intent that names the node or deletes the cluster"),
        (_, Action::ClusterAttach { cluster, placement, .. }) if *cluster == a.cluster => match placement {
            Placement::Auto { .. } => Ok(()),
            Placement::Named { nodes, .. } if nodes.contains(&a.node) => Ok(()),
            Placement::Explicit { nodes } if nodes.iter().any(|n| n.node == a.node && n.role == a.role) => {
                Ok(())
            }
            _ => fail("the attach does not name this node in this role"),
        },
        _ => fail("the order is not an attach of this cluster"),
    }
}

/// Whether the intent is a policy for healing by which a node of this role may be detached or attached.
pub(crate) fn replaces(action: &Action, role: Option<NodeRole>) -> bool {
    role == Some(NodeRole::Worker) && matches!(action, Action::HealSet(policy) if policy.replaces())
}

/// Whether the intent lets qb manage this node of an adopted cluster.
pub(crate) fn manages(action: &Action, name: &Name, node: &NodeId) -> bool {
    matches!(action, Action::ClusterManage { cluster, nodes }
        if cluster == name && nodes.as_ref().is_none_or(|nodes| nodes.contains(node)))
}

/// Whether the intent names what the order installs.
pub(crate) fn installs(a: &Assignment, create: &Action) -> Result<(), AssignmentError> {
    match create.base() {
        Action::ClusterCreate { cluster, driver, version, bundle, settings }
        | Action::ClusterUpgrade { cluster, driver, version, bundle, settings, .. }
            if *cluster == a.cluster
                && *driver == a.driver
                && *version == a.version
                && *bundle == a.bundle
                && Settings::of(settings.as_ref()).is_ok_and(|signed| signed == a.settings) =>
        {
            Ok(())
        }
        Action::ClusterAdopt { cluster, version, bundle, .. }
            if (cluster, version, bundle) == (&a.cluster, &a.version, &a.bundle)
                && a.driver.as_str() == super::KUBEADM
                && a.settings == Settings::adopted() =>
        {
            Ok(())
        }
        _ => Err(AssignmentError::NotImplied(
            "cluster, driver, version, bundle or settings are not those that were signed",
        )),
    }
}
