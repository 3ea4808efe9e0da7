//! The orders that replace the certificate authorities of a cluster.

use crate::orders::registry::prelude::*;

/// The longest pause of a rotation in minutes: a week.
pub const MAX_PAUSE_MINUTES: usize = 10_080;

orders! {
    /// Replaces a cluster's certificate authorities and its key for service accounts.
    "cluster.ca.rotate" => ClusterRotateCa {
        /// The cluster.
        cluster: Name,
        /// Minutes for which old certificates and tokens stay valid after all nodes use the new ones.
        pause_minutes: u16 = range(0, MAX_PAUSE_MINUTES),
    }
    rights: OWNERS.long_running().since(3),
    disrupts: [Operation::Rotation],
    example: {"cluster": "blue", "pause_minutes": 60},
    sentence: "replace the certificate authorities of cluster {cluster}, and refuse its old certificates and tokens after a pause of {pause_minutes} min",
    apply: |site, intent| site.rotate(cluster, *pause_minutes, intent.cites),

    /// Changes the pause of the rotation that is running.
    "cluster.ca.pause" => ClusterRotationPause {
        /// The cluster.
        cluster: Name,
        /// The whole pause in minutes, including what has passed of it; 0 ends it.
        pause_minutes: u16 = range(0, MAX_PAUSE_MINUTES),
    }
    rights: OWNERS.since(3),
    example: {"cluster": "blue", "pause_minutes": 0},
    sentence: "set the pause in the rotation of cluster {cluster} to {pause_minutes} min",
    apply: |site, _| site.set_rotation_pause(cluster, *pause_minutes),
}
