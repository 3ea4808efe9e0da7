//! Words what drains would meet. What blocks is decided by the drain's own code. Pure.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use qb_drivers::kube::{Budget, Pod};
use qb_model::drain::OnTimeout;
use qb_model::words::span;

use super::Cluster;
use super::placement::{NOT_CHECKED, Placement, Rest};
use crate::nodes::drain::blockers::{self, CLUSTER, Options};

/// Most lines of each kind. The rest is counted.
pub(super) const LINES: usize = 50;
/// Pods with fewer possible nodes than this are placed first, so that others do not take their room.
const FEW_NODES: usize = 4;

/// The lines of a plan, by kind.
#[derive(Default)]
struct Lines {
    blockers: Vec<String>,
    losses: Vec<String>,
    stranded: Vec<String>,
    waits: Vec<String>,
}

/// Moves the pods that a controller replaces to other nodes. Returns, by full name, why no node takes the others.
pub(super) fn find_stranded<'a>(
    cluster: &'a Cluster,
    mut rest: Rest<'a>,
    pods: &[(usize, &Pod)],
) -> BTreeMap<String, String> {
    let replaced = pods.iter().filter(|(_, pod)| pod.controller().is_some());
    let mut replaced = Vec::from_iter(replaced.map(|(at, pod)| (&cluster.pods[*at], pod.full_name())));
    replaced.sort_by_cached_key(|&(pod, _)| {
        let requests = pod.requests();
        (rest.choices(pod, FEW_NODES), Reverse(["memory", "cpu"].map(|name| requests.get(name).copied())))
    });
    replaced.into_iter().filter_map(|(pod, name)| Some((name, rest.place(pod).err()?))).collect()
}

/// Why a budget that does not block would still hold the drain of these pods.
fn wait_for(budget: &Budget, pods: &[&Pod], stranded: &BTreeMap<String, String>) -> Option<String> {
    let own = Vec::from_iter(pods.iter().filter(|pod| pod.is_ready() && budget.selects(pod)));
    let lost = own.iter().filter(|pod| stranded.contains_key(&pod.full_name())).count();
    let why = match usize::try_from(budget.status.disruptions_allowed).unwrap_or_default() {
        0 if !own.is_empty() => "it allows no eviction now".to_owned(),
        allowed if lost > allowed => {
            format!("{lost} of its pods have nowhere to go, and it can spare {allowed}")
        }
        _ => return None,
    };
    Some(format!(
        "the drain would wait for budget {}/{}: {why}",
        budget.metadata.namespace, budget.metadata.name
    ))
}

impl Lines {
    fn add_node(
        &mut self,
        (cluster, cluster_name): (&Cluster, &str),
        node: &str,
        pods: &[&Pod],
        stranded: &BTreeMap<String, String>,
        options: &Options,
    ) {
        let line = |text: &str| format!("! {node}  {text}");
        let Some(found) = cluster.nodes.iter().find(|one| one.metadata.name == node) else {
            self.waits.push(line("is not registered in Kubernetes, so it cannot be drained now"));
            return;
        };
        let is_skipped = options.skip_unready_node && !found.is_ready();
        let deletion = (options.on_timeout == OnTimeout::Delete)
            .then(|| format!("would be deleted after {} without progress", span(options.timeout_ms)));
        if is_skipped {
            self.losses.push(line("is not ready, so its pods would be deleted whatever their budgets say"));
        } else if let Some(report) = blockers::find(node, pods, &cluster.budgets, options) {
            for (heading, names) in report.groups() {
                let texts = names.iter().map(|name| format!("cannot be drained: pod {name} {heading}"));
                self.blockers.extend(texts.map(|text| line(&text)));
            }
            self.blockers.push(line(&format!("remedy: {}", report.remedy().replace(CLUSTER, cluster_name))));
        } else if !found.is_ready() && !pods.is_empty() {
            self.waits.push(line("is not ready, so the drain would wait for its kubelet to end the pods"));
        } else {
            let waits = cluster.budgets.iter().filter_map(|budget| wait_for(budget, pods, stranded));
            match &deletion {
                Some(deletion) => {
                    self.losses.extend(waits.map(|text| line(&format!("{text}; its pods {deletion}"))));
                }
                None => self.waits.extend(waits.map(|text| line(&text))),
            }
        }
        for pod in pods {
            let name = pod.full_name();
            if pod.has_empty_dir() && (is_skipped || options.delete_empty_dir_data) {
                self.losses.push(line(&format!("{name} would lose its emptyDir data")));
            }
            if pod.controller().is_none() && (is_skipped || options.force) {
                self.losses.push(line(&format!("{name} has no controller, so nothing would replace it")));
            }
            if let Some(deletion) = &deletion
                && cluster.budgets.iter().filter(|budget| budget.selects(pod)).count() > 1
            {
                self.losses.push(line(&format!("{name} is under several budgets, so it {deletion}")));
            }
            self.stranded
                .extend(stranded.get(&name).map(|why| line(&format!("{name} has nowhere to go: {why}"))));
        }
    }
}

/// The lines about draining these groups of nodes. Each group is judged by the cluster as it is now, as if it went first.
pub(super) fn of(cluster: &Cluster, name: &str, waves: &[Vec<String>], options: &Options) -> Vec<String> {
    let mut leaving: BTreeMap<&str, Vec<(usize, &Pod)>> = BTreeMap::new();
    let drained = cluster.drained.iter().map(|at| (*at, &cluster.pods[*at]));
    for (at, pod) in drained.filter(|(_, pod)| options.must_leave(pod) && !pod.is_terminating()) {
        leaving.entry(&pod.spec.node_name).or_default().push((at, pod));
    }
    let (placement, mut lines) = (Placement::of(cluster), Lines::default());
    let pods_of = |node: &String| leaving.get(node.as_str()).into_iter().flatten().copied();
    for wave in waves {
        let stranded =
            find_stranded(cluster, placement.without(wave), &Vec::from_iter(wave.iter().flat_map(pods_of)));
        for node in BTreeSet::from_iter(wave) {
            let pods = Vec::from_iter(pods_of(node).map(|(_, pod)| pod));
            lines.add_node((cluster, name), node, &pods, &stranded, options);
        }
    }
    let mut all = Vec::new();
    for (some, about) in [
        (lines.blockers, "what blocks"),
        (lines.losses, "what is lost"),
        (lines.stranded, "pods with nowhere to go"),
        (lines.waits, "delays of drains"),
    ] {
        let more = some.len().saturating_sub(LINES);
        all.extend(some.into_iter().take(LINES));
        all.extend((more > 0).then(|| format!("! cluster {name}  and {more} more about {about}")));
    }
    let count: usize = leaving.values().map(Vec::len).sum();
    all.push(format!("= cluster {name}  pods to evict: {count}; not checked: {NOT_CHECKED}"));
    all
}
