//! Decides whether machines can be adopted. The plan of an order and each node's first step use the same rules.

use qb_model::action::NodeRole;
use qb_model::ids::{HostName, Name, Version};

use super::found::{Cluster, ControlPlane, Machine};
use crate::host_step::Expected;
use crate::kubeadm::{API_SERVER_PORT, Release, TAKES};

/// Bytes that a node needs for a bundle, its unpacked tree and the first backups.
const ROOM: u64 = 3 << 30;
const MOVE: &str =
    "create a cluster on other machines with `qb cluster create`, and move the workloads there";

/// Why a machine cannot be adopted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Obstacle {
    /// A sentence without its full stop.
    pub text: String,
    /// What to do.
    pub remedy: String,
}

fn obstacle<T>(text: String, remedy: impl Into<String>) -> Result<T, Obstacle> {
    Err(Obstacle { text, remedy: remedy.into() })
}

/// The name and the role of a machine that runs a node of kubeadm. `host` is what the site calls it.
///
/// # Errors
/// It runs none, or one that qb cannot work with.
pub fn identify(host: &str, machine: &Machine) -> Result<(HostName, NodeRole), Obstacle> {
    if let Some(other) = &machine.other {
        return obstacle(format!("{host} runs {other}, and only clusters of kubeadm can be adopted"), MOVE);
    }
    let Some(kubelet) = &machine.kubelet else {
        return obstacle(
            format!("{host} runs no kubelet as kubelet.service"),
            "start its kubelet, or leave that machine out",
        );
    };
    if let Some((text, remedy)) = &machine.refused_link {
        return obstacle(format!("on {host}, {text}"), remedy);
    }
    if let (None, Some(folder)) = (machine.authority, &kubelet.certificates) {
        return Err(certificates_elsewhere(host, folder));
    }
    let (None, Some(name), Some(_)) = (&kubelet.unusual, &machine.name, machine.authority) else {
        let why =
            kubelet.unusual.as_deref().unwrap_or("has its certificates elsewhere than kubeadm puts them");
        return obstacle(format!("the kubelet of {host} {why}"), "configure that kubelet as kubeadm does");
    };
    if !kubelet.socket.contains("containerd") {
        let text = format!("{host} uses the container runtime at {}", kubelet.socket);
        return obstacle(text, "move that node to containerd first");
    }
    if let Some(unit) = kubelet.inactive.first() {
        let text = format!("{unit} is not active on {host}");
        return obstacle(text, "run kubelet and containerd as services of systemd with their usual names");
    }
    let Ok(name) = name.parse() else {
        let text = format!(
            "{host} is the Node {name:?}, and a name may have at most 63 letters, digits, hyphens and dots"
        );
        return obstacle(text, "join that machine again with `kubeadm join --node-name NAME`");
    };
    Ok((name, if machine.control_plane.is_some() { NodeRole::ControlPlane } else { NodeRole::Worker }))
}

fn certificates_elsewhere(host: &str, folder: &str) -> Obstacle {
    Obstacle {
        text: format!(
            "{host} keeps its certificates in {folder}, and /etc/kubernetes/pki does not lead there"
        ),
        remedy: format!(
            "move /etc/kubernetes/pki away if it exists, then: ln -s {folder} /etc/kubernetes/pki"
        ),
    }
}

/// The version of a control plane node.
///
/// # Errors
/// qb cannot work with that version.
pub fn version(host: &str, control_plane: &ControlPlane) -> Result<Version, Obstacle> {
    match control_plane.version.parse().ok().filter(|version| Release::of(version).is_some()) {
        Some(version) => Ok(version),
        None => obstacle(
            format!("{host} runs Kubernetes {:?}, and this release adopts {TAKES}", control_plane.version),
            "bring the cluster to one of them with kubeadm, or upgrade the agents",
        ),
    }
}

