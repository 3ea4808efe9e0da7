//! Members of the cluster's etcd, with the bundle's etcdctl and this node's certificates. A member that never started has
//! no name, and is identified by its peer URL.

use std::net::IpAddr;
use std::time::Duration;

use serde::Deserialize;

use crate::host::Host;
use crate::host::cluster_dir::NETWORK_FILE;
use crate::host::files::rel_path;
use crate::host::programs::{Call, Output};
use crate::kubernetes::api::{has, kubectl};
use crate::network;
use crate::service::progress::StepError;

/// Directory of etcd's certificates.
const PKI: &str = "etc/kubernetes/pki/etcd";
/// This node's own member.
pub(crate) const OWN: &str = "https://127.0.0.1:2379";
const PEER_PORT: u16 = 2380;
const DATA: &str = "var/lib/etcd/member";
/// Time limit for a change of members: there may be an election meanwhile.
const CHANGE_LIMIT: Duration = Duration::from_secs(20);
/// The annotation of kubeadm at each etcd pod, with the client URLs.
const CLIENT_URLS: &str =
    r#"jsonpath={.items[*].metadata.annotations.kubeadm\.kubernetes\.io/etcd\.advertise-client-urls}"#;
const REMEDY: &str = "etcd needs a majority of its members: `qb cluster list` shows the control plane nodes; it is tried again";

#[derive(Debug, Deserialize)]
struct Members {
    #[serde(default)]
    members: Vec<Member>,
}

/// A member in etcd's list.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(crate) struct Member {
    #[serde(rename = "ID")]
    pub(crate) id: u64,
    /// Empty until it has started.
    #[serde(default)]
    pub(crate) name: String,
    #[serde(rename = "peerURLs", default)]
    pub(crate) peers: Vec<String>,
    /// Empty until it has started.
    #[serde(rename = "clientURLs", default)]
    pub(crate) clients: Vec<String>,
    /// Whether it still catches up, and has no vote yet.
    #[serde(rename = "isLearner", default)]
    pub(crate) is_learner: bool,
}

/// The peer URL of the member at an address.
pub(crate) fn peer_url(address: &str) -> String {
    match address.parse() {
        Ok(std::net::IpAddr::V6(v6)) => format!("https://[{v6}]:{PEER_PORT}"),
        _ => format!("https://{address}:{PEER_PORT}"),
    }
}

/// Flags of etcdctl for endpoints and certificates.
fn connection_flags(host: &Host, endpoints: &str) -> Vec<String> {
    let file = |name: &str| host.root.path().join(PKI).join(name).display().to_string();
    vec![
        format!("--endpoints={endpoints}"),
        format!("--cacert={}", file("ca.crt")),
        format!("--cert={}", file("healthcheck-client.crt")),
        format!("--key={}", file("healthcheck-client.key")),
    ]
}

pub(crate) fn etcdctl(host: &Host, endpoints: &str, args: &[&str]) -> Call {
    let mut all = connection_flags(host, endpoints);
    all.push("--command-timeout=10s".to_owned());
    all.extend(args.iter().map(|arg| (*arg).to_owned()));
    Call::tree("etcdctl", all).limit(CHANGE_LIMIT)
}

/// Removes the JSON log of etcd's client, which hides etcdctl's own message.
pub(crate) fn without_log(output: Output) -> Output {
    let lines = output.tail.lines().filter(|line| !line.starts_with('{') && !line.ends_with('}'));
    Output { tail: Vec::from_iter(lines).join("\n"), ..output }
}

