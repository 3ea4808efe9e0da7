//! Enters the network namespace of one of this host's pods, and asks from there and from the host.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream, UdpSocket};
use std::os::fd::AsFd as _;
use std::path::Path;

use qb_model::settings::Subnet;
use rustix::net::{AddressFamily, SocketFlags, SocketType, socket_with};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use super::LIMIT;
use super::answers::{Answers, OtherPod};
use super::packets::{PACKET, dns_question, is_dns_answer};
use super::paths::{self, Reach};
use super::pings::answering;
use crate::host::Host;
use crate::host::dir::Dir;
use crate::kubernetes::api::KUBELET;
use crate::lifecycle::cleanup::places::{NETNS, is_pod_netns};
use crate::network::on_host::own_pods_and_services;
use crate::service::progress::StepError;

/// Most pods of this host that are asked, one after the other: one may have a network of its own making.
const PODS: usize = 3;
/// How often the DNS is asked: a packet may be lost.
const QUESTIONS: u16 = 2;

/// The addresses that are asked.
#[derive(Debug, Clone)]
struct Targets<'a> {
    /// The network of this host's own pods.
    own: Subnet,
    dns: Ipv4Addr,
    api: Ipv4Addr,
    others: &'a [OtherPod],
    /// Those of its own that network policies allow to ask; none for all.
    unrestricted: Option<&'a BTreeSet<Ipv4Addr>>,
    /// Whether the cluster has network policies, which may close the DNS to hosts or to TCP.
    has_policies: bool,
}

/// Probes once. None if there is nothing to probe: this host is not a node yet, or somebody else sets up its pod network.
pub(crate) fn probe(host: &Host, others: &[OtherPod]) -> Result<Option<Answers>, StepError> {
    if !host.root.path().join(KUBELET).exists() {
        return Ok(None);
    }
    let Some((own, services)) = own_pods_and_services(&host.dir)? else { return Ok(None) };
    let (api, dns) = api_and_dns(services);
    let rules = crate::network::policies::on_host::stored(&host.dir)?;
    let (unrestricted, has_policies) = (rules.unrestricted(), rules != Default::default());
    let targets = Targets { own, api, dns, others, unrestricted, has_policies };
    let pods = pods(host.root.path());
    // A thread that has entered a namespace does nothing else afterwards.
    let asked = std::thread::scope(|scope| scope.spawn(|| ask_from(&pods, &targets)).join());
    match asked {
        Ok(Ok(answers)) => Ok(Some(answers)),
        Ok(Err(error)) => Err(StepError::new(
            format!("cannot probe the pod network: {error}"),
            "check that nothing on this host confines qb's helper (SELinux, AppArmor)",
        )),
        Err(_) => Err(StepError::damaged("the result of the pod network probe")),
    }
}

/// The addresses that kubeadm gives to the two Services.
fn api_and_dns(services: Subnet) -> (Ipv4Addr, Ipv4Addr) {
    let at = |number: u32| Ipv4Addr::from_bits(services.address.to_bits() + number);
    (at(1), at(10))
}

/// Asks the API and the DNS from the host alone, which needs no privilege. True if they answer, or there is nothing to probe.
/// It blocks for up to 11 seconds.
///
/// # Errors
/// The files in the cluster's directory `dir` cannot be read.
pub(crate) fn host_reaches_services(dir: &Dir) -> Result<bool, StepError> {
    let Some((_, services)) = own_pods_and_services(dir)? else { return Ok(true) };
    let (api, dns) = api_and_dns(services);
    let has_policies = crate::network::policies::on_host::stored(dir)? != Default::default();
    Ok(dns_answers(dns) && api_accepts(api) && (has_policies || paths::to_dns(dns) == Reach::Everything))
}

/// The network namespaces of pods.
fn pods(root: &Path) -> Vec<File> {
    let Ok(all) = std::fs::read_dir(root.join(NETNS)) else { return Vec::new() };
    let of_pods = all.flatten().filter(|e| is_pod_netns(&Path::new(NETNS).join(e.file_name())));
    // One may vanish with its pod.
    of_pods.filter_map(|entry| File::open(entry.path()).ok()).collect()
}

/// Asks from pods until one gets all answers. A host without pods is asked itself, which has a way into the network.
fn ask_from(pods: &[File], targets: &Targets<'_>) -> io::Result<Answers> {
    let host = File::open("/proc/thread-self/ns/net")?;
    let (mut all, mut asked, mut last) = (None::<Answers>, 0, None);
    for pod in pods {
        enter(pod)?;
        // A pod that ends or begins has no address.
        if !may_ask(targets) {
            continue;
        }
        let answers = ask(targets)?;
        let together = match all.take() {
            Some(before) => before.or(&answers),
            None => answers,
        };
        asked += 1;
        let is_enough = together.are_all() || asked == PODS;
        (all, last) = (Some(together), Some(pod));
        if is_enough {
            break;
        }
    }
    let answers = match all {
        Some(answers) => answers,
        None => enter(&host).and_then(|()| ask(targets))?,
    };
    add_paths(answers, last, &host, targets)
}

