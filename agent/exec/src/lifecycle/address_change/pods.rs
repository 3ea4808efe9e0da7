//! Restarts the pods of this node that took the host's address or name servers when they started, such as kube-proxy and CoreDNS.
//!
//! No object is deleted. When a pod's sandbox ends, the kubelet stops its containers gracefully and starts them in a new one.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::Duration;

use qb_drivers::kube::{MIRROR, Node, ObjectMeta};

use crate::host::Host;
use crate::kubernetes::client::Resource::{Nodes, Pods};
use crate::kubernetes::client::{ApiError, parts};
use crate::kubernetes::containers::{self, REMEDY, ctr};
use crate::kubernetes::watch::kubelet::{connect_as_kubelet, node_name};
use crate::service::progress::StepError;

/// Time limit of a request. It is short, since etcd may need the next round before the API answers.
const LIMIT: Duration = Duration::from_secs(5);

parts! {
    Pod { metadata: ObjectMeta, spec: Spec, }
    Spec {
        host_network: bool, dns_policy: String, restart_policy: String,
        containers: Vec<Container>, init_containers: Vec<Container>,
    }
    Container { env: Vec<Variable>, }
    Variable { value_from: Source, }
    Source { field_ref: Field, }
    Field { field_path: String, }
}

/// Whether a pod is restarted. One of a Job would fail or count a retry, and the control plane has restarted already.
fn is_due(Pod { metadata, spec }: &Pod) -> bool {
    let mut variables = spec.containers.iter().chain(&spec.init_containers).flat_map(|one| &one.env);
    let has_host_ip = variables.any(|one| one.value_from.field_ref.field_path.starts_with("status.hostIP"));
    (spec.host_network || spec.dns_policy == "Default" || has_host_ip)
        && spec.restart_policy == "Always"
        && !metadata.annotations.contains_key(MIRROR)
}

/// The pods to restart; none until the Node has the address `own`, since the kubelet gives pods the address that it reads there.
pub(super) async fn due(own: Ipv4Addr) -> Result<Option<Vec<ObjectMeta>>, ApiError> {
    let connected = tokio::time::timeout(LIMIT, connect_as_kubelet()).await;
    let api = connected.map_err(|_| ApiError::Other("no API server answers".to_owned()))??;
    let (name, mut api, mut pods) = (node_name().await?, api.with_timeout(LIMIT), Vec::new());
    if api.find::<Node>(&Nodes.named(&name)).await?.and_then(|node| node.address()) != Some(own) {
        return Ok(None);
    }
    let take = |pod: Pod| pods.extend(is_due(&pod).then_some(pod.metadata));
    api.for_each(Pods.all().fields(&format!("spec.nodeName={name}")), 50, take).await?;
    Ok(Some(pods))
}

/// Ends the sandbox of a pod, if it has one.
pub(super) async fn restart(host: &Host, pod: &ObjectMeta) -> Result<(), StepError> {
    let filter =
        format!(r#"labels."io.cri-containerd.kind"==sandbox,labels."io.kubernetes.pod.uid"=={:?}"#, pod.uid);
    let listed = host.programs.run(ctr(&["containers", "list", "-q", &filter])).await?;
    let listed = listed.success("ctr containers list", REMEDY)?;
    let sandboxes =
        BTreeSet::from_iter(String::from_utf8_lossy(&listed).split_whitespace().map(str::to_owned));
    if !sandboxes.is_empty() {
        eprintln!("restarting the pod {}/{} with this node's new address", pod.namespace, pod.name);
    }
    containers::signal(host, "SIGKILL", &sandboxes).await
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_pods_that_depend_on_the_host_and_start_again_are_restarted() -> serde_json::Result<()> {
        let with =
            |path| json!([{"env": [{"value": "x"}, {"valueFrom": {"fieldRef": {"fieldPath": path}}}]}]);
        for (field, value, is_expected) in [
            ("hostNetwork", json!(true), true),
            ("dnsPolicy", json!("Default"), true),
            ("dnsPolicy", json!("ClusterFirst"), false),
            ("containers", with("status.hostIP"), true),
            ("containers", with("status.podIP"), false),
        ] {
            for (policy, annotation) in [("Always", "other"), ("Never", "other"), ("Always", MIRROR)] {
                let spec = json!({field: value, "restartPolicy": policy});
                let pod = json!({"metadata": {"annotations": {annotation: ""}}, "spec": spec});
                let is_expected = is_expected && policy == "Always" && annotation != MIRROR;
                assert_eq!(is_due(&serde_json::from_value(pod.clone())?), is_expected, "{pod}");
            }
        }
        Ok(())
    }
}
