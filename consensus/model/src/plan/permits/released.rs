//! How machines take turns without permits, where agents of 0.3.0 and earlier may be among them. Each one looks at
//! the reports of the others, so two can begin at the same moment. In a site that uses permits, no check here holds anything up.

use crate::basics::ids::{Millis, Name};
use crate::reports::board::{Board, MaintenanceStep};
use crate::site::state::{Cluster, NodeRecord, SiteState};

/// A member that has begun maintenance. It may restart at any moment, so no step of a rotation begins meanwhile.
pub fn in_maintenance<'a>(state: &'a SiteState, board: &Board, cluster: &Name) -> Option<&'a NodeRecord> {
    state.members(cluster).filter(|member| !state.uses_permits() && member.phase.serves()).find(|member| {
        let mut begun = board.get(&member.node).into_iter().flat_map(|received| &received.report.maintenance);
        begun.any(|progress| !progress.step.is_final() && progress.step != MaintenanceStep::Off)
    })
}

/// Whether the settings of groups wait for an upgrade, a restore or a rotation.
pub fn holds_groups(state: &SiteState, cluster: &Cluster, now: Millis) -> bool {
    !state.uses_permits() && (cluster.upgrades() || cluster.restores() || cluster.rotation_restarts(now))
}

/// Whether a version of qb is one without permits.
pub fn is_old_release(version: &str) -> bool {
    ["0.1.", "0.2.", "0.3."].iter().any(|old| version.starts_with(old))
}
