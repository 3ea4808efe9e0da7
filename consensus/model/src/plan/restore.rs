//! What the restore of a cluster's store waits for: all other members must be reset or absent.

use crate::basics::ids::{HostName, Millis};
use crate::reports::board::{Board, SILENT_MS};
use crate::site::state::{Cluster, NodePhase, SiteState};

/// A member that answers and is not reset yet. The restore waits for it, since two stores of one cluster must not
/// serve at the same time. Absent members get no traffic, and reset themselves first when they are back.
pub fn awaited(state: &SiteState, board: &Board, cluster: &Cluster, now: Millis) -> Option<HostName> {
    let restore = cluster.restore.as_ref().filter(|r| r.goes_on())?;
    let others = restore.others.iter().filter_map(|n| state.node(n));
    let leaving = |n: &&crate::site::state::NodeRecord| matches!(&n.phase, NodePhase::Detaching { cluster: c, .. } if *c == cluster.name);
    let answers = |n: &&crate::site::state::NodeRecord| {
        board.get(&n.node).is_some_and(|received| now.since(received.at) < SILENT_MS)
    };
    others.filter(leaving).find(answers).map(|n| n.host.clone())
}
