//! Decides whether a copy of a backup was signed by a control plane node of its cluster.
//!
//! The site's state has each node's present role and the time at which it got it, but no earlier roles. So the answer
//! is certain only while the signer has that role, and a machine records it when it stores a copy.

use qb_backup::DRIVER;
use qb_drivers::bundle::{VerifiedHead, claimed_keys, peek};
use qb_model::action::NodeRole;
use qb_model::state::{NodeRecord, SiteState};
use qb_model::{Millis, Name, NodeId};
use serde::{Deserialize, Serialize};

/// How far the clock of the node that took a backup may be ahead of the site's, in milliseconds.
const CLOCK_SKEW_MS: u64 = 600_000;

/// What is known about the signer of a copy, from the worst to the best.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Trust {
    /// It never was a member, or it was not a control plane node of the cluster when the backup was taken.
    Rejected,
    /// Its role has changed since the backup was taken, or it was revoked since. It may have been a control plane node.
    Possible,
    /// It is a control plane node of the cluster.
    Verified,
}

/// Whether a node is a control plane node of the cluster, or is leaving it as one.
pub(super) fn is_control_plane(record: &NodeRecord, cluster: &Name) -> bool {
    record.phase.cluster() == Some(cluster) && record.phase.role() == Some(NodeRole::ControlPlane)
}

/// What the site's state says about the signer of a backup that was taken at that time.
fn trust(state: &SiteState, signer: &NodeId, cluster: &Name, taken: Millis) -> Trust {
    let changed = match state.node(signer) {
        Some(record) if is_control_plane(record, cluster) => return Trust::Verified,
        Some(record) => Some(record.since),
        None => state.tombstones().get(signer).map(|tombstone| tombstone.at),
    };
    if changed.is_some_and(|at| taken.since(at) <= CLOCK_SKEW_MS) { Trust::Possible } else { Trust::Rejected }
}

/// Verifies the signature in the beginning of a copy. None if it is another kind of bundle, or damaged. Anybody can add
/// a signature to a bundle, so the most trusted valid one counts.
pub(super) fn verify(bytes: &[u8], state: &SiteState) -> Option<(VerifiedHead, Trust)> {
    let (_, manifest) = peek(bytes).ok().filter(|(_, manifest)| manifest.driver.as_str() == DRIVER)?;
    let mut keys: Vec<_> = claimed_keys(bytes)
        .ok()?
        .into_iter()
        .map(|key| (trust(state, &NodeId(key.0), &manifest.name, manifest.created_ms), key))
        .collect();
    keys.sort();
    keys.into_iter().rev().find_map(|(trust, key)| Some((VerifiedHead::verify(bytes, &[key]).ok()?, trust)))
}

/// Whether a copy on other machines counts. Any member can sign a copy and date it back to before its last change of
/// role. Another machine, though, stores only what a control plane node signed, so it must have the copy, too.
pub(super) fn counts_remotely(
    trust: Trust,
    signer: NodeId,
    mut holders: impl Iterator<Item = NodeId>,
) -> bool {
    match trust {
        Trust::Verified => true,
        Trust::Possible => holders.any(|holder| holder != signer),
        Trust::Rejected => false,
    }
}
