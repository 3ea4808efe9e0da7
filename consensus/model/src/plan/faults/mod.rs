//! What is wrong with a machine or a cluster, as far as reports show. Planners and explanations both rest on it.
//!
//! | file | what |
//! |---|---|
//! | `machine.rs` | whether an agent is silent, and which step its executor is at |
//! | `readings.rs` | what a cluster's own API says, and which units are not well |
//! | `restarts.rs` | which members restart as planned |
//! | `diagnosis.rs` | the fault behind unhealthy units, and its remedy |
//! | `planned.rs` | which troubles a planned restart explains |

pub(super) mod diagnosis;
pub(super) mod machine;
pub(super) mod planned;
pub(super) mod readings;
mod restarts;

use self::diagnosis::Diagnosis;
use self::machine::{silence, working};
use self::planned::Planned;
use self::readings::{unhealthy_units, unregistered};
use crate::basics::ids::Millis;
use crate::plan::waiting::WaitingOn;
use crate::reports::board::Board;
use crate::site::state::{NodeRecord, SiteState};

/// What is wrong with a member of a cluster that serves.
pub fn unhealthy(state: &SiteState, board: &Board, node: &NodeRecord, now: Millis) -> Option<WaitingOn> {
    let cluster = state.cluster(node.phase.cluster()?)?;
    if let Some(silent) = silence(board, node, now) {
        return Some(silent);
    }
    let units = unhealthy_units(state, board, cluster, &node.node, now);
    let diagnosis = Diagnosis { state, board, cluster, now };
    diagnosis.of(node, &units).or_else(|| unregistered(state, board, cluster, node, now))
}

/// What is wrong with a machine that others wait for; none if a planned restart explains it.
pub(super) fn fault(state: &SiteState, board: &Board, node: &NodeRecord, now: Millis) -> Option<WaitingOn> {
    match node.phase.cluster().and_then(|name| state.cluster(name)).filter(|_| node.phase.serves()) {
        Some(cluster) => Planned::new(state, board, cluster, now).fault(node),
        None => silence(board, node, now).or_else(|| working(board, node)),
    }
}
