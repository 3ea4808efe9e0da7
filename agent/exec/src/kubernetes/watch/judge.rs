//! What is wrong in a cluster, by the lists of its API. Pure.
//!
//! One fault is reported once. Pods of a node that is not ready follow from that node, and so do the pods that a workload
//! misses for it. A workload is not reported beside one of its pods, which has the cause.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::Duration;

use qb_model::board::{KubernetesHealth, MAX_TROUBLES, NOT_A_MEMBER, NOT_REGISTERED, Subject, Trouble};
use qb_model::ids::Millis;
use qb_model::inspection::{Namespace, Warning, Workloads};
use tokio::time::Instant;

use super::table::{PodState, Table, pod_state, restarts, short_age_ms};
use super::workloads::{Claim, Workload};
use crate::network::reachability::answers::OtherPod;
use crate::nodes::membership::Membership;

/// How long a pod or a volume may wait, or a container be unready, before that is a problem: an image may be large.
const PATIENCE: Duration = Duration::from_secs(300);
/// How long a workload may have fewer pods ready than wanted: the deadline that Kubernetes gives a rollout by default.
const DEADLINE: Duration = Duration::from_secs(600);
/// How long the cluster's DNS may be without any pod: that of a cluster that begins needs some seconds.
const DNS_PATIENCE: Duration = Duration::from_secs(60);
/// How long the pods of a daemon set may be refused: a webhook or a service account may be just starting.
const REFUSED_PATIENCE: Duration = Duration::from_secs(60);
/// How long a lease may stand still: another scheduler or controller manager takes over after 15 s.
const LEASE_PATIENCE: Duration = Duration::from_secs(25);
/// How long after its node became ready a pod may still show how it ended when the machine went down, in milliseconds.
const RESTART_MS: u64 = 120_000;
/// The states of such a pod: its container exited with an error on SIGTERM, or was lost with the power. A pod without such a
/// container shows one of the kubelet's [`REASONS`].
const ENDED: [&str; 2] = ["Error", "Unknown"];
/// What kubelets give as the reason why a shutdown ended a pod: it ran when the shutdown began, or came while it went on.
/// 1.21 says `Shutdown` for both.
pub(super) const REASONS: [&str; 3] = ["Terminated", "NodeShutdown", "Shutdown"];
/// Most troubles that are kept for an inspection.
const MOST_LISTED: usize = 200;
/// Pods of each other node that are asked whether they answer.
const ASKED_PODS: usize = 2;
/// Addresses of pods that are remembered for each node. All pods with the host's own network share one.
const KNOWN_PODS: usize = 8;
/// The namespace of the cluster's own parts.
const CORE: &str = "kube-system";

/// Since when something waits, by its kind, namespace and name.
pub(super) type Waiting = BTreeMap<String, Instant>;

/// A pod, by namespace and name.
pub(super) type PodName = (String, String);

/// The ReplicaSet of a pod in `kube-system` that qb may move at any time, to spread its replicas.
fn spread_set<'a>(namespace: &str, pod: &'a str) -> Option<&'a str> {
    let set = pod.rsplit_once('-')?.0;
    (namespace == CORE && ["coredns", "metrics-server"].contains(&set.rsplit_once('-')?.0)).then_some(set)
}

/// The lists of one reading.
#[derive(Default)]
pub(super) struct Lists {
    /// The nodes that are counted.
    nodes: BTreeSet<String>,
    /// Node objects of machines that are not members.
    non_members: BTreeSet<String>,
    /// The node of each pod that is unhealthy.
    pod_nodes: BTreeMap<String, String>,
    /// The age of those among them that are less than two minutes old, in milliseconds, rounded up.
    pod_ages: BTreeMap<String, u64>,
    pods: u32,
    pods_ready: u32,
    /// Nodes that are not ready, with their state.
    unready: BTreeMap<String, String>,
    /// Pods on these.
    lost: Vec<PodName>,
    /// Pods that are unhealthy, with their restarts.
    unhealthy: Vec<(PodName, PodState, u32)>,
    /// The [spread ReplicaSets](spread_set) that have a ready pod.
    serving: BTreeSet<String>,
    /// Addresses of pods that run, by node.
    running: BTreeMap<String, BTreeSet<Ipv4Addr>>,
    /// Workloads with fewer pods ready than wanted.
    pub(super) workloads: Vec<Workload>,
    /// Volumes that nothing was found for.
    pub(super) claims: Vec<Claim>,
    /// Nodes that lack memory, disk or the like.
    pub(super) pressed: Vec<Trouble>,
    /// When each node that is ready became so.
    pub(super) ready_since: BTreeMap<String, Millis>,
    /// The leases of scheduler and controller manager, with when each was renewed.
    pub(super) leases: Vec<(String, String)>,
    namespaces: BTreeMap<String, Namespace>,
}