/// Runs `etcdctl endpoint` for all members.
///
/// # Errors
/// It failed. The error names the members that are down, if there are any.
async fn ask_all(host: &Host, args: &[&str]) -> Result<Vec<u8>, StepError> {
    let output = host.programs.run(etcdctl(host, OWN, args)).await;
    let error = match output.and_then(|output| without_log(output).success("etcdctl endpoint", REMEDY)) {
        Ok(bytes) => return Ok(bytes),
        Err(error) => error,
    };
    let mut down = Vec::new();
    for member in members(host, OWN).await.unwrap_or_default() {
        if member.clients.is_empty() {
            continue;
        }
        let call = etcdctl(host, &member.clients.join(","), &["endpoint", "status"]);
        if !host.programs.run(call).await.is_ok_and(|output| output.is_ok()) {
            down.push(member.name);
        }
    }
    Err(members_down(&down).unwrap_or(error))
}

/// The error for members that do not answer; none if there are none.
fn members_down(names: &[String]) -> Option<StepError> {
    let remedy = format!("`qb node show {}` names the remedy; it is tried again", names.first()?);
    Some(StepError::new(format!("etcd is down on {}", names.join(", ")), remedy))
}

pub(crate) async fn members(host: &Host, endpoints: &str) -> Result<Vec<Member>, StepError> {
    let call = etcdctl(host, endpoints, &["member", "list", "--write-out=json"]);
    let bytes = without_log(host.programs.run(call).await?).success("etcdctl member list", REMEDY)?;
    let members = serde_json::from_slice::<Members>(&bytes);
    Ok(members.map_err(|_| StepError::new("etcdctl member list printed invalid output", REMEDY))?.members)
}

/// Whether a member is that of a node. Names decide where both are known: while machines change their addresses, a node's peer URL
/// can still be another member's.
fn is_member_of(member: &Member, name: Option<&str>, address: &str) -> bool {
    match name.filter(|_| !member.name.is_empty()) {
        Some(name) => member.name == name,
        None => member.peers.contains(&peer_url(address)),
    }
}

/// Removes the member of a node, if there is one. Returns whether there was.
async fn remove(host: &Host, endpoints: &str, name: Option<&str>, address: &str) -> Result<bool, StepError> {
    let url = peer_url(address);
    let found = members(host, endpoints).await?.into_iter().find(|m| is_member_of(m, name, address));
    let Some(member) = found else { return Ok(false) };
    let id = format!("{:x}", member.id);
    let call = etcdctl(host, endpoints, &["member", "remove", &id]);
    without_log(host.programs.run(call).await?)
        .success(&format!("etcdctl member remove {id} ({url})"), REMEDY)?;
    Ok(true)
}

/// Whether a node has a member, according to this node's member.
pub(crate) async fn has_member(host: &Host, name: &str, address: &str) -> Result<bool, StepError> {
    Ok(members(host, OWN).await?.iter().any(|m| is_member_of(m, Some(name), address)))
}

/// Whether this node's own member runs, and votes.
pub(super) async fn own_member_votes(host: &Host) -> Result<bool, StepError> {
    let Some(own) = network::on_host::own_address(host)? else { return Ok(false) };
    // A member that does not run printed invalid output, nor does a learner.
    let all = members(host, OWN).await.unwrap_or_default();
    Ok(all.iter().any(|member| member.peers.contains(&peer_url(&own)) && !member.is_learner))
}

/// Addresses of all members except this node's.
///
/// # Errors
/// A member has not started, or does not answer.
pub(crate) async fn other_members(host: &Host) -> Result<Vec<IpAddr>, StepError> {
    let own = network::on_host::own_address(host)?.ok_or_else(|| StepError::damaged(NETWORK_FILE))?;
    let others = addresses_of_others(members(host, OWN).await?, &own)?;
    ask_all(host, &["endpoint", "health", "--cluster"]).await?;
    Ok(others)
}

/// Saves a snapshot of the member at `endpoint` to a file.
pub(crate) async fn save(host: &Host, endpoint: &str, file: &str, limit: Duration) -> Result<(), StepError> {
    // Without a command timeout: it would apply to the whole snapshot.
    let mut all = connection_flags(host, endpoint);
    all.extend(["snapshot", "save", file].map(str::to_owned));
    let call = Call::tree("etcdctl", all).limit(limit);
    without_log(host.programs.run(call).await?).success("etcdctl snapshot save", REMEDY).map(drop)
}

