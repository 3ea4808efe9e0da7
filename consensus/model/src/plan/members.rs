//! The role of a member of a cluster, and how far it has got.

use crate::basics::ids::NodeId;
use crate::orders::action::NodeRole;
use crate::site::assignment::Stage;
use crate::site::state::{NodePhase, NodeRecord, SiteState};

pub(super) fn is_control_plane(node: &NodeRecord) -> bool {
    node.phase.role() == Some(NodeRole::ControlPlane)
}

/// Whether a node has finished a stage.
pub(super) fn reached(state: &SiteState, node: &NodeId, stage: Stage) -> bool {
    state
        .node(node)
        .is_some_and(|n| matches!(&n.phase, NodePhase::Attached { done: Some(done), .. } if *done >= stage))
}