impl Lists {
    /// Takes over a page of nodes. They come first: what is on them is judged by their state.
    pub(super) fn add_nodes(&mut self, page: &Table) {
        for [name, status] in page.cells(["Name", "Status"]) {
            self.nodes.insert(name.clone());
            // `Ready,SchedulingDisabled` is somebody's decision.
            if status.split(',').next() != Some("Ready") {
                self.unready.insert(name, status);
            }
        }
    }

    /// The names of the Nodes that were added.
    pub(super) fn node_names(&self) -> impl Iterator<Item = &String> {
        self.nodes.iter()
    }

    /// Counts members instead of Node objects. Call it after all nodes were added, and before the pods.
    pub(super) fn compare_nodes(&mut self, members: &Membership) {
        let is_member = |name: &String| members.joined.contains_key(name) || members.changing.contains(name);
        (self.nodes, self.non_members) = std::mem::take(&mut self.nodes).into_iter().partition(is_member);
        for name in members.joined.keys() {
            if self.nodes.insert(name.clone()) {
                self.unready.insert(name.clone(), NOT_REGISTERED.to_owned());
            }
        }
    }

    /// How many pods were taken over.
    pub(super) fn pods(&self) -> u32 {
        self.pods
    }

    /// Takes over a page of a namespace's pods.
    pub(super) fn add_pods(&mut self, namespace: &str, page: &Table) {
        let columns = ["Name", "Ready", "Status", "Restarts", "Age", "IP", "Node"];
        for [name, ready, status, restarted, age, address, node] in page.cells(columns) {
            self.pods += 1;
            let counts = self
                .namespaces
                .entry(namespace.to_owned())
                .or_insert_with_key(|name| Namespace { name: name.clone(), ..Namespace::default() });
            counts.pods += 1;
            counts.restarts = counts.restarts.saturating_add(restarts(&restarted));
            if self.unready.contains_key(&node) {
                self.lost.push((namespace.to_owned(), name));
                continue;
            }
            match pod_state(&ready, &status) {
                PodState::Healthy => {
                    self.pods_ready += 1;
                    counts.pods_ready += 1;
                    let set = spread_set(namespace, &name).filter(|_| status == "Running");
                    self.serving.extend(set.map(str::to_owned));
                    let of_node = self.running.entry(node).or_default();
                    if status == "Running" && of_node.len() < KNOWN_PODS {
                        of_node.extend(address.parse::<Ipv4Addr>());
                    }
                }
                state => {
                    let about = Subject::Pod(namespace, &name).to_string();
                    self.pod_ages.extend(short_age_ms(&age).map(|age| (about.clone(), age)));
                    self.pod_nodes.insert(about, node);
                    self.unhealthy.push(((namespace.to_owned(), name), state, restarts(&restarted)));
                }
            }
        }
    }

    /// The pods on ready nodes that may have failed.
    pub(super) fn failed_pods(&self) -> BTreeSet<PodName> {
        let failed = self.unhealthy.iter().filter(|(_, state, _)| state.may_have_failed());
        failed.map(|(pod, ..)| pod.clone()).collect()
    }

    /// Neither reports nor counts these unhealthy pods, which others have replaced.
    pub(super) fn remove_pods(&mut self, ended: &BTreeSet<PodName>) {
        for ((namespace, _), ..) in self.unhealthy.extract_if(.., |(pod, ..)| ended.contains(pod)) {
            self.pods -= 1;
            self.namespaces.entry(namespace).and_modify(|counts| counts.pods -= 1);
        }
    }