/// Whether this node's own member answers.
pub(crate) async fn is_healthy(host: &Host) -> bool {
    let output = host.programs.run(etcdctl(host, OWN, &["endpoint", "health"])).await;
    output.is_ok_and(|output| output.is_ok())
}

fn addresses_of_others(members: Vec<Member>, own: &str) -> Result<Vec<IpAddr>, StepError> {
    let own = peer_url(own);
    let mut all = Vec::new();
    for member in members.into_iter().filter(|m| !m.peers.contains(&own)) {
        let url = member.peers.first().cloned().unwrap_or_default();
        if member.name.is_empty() {
            return Err(StepError::new(format!("the etcd member {url} has not started yet"), REMEDY));
        }
        let host = url.strip_prefix("https://").and_then(|rest| rest.rsplit_once(':')).map(|(host, _)| host);
        let address = host.and_then(|host| host.trim_matches(['[', ']']).parse().ok());
        all.push(address.ok_or_else(|| {
            StepError::new(format!("the etcd member {} has the address {url:?}", member.name), REMEDY)
        })?);
    }
    Ok(all)
}

/// Removes the member of another node.
pub(crate) async fn remove_member(host: &Host, name: &str, address: &str) -> Result<(), StepError> {
    remove(host, OWN, Some(name), address).await.map(drop)
}

/// The client URLs of all members separated by commas between them, as the API has them: for a node without a member.
pub(super) async fn client_urls(host: &Host) -> Result<String, StepError> {
    let call =
        kubectl(host, ["get", "pods", "-n", "kube-system", "-l", "component=etcd", "-o", CLIENT_URLS])?;
    let urls = host
        .programs
        .run(call)
        .await?
        .success("kubectl get pods", "it is tried again while a control plane node answers")?;
    Ok(String::from_utf8_lossy(&urls).split_whitespace().collect::<Vec<_>>().join(","))
}

/// The name and peer URL of each member, according to those at `endpoints`. A member that never started has its ID as
/// its name.
pub(super) async fn names_and_peer_urls(
    host: &Host,
    endpoints: &str,
) -> Result<Vec<(String, String)>, StepError> {
    let pair = |member: Member| {
        let name = if member.name.is_empty() { format!("{:x}", member.id) } else { member.name };
        Some((name, member.peers.into_iter().next()?))
    };
    Ok(members(host, endpoints).await?.into_iter().filter_map(pair).collect())
}

/// Removes the member that an interrupted join of this node added and that never started, and its data.
pub(crate) async fn remove_unstarted_own(host: &Host) -> Result<(), StepError> {
    let certificates = has(host, &format!("{PKI}/healthcheck-client.crt"))?;
    if !certificates || !has(host, super::api::ADMIN)? {
        // The join was interrupted earlier.
        return Ok(());
    }
    let Some(own) = network::on_host::own_address(host)? else { return Ok(()) };
    let urls = client_urls(host).await?;
    if urls.is_empty() {
        return Ok(());
    }
    let pod = super::pod_identity::static_pod_name(host.root.path(), "etcd");
    if remove(host, &urls, pod.as_deref().and_then(|pod| pod.strip_prefix("etcd-")), &own).await? {
        host.status.set("removed an etcd member that an interrupted join had added");
        let data = rel_path(DATA)?;
        host.root.remove_tree(&data).map_err(|e| StepError::disk(format!("/{DATA}"), &e))?;
    }
    Ok(())
}

/// The version that each member runs.
///
/// # Errors
/// One does not answer.
pub(super) async fn versions(host: &Host) -> Result<Vec<String>, StepError> {
    let bytes = ask_all(host, &["endpoint", "status", "--cluster", "--write-out=json"]).await?;
    versions_in(&bytes)
}

