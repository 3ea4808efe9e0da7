//! What a cluster's policies allow each pod of one node. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use qb_model::settings::Subnet;
use serde::{Deserialize, Serialize};

use super::objects::{Block, Namespace, NumberOrName, Peer, Pod, Policy, Protocol, Rule};

/// Addresses as numbers: first and last of each range, sorted, none touching another.
pub(super) type Ranges = Vec<(u32, u32)>;
/// A protocol with the first and the last port; none for all traffic.
pub(super) type Ports = Option<(Protocol, u16, u16)>;
const EVERYBODY: (u32, u32) = (0, u32::MAX);

/// The new connections that one node allows. A direction about which there is no policy in the cluster is none, and open.
#[derive(Debug, Default, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Rules {
    pub(super) ingress: Option<Allowed>,
    pub(super) egress: Option<Allowed>,
}

/// All that is allowed in one direction. An address that is not named here has nothing: its pod may be about to begin.
#[derive(Debug, Default, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Allowed {
    /// Pods that no policy selects.
    pub(super) open: BTreeSet<Ipv4Addr>,
    /// The others.
    pub(super) isolated: BTreeSet<Ipv4Addr>,
    /// Peers, and the own pods and ports that they are allowed for.
    pub(super) peers: Vec<(Ranges, BTreeSet<(Ipv4Addr, Ports)>)>,
}

impl Rules {
    /// The pods of this node that may connect to anybody; none if all may.
    pub(crate) fn unrestricted(&self) -> Option<&BTreeSet<Ipv4Addr>> {
        self.egress.as_ref().map(|allowed| &allowed.open)
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Direction {
    Ingress,
    Egress,
}

/// The objects of a cluster.
#[derive(Debug)]
pub(crate) struct Cluster {
    pub(super) policies: Vec<Arc<Policy>>,
    pub(super) namespaces: Vec<Arc<Namespace>>,
    pub(super) pods: Vec<Arc<Pod>>,
}

type Placed<'a> = (Ipv4Addr, &'a Pod);
/// The pods that have an address, by namespace. A peer then costs only as much as the namespaces that it names.
type ByNamespace<'a> = BTreeMap<&'a str, Vec<Placed<'a>>>;

fn selects(policy: &Policy, pod: &Pod) -> bool {
    #[cfg(test)]
    crate::comparisons::count();
    policy.metadata.namespace == pod.metadata.namespace
        && policy.spec.pod_selector.matches(&pod.metadata.labels)
}

impl Cluster {
    /// The rules of the node whose pods are in this network.
    pub(super) fn rules(&self, own: Subnet) -> Rules {
        let mut placed = ByNamespace::new();
        for (address, pod) in self.placed() {
            placed.entry(pod.metadata.namespace.as_str()).or_default().push((address, pod));
        }
        let [ingress, egress] =
            [Direction::Ingress, Direction::Egress].map(|direction| self.allowed(&placed, own, direction));
        Rules { ingress, egress }
    }

    /// Those of these addresses whose pods do not answer everybody.
    pub(crate) fn isolated(&self, among: &BTreeSet<Ipv4Addr>) -> BTreeSet<Ipv4Addr> {
        let mut policies = BTreeMap::<&str, Vec<&Policy>>::new();
        for (policy, _) in self.policies(Direction::Ingress) {
            policies.entry(policy.metadata.namespace.as_str()).or_default().push(policy);
        }
        let is_isolated = |pod: &Pod| {
            let beside = policies.get(pod.metadata.namespace.as_str());
            beside.is_some_and(|all| all.iter().any(|policy| selects(policy, pod)))
        };
        let found = self.placed().filter(|(address, pod)| among.contains(address) && is_isolated(pod));
        found.map(|(address, _)| address).collect()
    }

    fn placed(&self) -> impl Iterator<Item = Placed<'_>> {
        self.pods.iter().filter_map(|pod| Some((pod.address()?, &**pod)))
    }

    /// The policies about a direction, with their rules for it. The API server fills `policyTypes` in.
    fn policies(&self, direction: Direction) -> impl Iterator<Item = (&Policy, &Vec<Rule>)> {
        self.policies.iter().filter_map(move |policy| {
            let (name, rules) = match direction {
                Direction::Ingress => ("Ingress", &policy.spec.ingress),
                Direction::Egress => ("Egress", &policy.spec.egress),
            };
            policy.spec.policy_types.iter().any(|kind| kind == name).then_some((&**policy, rules))
        })
    }

