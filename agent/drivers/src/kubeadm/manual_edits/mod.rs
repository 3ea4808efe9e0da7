//! Keeps manual edits of static pod manifests and of the kubelet's configuration through `kubeadm upgrade`, which writes
//! these files anew.
//!
//! It is a three-way merge. What differs between the file as the old kubeadm writes it (`base`) and as it is on the node
//! (`live`) is applied to the file as the new kubeadm writes it (`new`). So flags that kubeadm itself drops are dropped.

mod merge;
#[cfg(test)]
mod tests;

use qb_model::ids::Version;
use serde_json::{Value, json};

use super::files::CONTROLLERS_BURST;
use super::{CONTAINERD_SOCKET, probes};
use crate::options::Published;
use merge::{Merge, json_patch};

const CONTAINER: &str = "/spec/containers/0";
const COMMAND: &str = "/spec/containers/0/command";
const STARTUP_PROBE: &str = "/spec/containers/0/startupProbe";
/// Where kubeadm records the address and port of a node's API server.
pub(crate) const ENDPOINT: &str = "kubeadm.kubernetes.io/kube-apiserver.advertise-address.endpoint";
/// What kubeadm makes of the 30 minutes that the configuration of `init` and `join` allows for a start.
const STARTUP_FAILURES: u32 = 180;
/// Beginnings of kubeadm's own flags that `base` may lack: those of a member that joined, or that stayed at etcd 3.5.
const ETCD_FLAGS: [&str; 5] = [
    "--initial-cluster=",
    "--initial-cluster-state=",
    "--initial-cluster-token=",
    "--experimental-initial-corrupt-check=true",
    "--experimental-watch-progress-notify-interval=5s",
];

/// The three versions of a manifest, in YAML.
#[derive(Debug, Clone, Copy)]
pub struct Manifests<'a> {
    /// As the old kubeadm writes it.
    pub base: &'a str,
    /// As it is on the node.
    pub live: &'a str,
    /// As the new kubeadm writes it.
    pub new: &'a str,
}

/// What an upgrade keeps of one manifest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ManualEdits {
    /// The JSON patch for kubeadm, with manual edits and options; none if there are neither.
    pub patch: Option<String>,
    /// The names of the edited flags and fields. Their values may be secret.
    pub names: Vec<String>,
    /// The arguments that were added or changed by hand.
    pub arguments: Vec<String>,
    /// The new image, whose program must know these arguments.
    pub image: String,
}

fn parse(text: &str) -> Result<Value, String> {
    let value = crate::yaml::single(text)?;
    if value.is_object() { Ok(value) } else { Err("it is not a YAML mapping".to_owned()) }
}

/// The name of the pod in `kube-system` that a file defines; none if it defines no such pod.
pub fn system_pod_name(text: &str) -> Option<String> {
    let pod = parse(text)
        .ok()
        .filter(|pod| pod["kind"] == "Pod" && pod["metadata"]["namespace"] == "kube-system")?;
    pod["metadata"]["name"].as_str().map(str::to_owned)
}

/// The configurations with which the old and the new kubeadm write `base` and `new` for the node `name`. `cluster` is the
/// `ClusterConfiguration` from the cluster's store, and `api_server` the node's manifest.
///
/// The old kubeadm gets only the networks from `cluster`: the first upgraded node may have stored a format that it cannot read.
///
/// # Errors
/// A document lacks what kubeadm writes there, or the old version is not supported.
pub fn configurations(
    cluster: &str,
    api_server: &str,
    name: &str,
    (old, new): (&Version, &Version),
) -> Result<[String; 2], String> {
    let mut cluster =
        parse(cluster).map_err(|why| format!("the ConfigMap kubeadm-config cannot be read: {why}"))?;
    let pod = parse(api_server)?;
    let endpoint = pod["metadata"]["annotations"][ENDPOINT].as_str().and_then(|text| text.rsplit_once(':'));
    let (address, _) = endpoint.ok_or_else(|| format!("the annotation {ENDPOINT} is missing"))?;
    let base = json!({
        "apiVersion": super::release(old).map_err(|e| e.to_string())?.api(), "kind": "ClusterConfiguration",
        "kubernetesVersion": format!("v{old}"), "networking": cluster["networking"],
    });
    cluster["kubernetesVersion"] = json!(format!("v{new}"));
    Ok([base, cluster].map(|cluster| {
        let node = json!({
            "apiVersion": cluster["apiVersion"], "kind": "InitConfiguration",
            "localAPIEndpoint": {"advertiseAddress": address},
            "nodeRegistration": {"name": name, "criSocket": format!("unix://{CONTAINERD_SOCKET}")},
        });
        format!("{node}\n---\n{cluster}\n")
    }))
}

