//! The probes of the control plane's pods and of the DNS.
//!
//! kubeadm has the kubelet ask after 10 seconds, and then every 10. So a pod that works after 3 seconds is ready after 10
//! to 20, and whoever waits for a healthy cluster waits for that. qb has it ask every second.

use serde_json::{Map, Value, json};

use crate::host_step::Part;

/// qb's fields of a startup probe. They allow the 30 minutes for a start that kubeadm's configuration names.
pub(super) const STARTUP: [(&str, u32); 3] =
    [("failureThreshold", 1_800), ("initialDelaySeconds", 1), ("periodSeconds", 1)];

/// kubeadm's patch (strategic merge, JSON) that sets [`STARTUP`] for a part.
pub(super) fn patch(part: Part) -> String {
    let probe = Map::from_iter(STARTUP.map(|(field, value)| (field.to_owned(), Value::from(value))));
    format!("{}\n", json!({"spec": {"containers": [{"name": part.name(), "startupProbe": probe}]}}))
}

/// kubeadm's patch (strategic merge, JSON) for the readiness probe of CoreDNS.
///
/// The kubelet asks every 10 seconds, and if it has just started itself, it first waits for a random part of that. With the
/// patch it asks every second. A pod still has to fail for 30 seconds before it stops being ready.
pub(super) fn dns_patch() -> String {
    let container =
        json!({"name": "coredns", "readinessProbe": {"failureThreshold": 30, "periodSeconds": 1}});
    format!("{}\n", json!({"spec": {"template": {"spec": {"containers": [container]}}}}))
}

/// Whether a startup probe has all of [`STARTUP`].
pub(super) fn is_own(probe: &Value) -> bool {
    STARTUP.iter().all(|(field, value)| probe[*field] == *value)
}