fn enter(namespace: &File) -> io::Result<()> {
    Ok(move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))?)
}

/// Adds what blocks TCP and full packets from a pod and from the host.
fn add_paths(
    mut answers: Answers,
    pod: Option<&File>,
    host: &File,
    targets: &Targets<'_>,
) -> io::Result<Answers> {
    let asks_dns = answers.dns && !targets.has_policies;
    let (mut of_pod, mut dns_of_pod) = (None, None);
    if let Some(pod) = pod {
        enter(pod)?;
        of_pod = Some(paths::to_pods(targets.others)?);
        dns_of_pod = asks_dns.then(|| paths::to_dns(targets.dns));
    }
    enter(host)?;
    let from_pod = |node: &String| of_pod.as_ref().and_then(|nodes| nodes.get(node).copied());
    // Where the pod has failed, the host would only wait for the same.
    let is_open = |from_pod: Option<Reach>| from_pod.is_none_or(|reach| reach == Reach::Everything);
    let open = Vec::from_iter(targets.others.iter().filter(|pod| is_open(from_pod(&pod.node))).cloned());
    let of_host = paths::to_pods(&open)?;
    for OtherPod { node, .. } in targets.others {
        if let Some(fault) =
            paths::fault(from_pod(node), of_host.get(node).copied().unwrap_or(Reach::Nothing))
        {
            answers.silent.remove(node);
            answers.blocked.insert(node.clone(), fault);
        }
    }
    if asks_dns {
        let from_host = if is_open(dns_of_pod) { paths::to_dns(targets.dns) } else { Reach::Nothing };
        answers.service = paths::service_fault(dns_of_pod, from_host);
    }
    Ok(answers)
}

fn may_ask(targets: &Targets<'_>) -> bool {
    let is_free =
        |at| targets.own.holds(Subnet::host(at)) && targets.unrestricted.is_none_or(|all| all.contains(&at));
    let links = if_addrs::get_if_addrs().unwrap_or_default();
    links.iter().any(|link| matches!(link.ip(), IpAddr::V4(at) if is_free(at)))
}

fn ask(targets: &Targets<'_>) -> io::Result<Answers> {
    let addresses = targets.others.iter().map(|pod| pod.address).collect();
    Ok(Answers {
        dns: dns_answers(targets.dns),
        api: api_accepts(targets.api),
        silent: silent(targets.others, &answering(addresses, |_| 0)?),
        ..Answers::default()
    })
}

fn api_accepts(service: Ipv4Addr) -> bool {
    TcpStream::connect_timeout(&SocketAddr::from((service, 443)), LIMIT).is_ok()
}

fn dns_answers(server: Ipv4Addr) -> bool {
    (1..=QUESTIONS).any(|id| ask_dns(server, id).unwrap_or(false))
}

fn ask_dns(server: Ipv4Addr, id: u16) -> io::Result<bool> {
    // The executor's unit forbids it to bind a socket.
    let socket =
        UdpSocket::from(socket_with(AddressFamily::INET, SocketType::DGRAM, SocketFlags::CLOEXEC, None)?);
    socket.set_read_timeout(Some(LIMIT))?;
    socket.connect((server, 53))?;
    socket.send(&dns_question(id))?;
    let mut packet = [0; PACKET];
    let read = socket.recv(&mut packet)?;
    Ok(is_dns_answer(id, &packet[..read]))
}

/// The nodes that have pods here, of which none answered.
fn silent(others: &[OtherPod], answering: &BTreeSet<Ipv4Addr>) -> BTreeSet<String> {
    let of = |answers: bool| {
        others.iter().filter(move |pod| answering.contains(&pod.address) == answers).map(|pod| &pod.node)
    };
    let healthy: BTreeSet<&String> = of(true).collect();
    of(false).filter(|node| !healthy.contains(node)).cloned().collect()
}

#[cfg(all(test, feature = "lab"))]
#[path = "lab_tests.rs"]
mod as_root;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_silent_if_none_of_its_pods_answers() {
        let pod = |node: &str, last: u8| OtherPod { node: node.into(), address: [10, 244, 1, last].into() };
        let others = [pod("a", 2), pod("a", 3), pod("b", 4), pod("c", 5)];
        let answering = [3, 5].map(|last| Ipv4Addr::new(10, 244, 1, last)).into();
        assert_eq!(silent(&others, &answering), BTreeSet::from(["b".to_owned()]));
        assert_eq!(silent(&[], &answering), BTreeSet::new());
    }
}