/// Merges the manifest of `component`. The cluster's `options` override manual edits.
///
/// # Errors
/// One of the three is not a manifest of kubeadm.
pub fn manifest(component: &str, texts: Manifests<'_>, options: &Published) -> Result<ManualEdits, String> {
    let is_etcd = component == "etcd";
    let with_options = |text: &str| {
        let changed = if is_etcd { None } else { options.manifest(component, text)? };
        parse(changed.as_deref().unwrap_or(text))
    };
    let (mut base, mut live, mut new) =
        (with_options(texts.base)?, with_options(texts.live)?, with_options(texts.new)?);
    keep_own_probe(&live, &mut new);
    if component == "kube-controller-manager" {
        keep_own_burst(&mut base, &mut live, &mut new);
    }
    reset_kubeadm_fields(&mut live, &base, is_etcd);
    // Not every upgrade writes etcd's manifest, so it may lack what `base` has without anybody's doing.
    let mut merge = Merge::new(!is_etcd);
    merge.value("", &base, &live, &mut new);
    // Options come last in their lists. In another order, the node would restart the pod to apply them again.
    let merged = with_options(&new.to_string())?;
    let patch = json_patch("", &parse(texts.new)?, &merged);
    Ok(ManualEdits {
        patch: (!patch.is_empty()).then(|| Value::from(patch).to_string()),
        names: merge.names,
        arguments: merge.arguments,
        image: merged["spec"]["containers"][0]["image"].as_str().unwrap_or_default().to_owned(),
    })
}

/// Lines for the plan of an upgrade of the node `host`: what becomes of the edits in its manifest `live`. `written` is that
/// manifest as the node's present kubeadm writes it. Flags are named without their values, which may be secret.
///
/// # Errors
/// One of the two is not a manifest of kubeadm.
pub fn preview(
    host: &str,
    component: &str,
    (written, live): (&str, &str),
    options: &Published,
) -> Result<Vec<String>, String> {
    let kept = manifest(component, Manifests { base: written, live, new: written }, options)?;
    let (written, live) = (parse(written)?, parse(live)?);
    let mut lines = Vec::new();
    let mut add =
        |sign: char, text: String| lines.push(format!("{sign} node {host}  {component}.yaml: {text}"));
    let is_set = |name: &str| kept.arguments.iter().any(|word| word.split('=').next() == Some(name));
    let (flags, others): (Vec<&str>, Vec<&str>) =
        kept.names.iter().map(String::as_str).partition(|name| is_set(name));
    if !flags.is_empty() {
        let flags = flags.join(", ");
        add(
            '!',
            format!(
                "these flags are kept, and the upgrade halts here if the new version refuses one: {flags}"
            ),
        );
    }
    if !others.is_empty() {
        add('~', format!("these edits are kept: {}", others.join(", ")));
    }
    let image = live["spec"]["containers"][0]["image"].as_str().unwrap_or_default();
    // qb itself keeps etcd at an older version than kubeadm names.
    let is_same =
        if component == "etcd" { repository(image) == repository(&kept.image) } else { image == kept.image };
    if !is_same {
        add('!', format!("the image {image} is replaced by kubeadm's"));
    }
    let present = volume_names(&live);
    let mut missing = volume_names(&written);
    missing.retain(|name| !present.contains(name));
    if !missing.is_empty() {
        add('!', format!("these volumes of kubeadm are missing, and are added: {}", missing.join(", ")));
    }
    Ok(lines)
}