    /// Takes from `FailedCreate` events why daemon sets lack pods. Unlike deployments, they have no condition for that.
    pub(super) fn add_causes(&mut self, events: &[Warning]) {
        for workload in self.workloads.iter_mut().filter(|workload| workload.lacks_pods) {
            let about = workload.to_string();
            let own = events.iter().filter(|event| event.about == about && event.reason == "FailedCreate");
            if let Some(newest) = own.max_by_key(|&event| &event.last) {
                workload.cause.clone_from(&newest.message);
            }
        }
    }

    /// Some pods of each node, among those whose address `is_asked`.
    pub(super) fn pods_to_ask(&self, is_asked: impl Fn(Ipv4Addr) -> bool) -> Vec<OtherPod> {
        let of = |(node, all): (&String, &BTreeSet<Ipv4Addr>)| -> Vec<OtherPod> {
            let asked = all.iter().filter(|at| is_asked(**at)).take(ASKED_PODS);
            asked.map(|address| OtherPod { node: node.clone(), address: *address }).collect()
        };
        self.running.iter().flat_map(of).collect()
    }

    /// Whether the node of an unhealthy pod has just become ready, and the pod is from before that.
    fn may_show_shutdown(&self, pod: &str, read: Millis) -> bool {
        self.pod_nodes.get(pod).and_then(|node| self.ready_since.get(node)).is_some_and(|since| {
            let is_newer = self.pod_ages.get(pod).is_some_and(|age| *age <= read.0.saturating_sub(since.0));
            since.0.abs_diff(read.0) < RESTART_MS && !is_newer
        })
    }

