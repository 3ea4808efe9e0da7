//! The startup probes of the control plane's pods.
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

/// Whether a startup probe has all of [`STARTUP`].
pub(super) fn is_own(probe: &Value) -> bool {
    STARTUP.iter().all(|(field, value)| probe[*field] == *value)
}