/// The versions of those members at `endpoints` that answer.
///
/// # Errors
/// None answers.
pub(super) async fn answering_versions(host: &Host, endpoints: &str) -> Result<Vec<String>, StepError> {
    // etcdctl asks one member after the other, lists those that answer, and fails if any did not.
    let call = etcdctl(host, endpoints, &["endpoint", "status", "--write-out=json"]).limit(CHANGE_LIMIT * 3);
    let output = without_log(host.programs.run(call).await?);
    match versions_in(&output.stdout) {
        Ok(versions) if !versions.is_empty() => Ok(versions),
        _ => {
            Err(StepError::new(format!("no member of etcd answers at {endpoints}: {}", output.tail), REMEDY))
        }
    }
}

/// The versions in the output of `etcdctl endpoint status`.
fn versions_in(bytes: &[u8]) -> Result<Vec<String>, StepError> {
    let all: Vec<serde_json::Value> = serde_json::from_slice(bytes)
        .map_err(|_| StepError::new("etcdctl endpoint status printed invalid output", REMEDY))?;
    Ok(all
        .iter()
        .map(|member| member["Status"]["version"].as_str().unwrap_or("unknown").to_owned())
        .collect())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_member_that_never_started_is_known_by_its_url() {
        let text = r#"{"header":{"cluster_id":1},"members":[{"ID":10501334649042878790,"name":"h1","peerURLs":["https://10.77.0.1:2380"],"clientURLs":["https://10.77.0.1:2379"]},{"ID":7,"name":"","peerURLs":["https://10.77.0.2:2380"]}]}"#;
        let members: Members = serde_json::from_str(text).unwrap();
        let found = members.members.iter().find(|m| m.peers.contains(&peer_url("10.77.0.2"))).unwrap();
        assert_eq!(found.id, 7);
        let started = Member { name: "h2".to_owned(), ..found.clone() };
        assert!(
            is_member_of(&started, Some("h2"), "10.77.0.9")
                && !is_member_of(&started, Some("h1"), "10.77.0.2")
        );
        assert!(is_member_of(&Member { name: String::new(), ..started }, Some("h2"), "10.77.0.2"));
        assert_eq!(peer_url("fd00::1"), "https://[fd00::1]:2380");
    }

    #[test]
    fn the_others_are_known_by_their_urls_and_must_have_started() {
        let member = |name: &str, url: &str| Member {
            id: 1,
            name: name.into(),
            peers: vec![url.into()],
            clients: Vec::new(),
            is_learner: false,
        };
        let own = member("h1", "https://10.77.0.1:2380");
        let of = |members: &[Member]| addresses_of_others(members.to_vec(), "10.77.0.1");
        assert_eq!(of(std::slice::from_ref(&own)), Ok(Vec::new()));
        let others =
            [own.clone(), member("h2", "https://10.77.0.2:2380"), member("h3", "https://[fd00::3]:2380")];
        assert_eq!(of(&others), Ok(vec!["10.77.0.2".parse().unwrap(), "fd00::3".parse().unwrap()]));
        let joining = of(&[own.clone(), member("", "https://10.77.0.2:2380")]).unwrap_err();
        assert!(joining.text.contains("10.77.0.2:2380 has not started"), "{joining:?}");
        assert!(of(&[own, member("h2", "unix:///x")]).is_err());
    }

    #[test]
    fn errors_name_members_and_have_no_json() {
        let tail = "cut\"}\n{\"level\":\"warn\"}\nError: unhealthy cluster".to_owned();
        let output = Output { status: Some(1), stdout: Vec::new(), tail };
        assert_eq!(without_log(output).tail, "Error: unhealthy cluster");
        assert_eq!(members_down(&["h3".to_owned()]).unwrap().text, "etcd is down on h3");
        assert_eq!(members_down(&[]), None);
    }
}
