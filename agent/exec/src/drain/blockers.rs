//! Which pods a drain moves, and which of them it could never evict. Pure.

use super::objects::{Budget, Pod};
use super::report::Report;

/// Stands for the name of the cluster in a remedy.
pub(super) const CLUSTER: &str = "CLUSTER";

/// The choices of a drain. The first two are the flags of `kubectl drain` with the same names.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Options {
    /// Whether pods with `emptyDir` volumes are evicted. Otherwise they block the drain.
    pub(super) delete_empty_dir_data: bool,
    /// Whether pods without a controller are evicted. Otherwise they block the drain.
    pub(super) force: bool,
    /// Whether pods without a controller stay on the node instead.
    pub(super) keep_unmanaged: bool,
    /// Whether a node that is not ready counts as drained. Its kubelet would never confirm that a pod has ended.
    pub(super) skip_unready_node: bool,
    /// Milliseconds without progress after which the drain is taken back. Grace periods of pods do not count.
    pub(super) timeout_ms: u64,
}

impl Options {
    /// For drains, restarts and updates of machines.
    pub(crate) const MAINTENANCE: Self = Self {
        delete_empty_dir_data: true,
        force: false,
        keep_unmanaged: false,
        skip_unready_node: false,
        timeout_ms: 30 * 60_000,
    };
    /// For an upgrade of the cluster, which leaves containers running.
    pub(crate) const UPGRADE: Self = Self { keep_unmanaged: true, ..Self::MAINTENANCE };
    /// For a node that leaves its cluster, by a detach or by healing.
    pub(crate) const DETACH: Self =
        Self { delete_empty_dir_data: false, skip_unready_node: true, ..Self::MAINTENANCE };

    /// Whether the node is drained only once this pod has gone.
    pub(super) fn must_leave(&self, pod: &Pod) -> bool {
        let is_kept = self.keep_unmanaged && pod.controller().is_none() && !pod.is_terminating();
        !(pod.belongs_to_node() || pod.has_finished() || is_kept)
    }
}

/// Whether a budget refuses to evict this pod even when all pods that it expects are healthy.
fn never_allows(budget: &Budget, pod: &Pod) -> bool {
    let status = &budget.status;
    // Operators guard their pods with such budgets, and lift them during a drain. Longhorn does so only after the pods
    // that use its volumes were evicted.
    let has_operator = !budget.metadata.owner_references.is_empty()
        || pod
            .controller()
            .is_some_and(|owner| !["v1", "apps/v1", "batch/v1"].contains(&&*owner.api_version));
    let is_exempt = !pod.is_ready()
        && (budget.spec.unhealthy_pod_eviction_policy == "AlwaysAllow"
            || (status.desired_healthy > 0 && status.current_healthy >= status.desired_healthy));
    let needs_all = status.observed_generation >= budget.metadata.generation
        && status.expected_pods > 0
        && status.desired_healthy >= status.expected_pods;
    let is_broken = status.conditions.iter().any(|condition| condition.reason == "SyncFailed");
    !has_operator && !is_exempt && status.disruptions_allowed <= 0 && (needs_all || is_broken)
}

/// Everything that would keep a drain of these pods from ending; none if nothing does.
pub(super) fn find(node: &str, pods: &[&Pod], budgets: &[Budget], options: &Options) -> Option<Report> {
    let (mut unmanaged, mut guarded, mut ambiguous, mut with_data) = (vec![], vec![], vec![], vec![]);
    for pod in pods.iter().filter(|pod| !pod.is_terminating()) {
        let name = pod.full_name();
        if pod.controller().is_none() && !options.force {
            unmanaged.push(name.clone());
        }
        if pod.has_empty_dir() && !options.delete_empty_dir_data {
            with_data.push(name.clone());
        }
        // The API server evicts a pending pod whatever its budgets say.
        let own = budgets.iter().filter(|budget| pod.status.phase != "Pending" && budget.selects(pod));
        match own.collect::<Vec<_>>().as_slice() {
            [one] if never_allows(one, pod) => guarded.push(format!("{name} (budget {})", one.metadata.name)),
            [] | [_] => {}
            several => {
                let names = Vec::from_iter(several.iter().map(|budget| budget.metadata.name.as_str()));
                ambiguous.push(format!("{name} (budgets {})", names.join(", ")));
            }
        }
    }
    let discard = format!(
        "discard the emptyDir data with `qb kubectl {CLUSTER} -- drain {node} --ignore-daemonsets --delete-emptydir-data`"
    );
    let report = Report::new("the drain is blocked by")
        .with("pods without a controller", unmanaged, "delete the pods that have no controller")
        .with(
            "pods whose disruption budget never allows an eviction",
            guarded,
            "add replicas or relax the budget",
        )
        .with("pods under several disruption budgets", ambiguous, "keep one budget for each pod")
        .with("pods with emptyDir data", with_data, &discard);
    (!report.is_empty()).then_some(report)
}
