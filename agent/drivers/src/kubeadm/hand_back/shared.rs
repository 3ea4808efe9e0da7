//! What handing back changes in the cluster itself.
//!
//! qb applies options to each node's files, and gives out pod ranges by slot. kubeadm writes those files anew from its
//! ConfigMaps at every upgrade and join, so the options must be there: without them, encrypted Secrets would become
//! unreadable.

use serde_json::{Value, json};

use crate::groups::Settings;
use crate::groups::files::parse;
use crate::options::Published;
use crate::options::render::COMPONENTS;
use crate::yaml;

/// The name of the role by which `network.sh` lists Nodes. Its binding is written last, and shows that all is done.
pub const ROLE: &str = "kubernetes-network";
/// The flag of the controller manager that gives out pod ranges. kubeadm sets it, unless it is overridden.
pub const ALLOCATE: &str = "allocate-node-cidrs";
/// The members of a `ClusterConfiguration` for [`COMPONENTS`].
const SECTIONS: [&str; 3] = ["apiServer", "controllerManager", "scheduler"];
const EMPTY_POD: &str = "spec: {containers: [{command: [], volumeMounts: []}], volumes: []}";

/// [`ROLE`] and its binding to all kubelets.
pub fn role() -> Value {
    let (group, metadata) = ("rbac.authorization.k8s.io", json!({"name": ROLE}));
    json!({"apiVersion": "v1", "kind": "List", "items": [
        {
            "apiVersion": format!("{group}/v1"), "kind": "ClusterRole", "metadata": metadata,
            "rules": [{"apiGroups": [""], "resources": ["nodes"], "verbs": ["list"]}],
        },
        {
            "apiVersion": format!("{group}/v1"), "kind": "ClusterRoleBinding", "metadata": metadata,
            "roleRef": {"apiGroup": group, "kind": "ClusterRole", "name": ROLE},
            "subjects": [{"apiGroup": group, "kind": "Group", "name": "system:nodes"}],
        },
    ]})
}

/// kubeadm's `ClusterConfiguration` with the flags and volumes of the options, and without qb's override of [`ALLOCATE`].
///
/// # Errors
/// The text is not such a configuration.
pub fn cluster_configuration(text: &str, options: &Published) -> Result<String, String> {
    let mut config = yaml::single(text)?;
    let version = config["apiVersion"].as_str().ok_or("it has no apiVersion")?;
    let is_map = version.ends_with("v1beta2") || version.ends_with("v1beta3");
    for (component, name) in COMPONENTS.into_iter().zip(SECTIONS) {
        let pod = options.manifest(component, EMPTY_POD)?;
        let pod = yaml::single(pod.as_deref().unwrap_or(EMPTY_POD))?;
        let section = &mut config[name];
        if !section.is_object() {
            *section = json!({});
        }
        let command = list(&pod["spec"]["containers"][0]["command"]);
        let flags = Vec::from_iter(
            command.iter().filter_map(|one| one.as_str()?.strip_prefix("--")?.split_once('=')),
        );
        let mut arguments: Vec<(Value, Value)> = match &section["extraArgs"] {
            Value::Object(all) => all.iter().map(|(name, value)| (json!(name), value.clone())).collect(),
            other => list(other).iter().map(|one| (one["name"].clone(), one["value"].clone())).collect(),
        };
        arguments.retain(|(name, _)| name != ALLOCATE && flags.iter().all(|(flag, _)| name != flag));
        arguments.extend(flags.iter().map(|(flag, value)| (json!(flag), json!(value))));
        section["extraArgs"] = if is_map {
            arguments
                .into_iter()
                .filter_map(|(name, value)| Some((name.as_str()?.to_owned(), value)))
                .collect()
        } else {
            arguments.into_iter().map(|(name, value)| json!({"name": name, "value": value})).collect()
        };
        for volume in list(&pod["spec"]["volumes"]) {
            let (name, source) = (&volume["name"], &volume["hostPath"]);
            let mut all = list(&section["extraVolumes"]).to_vec();
            all.retain(|one| one["name"] != *name);
            let path = &source["path"];
            all.push(json!({"name": name, "hostPath": path, "mountPath": path, "pathType": source["type"]}));
            section["extraVolumes"] = all.into();
        }
    }
    // kubeadm would read a cluster named `no` as a truth value.
    super::super::files::yaml(&config)
}