    fn allowed(&self, placed: &ByNamespace<'_>, own: Subnet, direction: Direction) -> Option<Allowed> {
        self.policies(direction).next()?;
        let every_pod = || placed.values().flatten().copied();
        let own: Vec<_> = every_pod().filter(|(address, _)| own.holds(Subnet::host(*address))).collect();
        let (mut isolated, mut all) = (BTreeSet::new(), BTreeMap::<Ranges, BTreeSet<_>>::new());
        for (policy, rules) in self.policies(direction) {
            let selected: Vec<_> = own.iter().copied().filter(|(_, pod)| selects(policy, pod)).collect();
            isolated.extend(selected.iter().map(|(address, _)| *address));
            let mut allow = |peers: &Ranges, pods: &[Placed<'_>], ports: Ports| {
                all.entry(peers.clone())
                    .or_default()
                    .extend(pods.iter().map(|(address, _)| (*address, ports)));
            };
            for rule in rules.iter().filter(|_| !selected.is_empty()) {
                let peers = match rule.peers.is_empty() {
                    true => vec![EVERYBODY],
                    false => merged(
                        rule.peers
                            .iter()
                            .flat_map(|peer| self.addresses(placed, peer, &policy.metadata.namespace)),
                    ),
                };
                if rule.ports.is_empty() {
                    allow(&peers, &selected, None);
                }
                for port in &rule.ports {
                    let ports = |first, last| Some((port.protocol, first, last));
                    match &port.port {
                        None => allow(&peers, &selected, ports(0, u16::MAX)),
                        Some(NumberOrName::Number(first)) => {
                            allow(&peers, &selected, ports(*first, port.end_port.unwrap_or(*first)));
                        }
                        // A name is that of a port of whoever is connected to.
                        Some(NumberOrName::Name(name)) if direction == Direction::Ingress => {
                            for (number, pods) in by_port(selected.iter().copied(), name, port.protocol) {
                                allow(&peers, &pods, ports(number, number));
                            }
                        }
                        Some(NumberOrName::Name(name)) => {
                            let reached = every_pod().filter(|(address, _)| holds(&peers, address.to_bits()));
                            for (number, pods) in by_port(reached, name, port.protocol) {
                                allow(
                                    &merged(pods.into_iter().map(range_of_pod)),
                                    &selected,
                                    ports(number, number),
                                );
                            }
                        }
                    }
                }
            }
        }
        let open =
            own.iter().map(|(address, _)| *address).filter(|address| !isolated.contains(address)).collect();
        Some(Allowed {
            open,
            isolated,
            peers: all.into_iter().filter(|(peers, _)| !peers.is_empty()).collect(),
        })
    }

    /// Whom a peer of a policy in this namespace stands for.
    fn addresses(&self, placed: &ByNamespace<'_>, peer: &Peer, namespace: &str) -> Vec<(u32, u32)> {
        let namespaces: BTreeSet<&str> = match peer {
            Peer { ip_block: Some(block), .. } => return ranges_of_block(block),
            Peer { namespace_selector: Some(selector), .. } => {
                let all = self.namespaces.iter().map(|namespace| &namespace.metadata);
                all.filter(|one| selector.matches(&one.labels)).map(|one| one.name.as_str()).collect()
            }
            Peer { pod_selector: Some(_), .. } => BTreeSet::from([namespace]),
            // A kind of peer that a later Kubernetes has.
            _ => return Vec::new(),
        };
        let is_meant = |(_, pod): &Placed<'_>| {
            #[cfg(test)]
            crate::comparisons::count();
            peer.pod_selector.as_ref().is_none_or(|selector| selector.matches(&pod.metadata.labels))
        };
        let pods = namespaces.into_iter().filter_map(|namespace| placed.get(namespace)).flatten();
        pods.copied().filter(is_meant).map(range_of_pod).collect()
    }
}

/// The pods that have a port of this name, by its number.
fn by_port<'a>(
    pods: impl Iterator<Item = Placed<'a>>,
    name: &str,
    protocol: Protocol,
) -> BTreeMap<u16, Vec<Placed<'a>>> {
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for (number, placed) in pods.filter_map(|placed| Some((placed.1.port(name, protocol)?, placed))) {
        all.entry(number).or_default().push(placed);
    }
    all
}

fn holds(ranges: &Ranges, address: u32) -> bool {
    ranges.get(ranges.partition_point(|range| range.1 < address)).is_some_and(|range| range.0 <= address)
}

fn range_of_pod((address, _): Placed<'_>) -> (u32, u32) {
    (address.to_bits(), address.to_bits())
}

/// None for IPv6. Kubernetes accepts bits behind the prefix, and reads `010` as ten.
fn range_of_network(text: &str) -> Option<(u32, u32)> {
    let (address, bits) = text.split_once('/')?;
    let bytes: Vec<u8> = address.split('.').map(|byte| byte.parse().ok()).collect::<Option<_>>()?;
    let (address, rest) =
        (u32::from_be_bytes(bytes.try_into().ok()?), u32::MAX.checked_shr(bits.parse().ok()?).unwrap_or(0));
    Some((address & !rest, address | rest))
}