    /// What is wrong, the most harmful first: short for reports, and at length. `waiting` is what waited at the reading before.
    pub(super) fn judge(
        mut self,
        waiting: &mut Waiting,
        now: Instant,
        read: Millis,
    ) -> (KubernetesHealth, Workloads) {
        let mut still = Waiting::new();
        let mut waits = |about: &str, limit: Duration| {
            let since = waiting.get(about).copied().unwrap_or(now);
            still.insert(about.to_owned(), since);
            now.duration_since(since) >= limit
        };
        let mut troubles: Vec<Trouble> = Vec::new();
        self.unready.retain(|node, _| self.nodes.contains(node));
        for (node, status) in &self.unready {
            let about = Subject::Node(node).to_string();
            troubles.push(Trouble::of_core(about, status));
        }
        let pressed: Vec<_> = self
            .pressed
            .iter()
            .filter(|node| troubles.iter().all(|reported| reported.about != node.about))
            .cloned()
            .collect();
        troubles.extend(pressed);
        for (name, renewed) in &self.leases {
            if waits(&format!("lease {name} {renewed}"), LEASE_PATIENCE) {
                troubles.push(Trouble::of_core(
                    Subject::Lease(CORE, name).to_string(),
                    format!("no {name} is active"),
                ));
            }
        }
        let mut starting = None;
        let mut reported: BTreeSet<&PodName> = BTreeSet::new();
        let mut pods = Vec::new();
        for (pod, state, restarts) in &self.unhealthy {
            let about = Subject::Pod(&pod.0, &pod.1).to_string();
            let (reason, is_starting) = match state {
                PodState::Healthy => continue,
                PodState::Waits(reason) => (reason.clone(), !waits(&about, PATIENCE)),
                PodState::Failed(reason) => {
                    let word = reason.strip_prefix("Init:").unwrap_or(reason);
                    let has_ended = ENDED.contains(&word) || REASONS.contains(&word);
                    (reason.clone(), has_ended && self.may_show_shutdown(&about, read))
                }
            };
            if is_starting {
                // A new replica beside one that serves does not make the whole cluster count as starting.
                let is_spare = self.pod_ages.contains_key(&about)
                    && spread_set(&pod.0, &pod.1).is_some_and(|set| self.serving.contains(set));
                if pod.0 == CORE && reason != "Terminating" && !is_spare {
                    starting.get_or_insert(Trouble::of_core(about, reason));
                }
                continue;
            }
            reported.insert(pod);
            pods.push(Trouble { about, reason, restarts: *restarts, core: pod.0 == CORE, since: None });
        }
        let mut workloads = Vec::new();
        for workload in &self.workloads {
            let about = workload.to_string();
            let core = workload.namespace == CORE;
            if workload.is_dns() && workload.ready == 0 {
                if waits(&about, DNS_PATIENCE) {
                    let reason = "the cluster's DNS has no pod that is ready".to_owned();
                    troubles.push(Trouble::of_core(about, reason));
                } else {
                    starting.get_or_insert(Trouble::of_core(about, "no pod is ready"));
                }
                continue;
            }
            let of = |pod: &&PodName| workload.has(&pod.0, &pod.1);
            let missing = workload.wanted.saturating_sub(workload.ready) as usize;
            let is_refused = workload.lacks_pods
                && !workload.cause.is_empty()
                && waits(&format!("pods of {about}"), REFUSED_PATIENCE);
            let overdue = waits(&about, DEADLINE) || workload.timed_out || is_refused;
            if core && workload.lacks_pods && !overdue {
                starting.get_or_insert(Trouble::of_core(&about, workload.reason()));
            }
            if overdue
                && missing > self.lost.iter().filter(of).count()
                && !reported.iter().copied().any(|p| of(&p))
            {
                workloads.push(Trouble { about, reason: workload.reason(), restarts: 0, core, since: None });
            }
        }
        let claims = self.claims.iter().filter_map(|claim| {
            let (about, reason) = (claim.to_string(), claim.reason()?);
            let is_reported = claim.is_lost() || waits(&about, PATIENCE);
            is_reported.then(|| Trouble {
                about,
                reason,
                restarts: 0,
                core: claim.namespace == CORE,
                since: None,
            })
        });
        workloads.extend(claims);
        pods.sort_by_key(|trouble| std::cmp::Reverse(trouble.restarts));
        let of_workloads = pods.into_iter().chain(workloads);
        let (core, others): (Vec<_>, Vec<_>) = of_workloads.partition(|trouble| trouble.core);
        // The cluster does not need them, so they hold up no attach or upgrade.
        let non_member = |node: &String| Trouble {
            core: false,
            ..Trouble::of_core(Subject::Node(node).to_string(), NOT_A_MEMBER)
        };
        troubles.extend(core.into_iter().chain(self.non_members.iter().map(non_member)).chain(others));
        *waiting = still;
        let more = u32::try_from(troubles.len().saturating_sub(MAX_TROUBLES)).unwrap_or(u32::MAX);
        let listed = troubles.iter().take(MOST_LISTED).map(|trouble| (trouble.clone(), Vec::new())).collect();
        let namespaces = self.namespaces.into_values().collect();
        troubles.truncate(MAX_TROUBLES);
        self.pod_nodes.retain(|pod, _| troubles.iter().any(|trouble| trouble.about == *pod));
        let health = KubernetesHealth {
            read,
            nodes_ready: (self.nodes.len() - self.unready.len()) as u32,
            nodes: self.nodes.len() as u32,
            pod_nodes: self.pod_nodes,
            dns_at_zero: self.workloads.iter().any(|workload| workload.is_dns() && workload.wanted == 0),
            pods_ready: self.pods_ready,
            pods: self.pods,
            troubles,
            more,
            starting,
            ..KubernetesHealth::default()
        };
        (health, Workloads { read, namespaces, troubles: listed, warnings: Vec::new() })
    }
}

/// Gives each trouble the time at which it was first seen, whatever its reason was then.
pub(super) fn date(health: &mut KubernetesHealth, before: Option<&KubernetesHealth>) {
    for trouble in health.troubles.iter_mut().chain(&mut health.starting) {
        let mut earlier = before.iter().flat_map(|before| before.troubles.iter().chain(&before.starting));
        trouble.since = earlier
            .find(|earlier| earlier.about == trouble.about)
            .map_or(Some(health.read), |earlier| earlier.since);
    }
}

#[cfg(test)]
#[path = "judge_tests.rs"]
mod tests;