/// The patch by which `kubeadm upgrade` keeps what groups have set in a kubelet's configuration `config`; none if they
/// have set nothing there.
///
/// # Errors
/// The configuration is not a YAML mapping.
pub fn kubelet_patch(config: &str, settings: &Settings) -> Result<Option<String>, String> {
    let fields =
        Vec::from_iter(settings.keys().filter_map(|name| name.strip_prefix("kubelet.")?.split('.').next()));
    let mut config = parse(config)?;
    config.retain(|field, _| fields.contains(&field.as_str()));
    Ok((!config.is_empty()).then(|| format!("{:#}\n", Value::Object(config))))
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map(Vec::as_slice).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn changed(text: &str) -> Value {
        let options =
            [("audit-log", "on"), ("profiling", "off")].map(|(name, value)| (name.into(), value.into()));
        let options =
            Published { read_keys: 2, write_key: 2, ..Published::default().next(&options.into(), true) };
        let once = cluster_configuration(text, &options).unwrap();
        assert_eq!(cluster_configuration(&once, &options).unwrap(), once);
        yaml::single(&once).unwrap()
    }

    #[test]
    fn options_join_the_arguments_of_others() {
        let old = changed(
            "{apiVersion: kubeadm.k8s.io/v1beta3, apiServer: {certSANs: [a], extraArgs: {v: '2', profiling: 'true'}},
              controllerManager: {extraArgs: {allocate-node-cidrs: 'false'}}}",
        );
        let server = &old["apiServer"];
        assert_eq!(
            server["extraArgs"]["encryption-provider-config"],
            "/etc/kubernetes/pki/qb/encryption-2-2.json"
        );
        assert_eq!((&server["extraArgs"]["v"], &server["certSANs"]), (&json!("2"), &json!(["a"])));
        assert_eq!(server["extraArgs"]["profiling"], "false");
        assert_eq!(server["extraVolumes"][0]["mountPath"], "/var/log/kubernetes");
        assert_eq!(old["controllerManager"]["extraArgs"], json!({"profiling": "false"}));
        let new = changed(
            "{apiVersion: kubeadm.k8s.io/v1beta4,
              controllerManager: {extraArgs: [{name: allocate-node-cidrs, value: 'false'}, {name: v, value: '2'}]}}",
        );
        let both = json!([{"name": "v", "value": "2"}, {"name": "profiling", "value": "false"}]);
        assert_eq!(new["controllerManager"]["extraArgs"], both);
    }

    #[test]
    fn the_patch_has_whole_fields_of_groups() {
        let config = "{maxPods: 50, port: 1, evictionHard: {memory.available: 1Gi, nodefs.available: 2Gi}}";
        let patch = |names: &[&str]| {
            let settings = names.iter().map(|name| ((*name).to_owned(), String::new())).collect();
            kubelet_patch(config, &settings).unwrap().map(|text| text.parse::<Value>().unwrap())
        };
        assert_eq!(patch(&["runtime"]), None);
        let evictions = json!({"memory.available": "1Gi", "nodefs.available": "2Gi"});
        assert_eq!(
            patch(&["kubelet.maxPods", "kubelet.evictionHard.memory.available"]),
            Some(json!({"maxPods": 50, "evictionHard": evictions}))
        );
    }

    #[test]
    fn other_documents_are_refused() {
        for text in ["", "[]", "a: b", "{"] {
            assert!(cluster_configuration(text, &Published::default()).is_err(), "{text}");
        }
    }
}