/// Checks a machine against an order.
///
/// # Errors
/// The first obstacle.
pub fn check(host: &str, machine: &Machine, expected: &Expected) -> Result<(), Obstacle> {
    let (found, cluster) = (identify(host, machine)?, &expected.cluster);
    if found.0 != expected.name || !expected.members.contains(&found) {
        let role = if found.1 == NodeRole::Worker { "worker" } else { "control plane node" };
        let text = format!("{host} is the {role} {} in Kubernetes, and the order says otherwise", found.0);
        return obstacle(text, "adopt it with that name and role, which `qb cluster adopt` finds by itself");
    }
    if machine.released_as.iter().any(|name| name == cluster.as_str()) {
        let text =
            format!("{host} was released as a node of {cluster}, and its containers may need that directory");
        return obstacle(text, "adopt the cluster under another name");
    }
    if expected.is_managed && machine.kubelet.as_ref().is_some_and(|kubelet| kubelet.is_unheld) {
        let text = format!("apt on {host} may replace the kubelet that an upgrade installs");
        return obstacle(text, "run on that machine: apt-mark hold kubelet kubeadm kubectl");
    }
    let needs_tools = expected.is_managed || machine.control_plane.is_some();
    if let Some(room) = machine.room.filter(|room| needs_tools && *room < ROOM) {
        let (room, need) = (room >> 20, ROOM >> 20);
        let text = format!(
            "the kubelet of {host} evicts pods after {room} MiB more on its disk, and tools and backups need {need} MiB"
        );
        return obstacle(text, "make room there, or mount another disk at /var/lib/qb");
    }
    let Some(control_plane) = &machine.control_plane else { return Ok(()) };
    check_nodes(check_control_plane(host, control_plane, expected)?, expected)
}

fn check_control_plane<'a>(
    host: &str,
    own: &'a ControlPlane,
    expected: &Expected,
) -> Result<&'a Cluster, Obstacle> {
    let lacks = |file: &str| own.missing.iter().any(|missing| missing == file);
    if lacks("manifests/etcd.yaml") || own.cluster.as_ref().is_ok_and(|cluster| cluster.has_external_etcd) {
        return obstacle(
            format!("the cluster of {host} has an external etcd, which qb cannot back up"),
            MOVE,
        );
    }
    if let Some(key) = own.missing.iter().find(|file| file.ends_with("ca.key")) {
        let text = format!("{host} lacks /etc/kubernetes/{key}, as with an external certificate authority");
        return obstacle(
            text,
            "copy that key to all control plane nodes: backups, renewals and access need it",
        );
    }
    if let Some(file) = own.missing.first() {
        let text = format!("{host} lacks /etc/kubernetes/{file}, or has a link in its place");
        return obstacle(text, "put it where kubeadm puts it");
    }
    let running = version(host, own)?;
    if running != expected.version {
        let text = format!("{host} runs Kubernetes {running} instead of {}", expected.version);
        return obstacle(text, "finish the upgrade with kubeadm, and adopt the cluster at its new version");
    }
    let server = format!("{}:{API_SERVER_PORT}", expected.address);
    if own.server != server || server.parse::<std::net::SocketAddrV4>().is_err() {
        let text = format!(
            "the API server of {host} advertises {}, and the site expects IPv4 and {server}",
            own.server
        );
        let remedy = format!(
            "it must use port {API_SERVER_PORT}; set `address` in /etc/qb/agent.toml there to its address, and restart qb-agent"
        );
        return obstacle(text, remedy);
    }
    if own.etcd_data.is_none() {
        let text = format!("etcd on {host} does not listen on 127.0.0.1 at the ports 2379 and 2381");
        return obstacle(
            text,
            "restore kubeadm's --listen-client-urls and --listen-metrics-urls in its manifest",
        );
    }
    let cluster = own.cluster.as_ref().or_else(|why| {
        let remedy = "repair the control plane first; its /readyz must answer without a login";
        obstacle(format!("the cluster cannot be read on {host}: {why}"), remedy)
    })?;
    if cluster.certificates != "/etc/kubernetes/pki" {
        return Err(certificates_elsewhere(host, &cluster.certificates));
    }
    Ok(cluster)
}