/// The name of an image without its tag.
fn repository(image: &str) -> &str {
    image.rsplit_once(':').map_or(image, |(name, _)| name)
}

fn volume_names(pod: &Value) -> Vec<&str> {
    pod["spec"]["volumes"].as_array().into_iter().flatten().filter_map(|one| one["name"].as_str()).collect()
}

/// Gives `new` qb's startup probe if `live` has it. The merge names no field in which those two agree.
fn keep_own_probe(live: &Value, new: &mut Value) {
    if live.pointer(STARTUP_PROBE).is_some_and(probes::is_own)
        && let Some(probe) = new.pointer_mut(STARTUP_PROBE).and_then(Value::as_object_mut)
    {
        probe.extend(probes::STARTUP.map(|(field, value)| (field.to_owned(), Value::from(value))));
    }
}

/// Takes qb's own value of the controller manager's burst out of the merge, so that neither it nor its absence is an edit.
/// After a restore, kubeadm's configuration can be from another release of qb than the manifest. `new` gets that value if
/// `live` has it and the configuration names none.
fn keep_own_burst(base: &mut Value, live: &mut Value, new: &mut Value) {
    let flag = format!("--{}=", CONTROLLERS_BURST.0);
    let own = Value::from(format!("{flag}{}", CONTROLLERS_BURST.1));
    let (Some(base), Some(live), Some(new)) = (command(base), command(live), command(new)) else { return };
    if live.contains(&own) && !new.iter().filter_map(Value::as_str).any(|word| word.starts_with(&flag)) {
        new.push(own.clone());
    }
    base.retain(|word| *word != own);
    live.retain(|word| *word != own);
}

fn command(pod: &mut Value) -> Option<&mut Vec<Value>> {
    pod.pointer_mut(COMMAND)?.as_array_mut()
}

/// Undoes the differences from `base` that kubeadm or qb made.
fn reset_kubeadm_fields(live: &mut Value, base: &Value, is_etcd: bool) {
    let (Some(live), Some(base)) = (live.pointer_mut(CONTAINER), base.pointer(CONTAINER)) else { return };
    let mut fields = vec!["/image"];
    if live["startupProbe"]["failureThreshold"] == STARTUP_FAILURES {
        fields.push("/startupProbe/failureThreshold");
    }
    if is_etcd {
        fields.extend(["/livenessProbe/httpGet", "/readinessProbe/httpGet", "/startupProbe/httpGet"]);
        if let Some(command) = live.get_mut("command").and_then(Value::as_array_mut) {
            command.retain(|flag| {
                !flag.as_str().is_some_and(|flag| ETCD_FLAGS.iter().any(|own| flag.starts_with(own)))
            });
        }
    }
    for field in fields {
        if let (Some(live), Some(base)) = (live.pointer_mut(field), base.pointer(field)) {
            live.clone_from(base);
        }
    }
}

/// The kubelet's configuration `new` with the edits of `live`, and their names; none if there are none. Without a `base`,
/// which releases before 0.3.0 did not record, every field that has a value in `live` keeps it.
///
/// # Errors
/// One of them is not a YAML mapping.
pub fn kubelet(base: Option<&str>, live: &str, new: &str) -> Result<Option<(String, Vec<String>)>, String> {
    let (live, mut new) = (parse(live)?, parse(new)?);
    let base = base.map_or_else(|| Ok(unset_fields(&live)), parse)?;
    let mut merge = Merge::new(true);
    merge.value("", &base, &live, &mut new);
    if merge.names.is_empty() {
        return Ok(None);
    }
    Ok(Some((crate::yaml::to_text(&new)?, merge.names)))
}

/// The fields that kubeadm writes although nobody has set them.
fn unset_fields(value: &Value) -> Value {
    match value {
        Value::Object(fields) => {
            fields.iter().map(|(key, value)| (key.clone(), unset_fields(value))).collect()
        }
        Value::String(text) if text.is_empty() || text == "0s" => value.clone(),
        _ => Value::Null,
    }
}
