//! The first half of leaving a cluster: a control plane member removes the node, whether it is healthy, dead or
//! revoked. In the second half the node cleans itself up.

use serde::{Deserialize, Serialize};

use crate::basics::ids::{Digest, Generation, Millis, NodeId};
use crate::judgement::trust::TrustState;
use crate::orders::action::{Action, NodeRole};
use crate::site::assignment::{Assignment, AssignmentError, Citation, Floor, Grounds, Member, Stage};
use crate::site::assignment::{check_floor, cited, installs, trusted};

/// A node that leaves and is still in its cluster, as the state keeps it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Removal {
    /// The node as the cluster knows it.
    pub member: Member,
    /// The detach or revoke intent.
    pub cites: Citation,
    /// Generation of its order to leave: what tells this removal from an earlier one of the same node.
    pub generation: Generation,
    /// Since when, by log time.
    pub since: Millis,
    /// Whether it was revoked: then nothing follows.
    pub revoked: bool,
}

/// A verified removal of a node. Only [`verify_removal_under`] makes one, and the executor accepts nothing else.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VerifiedRemoval {
    order: Assignment,
    member: Member,
    action: Action,
}

impl VerifiedRemoval {
    /// The leaving node's order.
    pub fn order(&self) -> &Assignment {
        &self.order
    }

    /// The signed action by which it leaves.
    pub fn action(&self) -> &Action {
        &self.action
    }

    /// The node that leaves.
    pub fn member(&self) -> &Member {
        &self.member
    }
}

/// Verifies that signed intents make the node of an order leave, and that the asked node (the one of
/// `floor`) is a control plane member that stays. Returns it with the head of the trust log. The floor's
/// generation is not looked at: it counts the orders of another node.
///
/// # Errors
/// The first check that fails.
pub fn verify_removal(
    order: Assignment,
    grounds: &Grounds,
    floor: &Floor,
) -> Result<(VerifiedRemoval, Digest), AssignmentError> {
    let trust = trusted(&grounds.charter, &grounds.trust_log, floor.site, &floor.trust_head)?;
    Ok((verify_removal_under(&trust, order, grounds, floor)?, trust.head()))
}

/// [`verify_removal`] under the trust that [`trusted`] has derived from these grounds.
///
/// # Errors
/// The first check that fails.
pub fn verify_removal_under(
    trust: &TrustState,
    order: Assignment,
    grounds: &Grounds,
    floor: &Floor,
) -> Result<VerifiedRemoval, AssignmentError> {
    check_floor(trust, floor.site, &floor.trust_head)?;
    if order.site != floor.site || order.node == floor.node || order.stage != Stage::Leave {
        return Err(AssignmentError::NotForMe);
    }
    let leaves = cited("ordering", &grounds.order, trust, &order.cites)?;
    let create = cited("creating", &grounds.create, trust, &order.created_by)?;
    installs(&order, &create.action)?;
    removes(&order, &leaves.action, floor.node)?;
    let member = order.member().cloned();
    let member = member.ok_or(AssignmentError::NotImplied("the node is not among the members"))?;
    Ok(VerifiedRemoval { order, member, action: leaves.action })
}

/// Whether the intent makes the order's node leave a cluster in which `by` is a control plane member. The deletion of a
/// cluster needs no removals, since no member stays.
pub(crate) fn removes(order: &Assignment, action: &Action, by: NodeId) -> Result<(), AssignmentError> {
    let fail = |why| Err(AssignmentError::NotImplied(why));
    let is_control_plane = |m: &Member| m.node == by && m.role == NodeRole::ControlPlane;
    if !order.members.iter().any(is_control_plane) {
        return fail("this node is not a control plane member");
    }
    match action.base() {
        Action::ClusterDetach { cluster, nodes } if *cluster == order.cluster => {
            if nodes.contains(&order.node) { Ok(()) } else { fail("the detach does not name the node") }
        }
        Action::NodeRevoke { node, .. } if *node == order.node => Ok(()),
        _ if super::assignment::replaces(action, order.member().map(|member| member.role)) => Ok(()),
        _ => fail("the intent is neither a detach nor a revoke of the node"),
    }
}
