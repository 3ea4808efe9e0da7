//! Changes the cluster so that it needs no qb: see [`qb_drivers::kubeadm::hand_back::shared`].

use qb_drivers::kubeadm::hand_back::shared::{ROLE, cluster_configuration, role};
use qb_drivers::kubeadm::shutdown::with_grace;
use qb_model::ids::HostName;
use serde_json::{Value, json};

use crate::config::options::stored::stored;
use crate::host::Host;
use crate::kubernetes::api::kubectl;
use crate::kubernetes::kubelet;
use crate::network;
use crate::service::progress::StepError;

/// Bytes of kubectl's output: all ConfigMaps that are read, or the names of all Nodes.
const OUTPUT_BYTES: usize = 8 << 20;
const REMEDY: &str = "the cluster's API must answer; the step is tried again";

async fn run(host: &Host, args: &[&str], input: Option<&Value>) -> Result<String, StepError> {
    let mut call = kubectl(host, args.iter().copied())?.max_output(OUTPUT_BYTES);
    if let Some(input) = input {
        call = call.input(input.to_string());
    }
    let printed = host.programs.run(call).await?.success("kubectl", REMEDY)?;
    Ok(String::from_utf8_lossy(&printed).into_owned())
}

/// Does nothing if it was done: a node that was off must not undo what administrators have changed since.
pub(super) async fn share(host: &Host, members: &[(HostName, u16)]) -> Result<(), StepError> {
    let binding =
        run(host, &["get", "clusterrolebinding", ROLE, "--ignore-not-found", "-o=name"], None).await?;
    if !binding.trim().is_empty() {
        return Ok(());
    }
    record_ranges(host, members).await?;
    let (options, version) = (stored(&host.dir)?.unwrap_or_default(), kubelet::version(host).await?);
    edit(host, "kubeadm-config", "ClusterConfiguration", |text| cluster_configuration(text, &options))
        .await?;
    // Up to 1.23 there is one for each minor version.
    for name in run(host, &["-n", "kube-system", "get", "configmaps", "-o=name"], None).await?.lines() {
        let name = name.trim_start_matches("configmap/");
        if name == "kubelet-config" || name.starts_with("kubelet-config-1.") {
            let change = |text: &str| {
                let text = options.kubelet(text)?.unwrap_or_else(|| text.to_owned());
                Ok(with_grace(&text, &version).unwrap_or(text))
            };
            edit(host, name, "kubelet", change).await?;
        }
    }
    run(host, &["apply", "-f", "-"], Some(&role())).await.map(drop)
}

/// Writes each member's range into its Node, before a controller manager could give it another.
async fn record_ranges(host: &Host, members: &[(HostName, u16)]) -> Result<(), StepError> {
    let (networks, is_external) =
        (network::on_host::networks(&host.dir)?, network::on_host::is_external(host)?);
    let format = r#"-o=jsonpath={range .items[*]}{.metadata.name}={.spec.podCIDR}{"\n"}{end}"#;
    let nodes = run(host, &["get", "nodes", format], None).await?;
    for (name, found) in nodes.lines().filter_map(|line| line.split_once('=')) {
        let slot = members.iter().find(|(member, _)| member.as_str() == name).map(|(_, slot)| *slot);
        let Some(range) = slot.and_then(|slot| networks.pods_of(slot)).map(|range| range.to_string()) else {
            continue;
        };
        if found.is_empty() {
            host.status.set(&format!("recording the pod range of {name}"));
            let patch = json!({"spec": {"podCIDR": range, "podCIDRs": [range]}}).to_string();
            run(host, &["patch", "node", name, "--type=merge", "-p", &patch], None).await?;
        } else if found != range && !is_external {
            return Err(StepError::new(
                format!("the Node {name} has the podCIDR {found}, but its pods are in {range}"),
                format!(
                    "Kubernetes cannot change that field: create the Node again with {range}; the step is tried again"
                ),
            ));
        }
    }
    Ok(())
}

/// Changes one entry of a ConfigMap of `kube-system`. It fails if somebody else changes the map meanwhile.
async fn edit(
    host: &Host,
    name: &str,
    key: &str,
    change: impl Fn(&str) -> Result<String, String>,
) -> Result<(), StepError> {
    let wrong = |why: String| {
        StepError::new(
            format!("cannot change {key} in the ConfigMap kube-system/{name}: {why}"),
            "correct it with kubectl; the step is tried again",
        )
    };
    let map = run(host, &["-n", "kube-system", "get", "configmap", name, "-o=json"], None).await?;
    let mut map: Value = serde_json::from_str(&map).map_err(|e| wrong(e.to_string()))?;
    let old = map["data"][key].as_str().ok_or_else(|| wrong("it is missing".to_owned()))?;
    let new = change(old).map_err(wrong)?;
    if new != old {
        map["data"][key] = new.into();
        run(host, &["replace", "-f", "-"], Some(&map)).await?;
    }
    Ok(())
}
