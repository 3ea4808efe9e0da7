//! What answered inside the pod network in one probe, and what follows from several. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::Duration;

use qb_model::board::{POD_NETWORK_DEAD, POD_NETWORK_WITHOUT_API, POD_NETWORK_WITHOUT_DNS, PathFault};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

/// Probes in a row that have to fail: one meets a restart, or a lost packet.
const FAILED_PROBES: u32 = 2;
/// The same before the first success: the DNS of a cluster that begins takes its time.
const FIRST_PROBES: u32 = 10;
/// How long a result is valid: there are no probes while an order runs.
const FRESH: Duration = Duration::from_secs(100);

/// A pod on another node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct OtherPod {
    /// The name of its node in Kubernetes.
    pub(crate) node: String,
    /// Its address.
    pub(crate) address: Ipv4Addr,
}

/// What answered in one probe.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Answers {
    /// Whether the cluster's DNS knows the address of the API's Service.
    pub(crate) dns: bool,
    /// Whether the API's Service accepts a connection.
    pub(crate) api: bool,
    /// Nodes that have pods, of which none answers.
    pub(crate) silent: BTreeSet<String>,
    /// Nodes whose pods are reached only in part.
    pub(crate) blocked: BTreeMap<String, PathFault>,
    /// What is wrong with the way through a Service, which a node port takes, too.
    pub(crate) service: Option<PathFault>,
}

impl Answers {
    pub(super) fn are_all(&self) -> bool {
        self.dns && self.api && self.silent.is_empty()
    }

    /// Whether everything answered, by every way.
    pub(crate) fn are_healthy(&self) -> bool {
        self.are_all() && self.blocked.is_empty() && self.service.is_none()
    }

    /// What two pods of this node learned together. One that reaches something proves that the network does.
    pub(super) fn or(self, other: &Self) -> Self {
        Self {
            dns: self.dns || other.dns,
            api: self.api || other.api,
            silent: self.silent.intersection(&other.silent).cloned().collect(),
            ..self
        }
    }
}

/// The probes of one target.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Probes {
    failed: u32,
    succeeded: bool,
}

impl Probes {
    fn add(&mut self, answers: bool) {
        *self = if answers {
            Self { failed: 0, succeeded: true }
        } else {
            Self { failed: self.failed.saturating_add(1), ..*self }
        };
    }

    fn fails(self) -> bool {
        self.failed >= if self.succeeded { FAILED_PROBES } else { FIRST_PROBES }
    }
}

/// What is known of the pod network from this node.
#[derive(Debug, Default)]
pub(crate) struct PodNetwork {
    /// The pods on other nodes that are asked. Only control plane nodes know any.
    pub(crate) others: Vec<OtherPod>,
    dns: Probes,
    api: Probes,
    /// Probes in a row at which a node's pods did not answer.
    silent: BTreeMap<String, u32>,
    /// The latest fault on the way to a node's pods, and the probes in a row that found one.
    blocked: BTreeMap<String, (PathFault, u32)>,
    /// The same for the way through a Service.
    service: Option<(PathFault, u32)>,
    last: Option<Instant>,
}

impl PodNetwork {
    pub(super) fn add(&mut self, answers: &Answers, now: Instant) {
        self.dns.add(answers.dns);
        self.api.add(answers.api);
        let before = std::mem::take(&mut self.silent);
        let count = |node: &String| before.get(node).copied().unwrap_or_default().saturating_add(1);
        self.silent = answers.silent.iter().map(|node| (node.clone(), count(node))).collect();
        let again = |fault: PathFault, before: Option<&(PathFault, u32)>| {
            (fault, before.map_or(1, |(_, probes)| probes.saturating_add(1)))
        };
        let blocked =
            answers.blocked.iter().map(|(node, it)| (node.clone(), again(*it, self.blocked.get(node))));
        self.blocked = blocked.collect();
        self.service = answers.service.map(|fault| again(fault, self.service.as_ref()));
        self.last = Some(now);
    }

    fn is_fresh(&self, now: Instant) -> bool {
        self.last.is_some_and(|last| now.duration_since(last) < FRESH)
    }