fn check_nodes(cluster: &Cluster, expected: &Expected) -> Result<(), Obstacle> {
    let minor = |version: &str| Vec::from_iter(version.split('.').take(2)).join(".");
    for (name, _) in &expected.members {
        let Some(node) = cluster.nodes.iter().find(|node| node.name == name.as_str()) else {
            let text = format!("the cluster has no Node {name}");
            return obstacle(
                text,
                "restart its kubelet, which registers it again, or leave that machine out",
            );
        };
        if !node.runtime.starts_with("containerd://") {
            let text = format!("the Node {name} has the container runtime {}", node.runtime);
            return obstacle(text, "move that node to containerd first");
        }
        if minor(&node.kubelet) != minor(expected.version.as_str()) {
            let text = format!(
                "the kubelet of {name} is {}, and the control plane {}",
                node.kubelet, expected.version
            );
            return obstacle(text, "finish the upgrade with kubeadm first");
        }
    }
    check_control_planes(&cluster.nodes, &expected.cluster, &expected.members)
}

/// Checks that every control plane node is a member, since an upgrade must reach all of them.
///
/// # Errors
/// One is not.
pub fn check_control_planes(
    nodes: &[super::found::NodeSummary],
    cluster: &Name,
    members: &[(HostName, NodeRole)],
) -> Result<(), Obstacle> {
    let is_member = |name: &str| members.iter().any(|(member, _)| member.as_str() == name);
    match nodes.iter().find(|node| node.is_control_plane && !is_member(&node.name)) {
        Some(node) => obstacle(
            format!("the control plane node {} is not among the machines of {cluster}", node.name),
            "install the agent on it and adopt it, too; if it is gone, delete its Node and its member of etcd",
        ),
        None => Ok(()),
    }
}

/// A machine of an adoption, with what it reported.
#[derive(Debug, Clone)]
pub struct Surveyed {
    /// Its name in the site.
    pub host: HostName,
    /// Its address in the site.
    pub address: String,
    /// Its report, or why there is none.
    pub machine: Result<Machine, String>,
}

/// What machines can be adopted as.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Adoptable {
    /// The version of the control plane.
    pub version: Version,
    /// The name and role of each machine, in their order.
    pub nodes: Vec<(HostName, NodeRole)>,
}

/// Finds out what these machines are, and checks them. `members` are those that `cluster` has already; one of their
/// control plane nodes must then be among the machines.
///
/// # Errors
/// The obstacles, at most one for each machine.
pub fn judge(
    cluster: &Name,
    all: &[Surveyed],
    members: &[(HostName, NodeRole)],
) -> Result<Adoptable, Vec<Obstacle>> {
    let found = each(all.iter().map(|one| {
        let host = one.host.as_str();
        let machine = one.machine.as_ref().or_else(|why| {
            obstacle(format!("{host} cannot be examined: {why}"), "switch it on, or upgrade its agent")
        })?;
        Ok((one, machine, identify(host, machine)?))
    }))?;
    let first =
        found.iter().find_map(|(one, machine, _)| Some((one, machine, machine.control_plane.as_ref()?)));
    let Some((first, first_machine, control_plane)) = first else {
        let text = "none of these machines is a control plane node".to_owned();
        return obstacle(text, "name all control plane nodes of the cluster, too").map_err(|one| vec![one]);
    };
    let version = version(first.host.as_str(), control_plane).map_err(|one| vec![one])?;
    each(found.iter().filter(|(_, machine, _)| machine.authority != first_machine.authority).map(
        |(one, ..)| {
            let text = format!("{} and {} are nodes of different clusters", one.host, first.host);
            obstacle::<()>(text, "adopt each cluster under a name of its own")
        },
    ))?;
    let nodes = Vec::from_iter(found.iter().map(|(.., node)| node.clone()));
    each(found.iter().map(|(one, machine, (name, _))| {
        let expected = Expected {
            cluster: cluster.clone(),
            version: version.clone(),
            name: name.clone(),
            address: one.address.clone(),
            members: [members, &nodes].concat(),
            is_managed: false,
        };
        check(one.host.as_str(), machine, &expected)
    }))?;
    Ok(Adoptable { version, nodes })
}

/// All values, or all different obstacles.
fn each<T>(results: impl Iterator<Item = Result<T, Obstacle>>) -> Result<Vec<T>, Vec<Obstacle>> {
    let (mut values, mut obstacles) = (Vec::new(), Vec::new());
    for result in results {
        match result {
            Ok(value) => values.push(value),
            Err(one) if obstacles.contains(&one) => {}
            Err(one) => obstacles.push(one),
        }
    }
    if obstacles.is_empty() { Ok(values) } else { Err(obstacles) }
}
