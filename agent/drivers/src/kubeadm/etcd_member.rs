//! A joining control plane node's etcd member, when it must run etcd 3.5 although kubeadm would start 3.6; and a member
//! that joins again in place of a damaged one.
//!
//! kubeadm writes the flags of the version that it names, and 3.5 refuses two of them. A patch cannot remove single
//! flags, so it replaces image and command together.

use serde::Deserialize;
use serde_json::json;

use super::files::ETCD_TIMING;
use crate::yaml::{self, Dialect};

/// What is read of kubeadm's `JoinConfiguration`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Join {
    node_registration: Registration,
    control_plane: ControlPlane,
}

/// What that has in common with `InitConfiguration`. The documents that follow them have none of it.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct InitOrJoin {
    node_registration: Option<Registration>,
}

#[derive(Deserialize)]
struct Registration {
    name: String,
}

#[derive(Deserialize)]
struct ControlPlane {
    #[serde(rename = "localAPIEndpoint")]
    endpoint: Endpoint,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Endpoint {
    advertise_address: String,
}

/// kubeadm's patch (strategic merge, JSON) that runs the member of the node in the join configuration `config` from
/// `image`, an etcd 3.5. `members` are the names and peer URLs of etcd's present members; the joiner may be among them.
///
/// # Errors
/// `config` is not the join configuration of a control plane node.
pub fn patch_for_3_5(config: &str, image: &str, members: &[(String, String)]) -> Result<String, String> {
    let all = yaml::documents::<Join>(config, Dialect::Kubernetes).map_err(|e| yaml::located(&e))?;
    let join = all.into_iter().next().ok_or("it is empty")?;
    let (name, address) = (join.node_registration.name, join.control_plane.endpoint.advertise_address);
    let (client, peer) = (format!("https://{address}:2379"), format!("https://{address}:2380"));
    let others = members.iter().filter(|(_, url)| *url != peer).map(|(name, url)| format!("{name}={url}"));
    let cluster = Vec::from_iter(others.chain([format!("{name}={peer}")])).join(",");
    let listen = format!("https://127.0.0.1:2379,{client}");
    let flags = [
        ("advertise-client-urls", client.as_str()),
        ("cert-file", "/etc/kubernetes/pki/etcd/server.crt"),
        ("client-cert-auth", "true"),
        ("data-dir", "/var/lib/etcd"),
        ("experimental-initial-corrupt-check", "true"),
        ("experimental-watch-progress-notify-interval", "5s"),
        ("initial-advertise-peer-urls", &peer),
        ("initial-cluster", &cluster),
        ("initial-cluster-state", "existing"),
        ("key-file", "/etc/kubernetes/pki/etcd/server.key"),
        ("listen-client-urls", &listen),
        ("listen-metrics-urls", "http://127.0.0.1:2381"),
        ("listen-peer-urls", &peer),
        ("name", &name),
        ("peer-cert-file", "/etc/kubernetes/pki/etcd/peer.crt"),
        ("peer-client-cert-auth", "true"),
        ("peer-key-file", "/etc/kubernetes/pki/etcd/peer.key"),
        ("peer-trusted-ca-file", "/etc/kubernetes/pki/etcd/ca.crt"),
        ("snapshot-count", "10000"),
        ("trusted-ca-file", "/etc/kubernetes/pki/etcd/ca.crt"),
    ];
    let flags = flags.into_iter().chain(ETCD_TIMING).map(|(flag, value)| format!("--{flag}={value}"));
    let command = Vec::from_iter(std::iter::once("etcd".to_owned()).chain(flags));
    Ok(json!({"spec": {"containers": [{"name": "etcd", "image": image, "command": command}]}}).to_string())
}

/// The name of the member that etcd's manifest starts; none if it is not kubeadm's.
pub fn member_name(manifest: &str) -> Option<String> {
    let pod = yaml::single(manifest).ok()?;
    let words = pod["spec"]["containers"][0]["command"].as_array()?;
    words.iter().rev().find_map(|word| word.as_str()?.strip_prefix("--name=")).map(str::to_owned)
}

/// Changes etcd's manifest so that a member without data joins `others`, given by name and peer URL. etcd ignores these
/// flags once it has data. It also ignores the `token` of a member that joins: a new one only makes this a new pod, which
/// the kubelet starts without the back-off of the old one.
///
/// # Errors
/// The manifest is not kubeadm's, or has its data in another directory than `/var/lib/etcd`.
pub fn rejoining(
    manifest: &str,
    peer_url: &str,
    others: &[(String, String)],
    token: &str,
) -> Result<String, String> {
    let mut pod = yaml::single(manifest)?;
    let mut volumes = pod["spec"]["volumes"].as_array().into_iter().flatten();
    let is_mounted = volumes.any(|volume| volume["hostPath"]["path"] == "/var/lib/etcd");
    let command = pod.pointer_mut("/spec/containers/0/command").ok_or("it has no command")?;
    let mut words: Vec<String> = serde_json::from_value(command.take()).map_err(|e| e.to_string())?;
    let value = |flag: &str| words.iter().rev().find_map(|word| word.strip_prefix(flag));
    if !is_mounted || value("--data-dir=") != Some("/var/lib/etcd") || value("--wal-dir=").is_some() {
        return Err("it keeps data outside /var/lib/etcd".to_owned());
    }
    if value("--initial-advertise-peer-urls=") != Some(peer_url) {
        return Err(format!("it does not advertise {peer_url}"));
    }
    let own = format!("{}={peer_url}", value("--name=").ok_or("it has no flag --name")?);
    let all = Vec::from_iter(others.iter().map(|(name, url)| format!("{name}={url}")).chain([own]));
    words.retain(|word| !word.starts_with("--initial-cluster"));
    words.extend([
        format!("--initial-cluster={}", all.join(",")),
        "--initial-cluster-state=existing".to_owned(),
        format!("--initial-cluster-token={token}"),
    ]);
    *command = json!(words);
    yaml::to_text(&pod)
}

/// The name of the node in `config`, the configuration of `kubeadm init` or `join`; none if its first document names none.
pub fn node_name(config: &str) -> Option<String> {
    let all = yaml::documents::<InitOrJoin>(config, Dialect::Kubernetes).ok()?;
    Some(all.into_iter().next()?.node_registration?.name)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::Value;

    use super::*;

    const CONFIG: &str = "---\nkind: JoinConfiguration\nnodeRegistration:\n  name: 'on'\n\
        controlPlane:\n  localAPIEndpoint:\n    advertiseAddress: 10.0.0.3\n    bindPort: 6443\n";

    #[test]
    fn the_joiner_is_named_once_whether_an_earlier_try_added_it_or_not() {
        let member = |name: &str, host: u8| (name.to_owned(), format!("https://10.0.0.{host}:2380"));
        for members in [vec![member("a", 1)], vec![member("", 3), member("a", 1)]] {
            let patch: Value =
                serde_json::from_str(&patch_for_3_5(CONFIG, "r/etcd:v3.5.33", &members).unwrap()).unwrap();
            let container = &patch["spec"]["containers"][0];
            assert_eq!(container["image"], "r/etcd:v3.5.33");
            let cluster = json!("--initial-cluster=a=https://10.0.0.1:2380,on=https://10.0.0.3:2380");
            assert!(container["command"].as_array().unwrap().contains(&cluster), "{patch}");
        }
        assert!(patch_for_3_5("nodeRegistration: {name: worker}", "r/etcd:v3.5.33", &[]).is_err());
    }

    #[test]
    fn the_first_document_names_the_node() {
        assert_eq!(node_name(CONFIG).as_deref(), Some("on"));
        assert_eq!(node_name("---\nnodeRegistration: {name: a}\n---\nkind: B\n").as_deref(), Some("a"));
        assert_eq!(node_name("kind: B"), None);
    }
}
