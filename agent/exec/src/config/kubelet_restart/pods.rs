//! The pods of this node that a restart of its kubelet can make unready.

use std::collections::BTreeMap;
use std::time::Duration;

use qb_drivers::kube::{MIRROR, Pod};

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
        api.for_each(Pods.all().fields(&running), 50, |pod: Pod| found.add(&pod)).await?;
        Ok(found)
    }

    /// Adds a running pod, if it is one of them.
    pub(super) fn add(&mut self, pod: &Pod) {
        let mut containers = pod.spec.containers.iter().chain(&pod.spec.init_containers);
        let has_probe = containers.any(|one| one.readiness_probe.is_some() || one.startup_probe.is_some());
        if has_probe && !pod.metadata.annotations.contains_key(MIRROR) && !pod.is_terminating() {
            let ready = pod.ready_condition().filter(|_| pod.is_ready());
            self.0.insert(pod.metadata.uid.clone(), ready.map(|ready| ready.last_transition_time.clone()));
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