fn ranges_of_block(block: &Block) -> Ranges {
    let mut left = Vec::from_iter(range_of_network(&block.cidr));
    for hole in &block.except {
        // An exception that is not understood must not open what it was to close.
        let (begin, end) = range_of_network(hole).unwrap_or(EVERYBODY);
        let beside = |(first, last): (u32, u32)| {
            [
                (first < begin).then(|| (first, last.min(begin - 1))),
                (last > end).then(|| (first.max(end + 1), last)),
            ]
        };
        left = left.into_iter().flat_map(beside).flatten().collect();
    }
    left
}

fn merged(ranges: impl Iterator<Item = (u32, u32)>) -> Ranges {
    let mut all = Ranges::new();
    for (first, last) in ranges.collect::<BTreeSet<_>>() {
        match all.last_mut() {
            Some(before) if first <= before.1.saturating_add(1) => before.1 = before.1.max(last),
            _ => all.push((first, last)),
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn a_block_is_its_network_without_its_exceptions() {
        for (cidr, except, expected) in [
            ("0.0.0.0/0", &[][..], &[EVERYBODY][..]),
            ("0.0.0.0/0", &["0.0.0.0/32", "255.255.255.255/32"], &[(1, u32::MAX - 1)]),
            ("0.0.0.77/24", &["0.0.0.010/31", "0.0.0.128/25", "0.0.0.192/26"], &[(0, 9), (12, 127)]),
            ("0.0.0.0/24", &["::ffff:0.0.0.1/128"], &[]),
            ("::/0", &[], &[]),
        ] {
            assert_eq!(
                ranges_of_block(&from_value(json!({"cidr": cidr, "except": except})).unwrap()),
                expected,
                "{cidr}"
            );
        }
    }

    /// Nodes with 20 pods each. Every 100 pods share a namespace with five applications, of which four have a policy.
    fn cluster_of(nodes: u32) -> Cluster {
        let app = |number: u32| json!({"app": format!("a{}", number % 5)});
        let pod = |n: u32| {
            let address = Ipv4Addr::from_bits(n % nodes * 256 + n / nodes + 2);
            json!({"metadata": {"namespace": format!("n{}", n / 100), "labels": app(n)}, "status": {"podIP": address}})
        };
        let policy = |n: u32| {
            let from = json!([{"from": [{"podSelector": {"matchLabels": app(n % 4 + 1)}}]}]);
            let spec = json!({"podSelector": {"matchLabels": app(n % 4)}, "policyTypes": ["Ingress"], "ingress": from});
            json!({"metadata": {"namespace": format!("n{}", n / 4)}, "spec": spec})
        };
        Cluster {
            policies: from_value((0..nodes / 5 * 4).map(policy).collect()).unwrap(),
            namespaces: Vec::new(),
            pods: from_value((0..nodes * 20).map(pod).collect()).unwrap(),
        }
    }

    #[test]
    fn ten_times_the_pods_and_policies_are_at_most_ten_times_the_work() {
        let [small, large] = [25, 250].map(|nodes| {
            let cluster = cluster_of(nodes);
            let first_pods = (0..nodes).map(|node| Ipv4Addr::from_bits(node * 256 + 2)).collect();
            let rules = crate::comparisons::of(|| {
                let rules = cluster.rules("0.0.0.0/24".parse().unwrap());
                assert_eq!(rules.ingress.unwrap().isolated.len(), 20);
            });
            let isolated = crate::comparisons::of(|| {
                assert_eq!(cluster.isolated(&first_pods).len(), nodes as usize / 5 * 4);
            });
            [rules, isolated]
        });
        assert!(large[0] <= 10 * small[0] && large[1] <= 10 * small[1], "{small:?} {large:?}");
        assert!(large[0] < 2 * 5_000, "a rule reads the pods of other namespaces: {large:?}");
    }

    #[test]
    fn a_pod_that_has_ended_leaves_no_rights_to_the_next_one_at_its_address() {
        let pod = |role, address, phase| json!({"metadata": {"labels": {"role": role}}, "status": {"podIP": address, "phase": phase}});
        let (db, job) = (json!({"matchLabels": {"role": "db"}}), json!({"matchLabels": {"role": "job"}}));
        let policy = json!({"spec": {"podSelector": db, "policyTypes": ["Ingress"], "ingress": [{"from": [{"podSelector": job}]}]}});
        let pods = [
            pod("db", "0.0.0.2", "Running"),
            pod("job", "0.0.0.3", "Succeeded"),
            pod("job", "0.0.1.4", "Pending"),
            pod("job", "0.0.1.5", "Running"),
        ];
        let cluster = Cluster {
            policies: vec![from_value(policy).unwrap()],
            namespaces: Vec::new(),
            pods: from_value(json!(pods)).unwrap(),
        };
        let db = Ipv4Addr::from_bits(2);
        let allowed = Allowed {
            open: [].into(),
            isolated: [db].into(),
            peers: vec![(vec![(260, 261)], [(db, None)].into())],
        };
        assert_eq!(
            cluster.rules("0.0.0.0/24".parse().unwrap()),
            Rules { ingress: Some(allowed), egress: None }
        );
    }
}
