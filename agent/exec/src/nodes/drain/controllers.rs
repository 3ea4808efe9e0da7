//! Whether kube-controller-manager is active. Without it, evicted pods are not replaced and stay in their Services. Pure.
//!
//! Its node lifecycle controller taints a cordoned node, and removes that taint after the cordon. Unlike the Lease, this
//! shows that the controllers have started, needs no other machine's clock, and is visible to every kubelet. It says
//! nothing about a node that was cordoned before its drain, which therefore waits for a renewal of the Lease.

use qb_drivers::kube::{CORDON_TAINT, Node};
use qb_model::ids::Millis;
use serde::{Deserialize, Serialize};

/// The Lease in `kube-system` that the active controller manager renews every two seconds.
pub(super) const LEASE: &str = "kube-controller-manager";
/// Milliseconds without a response after which the controller manager counts as down.
pub(super) const DOWN_MS: u64 = 3 * 60_000;
/// Most milliseconds that one check adds to that time, so that an outage of the API does not use it up.
pub(super) const CHECK_MS: u64 = 10_000;
/// Most milliseconds of waiting after a late response. The API server may have restarted, and clients such as kube-proxy
/// reconnect with a back-off. The wait is no longer than the response was late.
pub(super) const SETTLE_MS: u64 = 15_000;

/// Whether the node has the taint exactly if it is cordoned.
pub(super) fn taint_matches_cordon(node: &Node) -> bool {
    node.spec.taints.iter().any(|taint| taint.key == CORDON_TAINT) == node.is_cordoned()
}

/// The state of the controller manager.
pub(super) enum Activity {
    Active,
    /// It has not responded yet.
    Late,
    /// It has just responded, after a delay.
    Settling,
    Down,
}

/// What a drain has observed of the controller manager.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Controllers {
    /// For how long it was seen not to respond.
    late_ms: u64,
    /// The last check without a response.
    missed: Option<Millis>,
    /// The first check with a response.
    responded: Option<Millis>,
    /// The renewal time that the Lease had at the first check.
    first_renewal: Option<String>,
}

impl Controllers {
    pub(super) fn is_down(&self) -> bool {
        self.late_ms >= DOWN_MS
    }

    /// Takes note of the node as it is `now`, and of the Lease's last `renewal` if that was read.
    pub(super) fn check(&mut self, node: &Node, renewal: Option<&str>, now: Millis) -> Activity {
        let is_renewed =
            renewal.is_none_or(|time| self.first_renewal.get_or_insert_with(|| time.to_owned()) != time);
        if is_renewed && taint_matches_cordon(node) {
            // The clock may be set back meanwhile.
            let settled_ms = now.0.abs_diff(self.responded.get_or_insert(now).0);
            return if settled_ms < self.late_ms.min(SETTLE_MS) {
                Activity::Settling
            } else {
                Activity::Active
            };
        }
        let before = self.missed.replace(now).unwrap_or(now);
        self.late_ms = self.late_ms.saturating_add(now.since(before).min(CHECK_MS));
        self.responded = None;
        if self.is_down() { Activity::Down } else { Activity::Late }
    }
}
