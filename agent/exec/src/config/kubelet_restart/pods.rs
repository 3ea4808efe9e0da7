//! The pods of this node that a restart of its kubelet can make unready.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::Value;

use crate::kubernetes::client::Resource::Pods;
use crate::kubernetes::client::{Api, ApiError};

/// How long a kubelet that has started may take to report a pod as unready. Until then the API shows the old status.
pub(super) const REPORT_TIME: Duration = Duration::from_secs(10);

/// Running pods with a readiness or startup probe: by UID, since when each is ready. Static pods are left out, because the
/// control plane has checks of its own.
#[derive(Default)]
pub(super) struct ProbedPods(BTreeMap<String, Option<String>>);

impl ProbedPods {
    /// Lists those of `node`.
    pub(super) async fn read(api: &mut Api, node: &str) -> Result<Self, ApiError> {
        let (mut found, running) = (Self::default(), format!("spec.nodeName={node},status.phase=Running"));
        api.for_each(Pods.all().fields(&running), 50, |pod: Value| found.add(&pod)).await?;
        Ok(found)
    }

    /// Adds a running pod, if it is one of them.
    pub(super) fn add(&mut self, pod: &Value) {
        let (meta, spec) = (&pod["metadata"], &pod["spec"]);
        let has_probe = items(&spec["containers"]).chain(items(&spec["initContainers"])).any(|container| {
            container["readinessProbe"].is_object() || container["startupProbe"].is_object()
        });
        let is_static = meta["annotations"]["kubernetes.io/config.mirror"].is_string();
        if has_probe && !is_static && meta["deletionTimestamp"].is_null() {
            let ready = items(&pod["status"]["conditions"])
                .find(|is| is["type"] == "Ready" && is["status"] == "True");
            self.0.insert(meta["uid"].to_string(), ready.map(|is| is["lastTransitionTime"].to_string()));
        }
    }

    /// Whether the node has none.
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether each pod that was ready is gone, has become ready again, or has stayed ready although the new kubelet has
    /// had `waited` to report otherwise.
    pub(super) fn are_ready_again(&self, present: &Self, waited: Duration) -> bool {
        self.0.iter().filter(|(_, before)| before.is_some()).all(|(uid, before)| {
            present
                .0
                .get(uid)
                .is_none_or(|since| since.is_some() && (since != before || waited >= REPORT_TIME))
        })
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}