    /// What pods of this node do not reach.
    pub(super) fn trouble(&self, now: Instant) -> Option<&'static str> {
        match (self.dns.fails(), self.api.fails()) {
            _ if !self.is_fresh(now) => None,
            (true, true) => Some(POD_NETWORK_DEAD),
            (true, false) => Some(POD_NETWORK_WITHOUT_DNS),
            (false, true) => Some(POD_NETWORK_WITHOUT_API),
            (false, false) => {
                self.service.filter(|(_, probes)| *probes >= FAILED_PROBES).map(|(fault, _)| fault.state())
            }
        }
    }

    /// The nodes whose pods this one reaches only in part, each with the state of its fault.
    pub(super) fn blocked_nodes(&self, now: Instant) -> BTreeMap<String, String> {
        let lasting =
            self.blocked.iter().filter(|(_, (_, probes))| self.is_fresh(now) && *probes >= FAILED_PROBES);
        lasting.map(|(node, (fault, _))| (node.clone(), fault.state().to_owned())).collect()
    }

    /// The nodes whose pods do not answer those of this one.
    pub(super) fn silent_nodes(&self, now: Instant) -> Vec<String> {
        let silent = self.silent.iter().filter(|(_, probes)| self.is_fresh(now) && **probes >= FAILED_PROBES);
        silent.map(|(node, _)| node.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answers(dns: bool, api: bool, silent: &[&str]) -> Answers {
        Answers {
            dns,
            api,
            silent: silent.iter().map(|node| (*node).to_owned()).collect(),
            ..Answers::default()
        }
    }

    #[test]
    fn what_fails_twice_is_told_until_it_answers() {
        let start = Instant::now();
        let mut network = PodNetwork::default();
        let (healthy, no_dns, dead) =
            (answers(true, true, &[]), answers(false, true, &[]), answers(false, false, &[]));
        for (probe, (answers, reported)) in [
            (&healthy, None),
            (&no_dns, None),
            (&no_dns, Some(POD_NETWORK_WITHOUT_DNS)),
            (&dead, Some(POD_NETWORK_WITHOUT_DNS)),
            (&dead, Some(POD_NETWORK_DEAD)),
            (&no_dns, Some(POD_NETWORK_WITHOUT_DNS)),
            (&healthy, None),
        ]
        .into_iter()
        .enumerate()
        {
            network.add(answers, start);
            assert_eq!(network.trouble(start), reported, "probe {probe}");
        }
        network.add(&dead, start);
        network.add(&dead, start);
        assert_eq!(network.trouble(start + FRESH), None, "nobody has looked since");
    }

    #[test]
    fn a_cluster_that_begins_has_five_minutes() {
        let now = Instant::now();
        let mut network = PodNetwork::default();
        let reported = (1..=11).find(|_| {
            network.add(&answers(false, true, &[]), now);
            network.trouble(now).is_some()
        });
        assert_eq!(reported, Some(10));
    }

    #[test]
    fn nodes_are_silent_if_they_are_twice_in_a_row() {
        let now = Instant::now();
        let mut network = PodNetwork::default();
        for (silent, reported) in
            [(vec!["a"], vec![]), (vec!["a", "b"], vec!["a"]), (vec!["b"], vec!["b"]), (vec![], vec![])]
        {
            network.add(&answers(true, true, &silent), now);
            assert_eq!(network.silent_nodes(now), reported, "{silent:?}");
        }
    }

    #[test]
    fn a_path_that_fails_twice_is_reported_until_it_works() {
        let (now, mut network, fault) = (Instant::now(), PodNetwork::default(), PathFault::Firewall);
        let healthy = answers(true, true, &[]);
        let faulty =
            Answers { blocked: [("a".to_owned(), fault)].into(), service: Some(fault), ..healthy.clone() };
        for (answers, is_told) in
            [(&faulty, false), (&healthy, false), (&faulty, false), (&faulty, true), (&healthy, false)]
        {
            network.add(answers, now);
            let expected = is_told.then(|| fault.state());
            assert_eq!(network.trouble(now), expected);
            assert_eq!(network.blocked_nodes(now).get("a").map(String::as_str), expected);
        }
    }

    #[test]
    fn one_pod_that_reaches_something_proves_that_the_network_does() {
        let both = answers(false, true, &["a", "b"]).or(&answers(true, false, &["b", "c"]));
        assert_eq!(both, answers(true, true, &["b"]));
        assert!(!both.are_all() && answers(true, true, &[]).are_all());
    }
}
