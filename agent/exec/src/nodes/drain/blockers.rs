//! Which pods a drain moves, and which of them it could never evict. Pure.

use qb_drivers::kube::{Budget, Pod};
use qb_model::drain::{DrainChoices, DrainKind, DrainOptions, OnTimeout};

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
    /// Whether a node that is not ready counts as drained. Its kubelet would never confirm that a pod has ended.
    pub(super) skip_unready_node: bool,
    /// Milliseconds without progress after which the drain times out. Grace periods of pods do not count.
    pub(super) timeout_ms: u64,
    /// What follows then.
    pub(super) on_timeout: OnTimeout,
    pub(super) kind: DrainKind,
    /// Whether the node was revoked, so that no order can name it any more.
    pub(super) is_revoked: bool,
}

impl From<DrainOptions> for Options {
    fn from(chosen: DrainOptions) -> Self {
        Self::new(chosen)
    }
}

#[cfg(test)]
impl Options {
    pub(crate) const MAINTENANCE: Self = Self::new(DrainOptions::defaults(DrainKind::Maintenance));
    pub(crate) const UPGRADE: Self = Self::new(DrainOptions::defaults(DrainKind::Upgrade));
    pub(crate) const DETACH: Self = Self::new(DrainOptions::defaults(DrainKind::Detach));
}

impl Options {
    const fn new(chosen: DrainOptions) -> Self {
        Self {
            delete_empty_dir_data: chosen.delete_emptydir_data,
            force: chosen.force,
            skip_unready_node: matches!(chosen.kind, DrainKind::Detach),
            timeout_ms: chosen.timeout_s as u64 * 1_000,
            on_timeout: chosen.on_timeout,
            kind: chosen.kind,
            is_revoked: false,
        }
    }

    /// How to order this drain with further choices. It repeats those that are in effect, since the choices of a new
    /// order replace those of the earlier one.
    fn command(&self, node: &str, with_data: bool, with_unmanaged: bool) -> String {
        let usual = Self::new(DrainOptions::defaults(self.kind));
        let data = with_data || self.delete_empty_dir_data;
        let of_kubectl = DrainChoices {
            delete_emptydir_data: (with_data || data != usual.delete_empty_dir_data).then_some(data),
            force: (with_unmanaged || self.force).then_some(true),
            ..DrainChoices::default()
        };
        let timeout_s =
            u32::try_from(self.timeout_ms / 1_000).ok().filter(|_| self.timeout_ms != usual.timeout_ms);
        let on_timeout = (self.on_timeout != usual.on_timeout).then_some(self.on_timeout);
        let flags = DrainChoices { timeout_s, on_timeout, ..of_kubectl }.flags();
        match self.kind {
            DrainKind::Detach if self.is_revoked => {
                format!(
                    "run `qb kubectl {CLUSTER} -- drain {node} --ignore-daemonsets{}`",
                    of_kubectl.flags()
                )
            }
            DrainKind::Detach => format!("run `qb cluster detach {CLUSTER} {node}{flags}`"),
            DrainKind::Maintenance => format!("order it with{flags}"),
            DrainKind::Upgrade => format!("halt any running upgrade and order it with{flags}"),
        }
    }

    /// A remedy, with the flag that makes it unnecessary where an order can add that flag.
    pub(super) fn or_delete(&self, remedy: &str) -> String {
        if self.is_revoked || self.on_timeout == OnTimeout::Delete {
            return remedy.to_owned();
        }
        format!("{remedy} (or order it with --on-timeout delete)")
    }

    /// Whether the node is drained only once this pod has gone.
    pub(super) fn must_leave(&self, pod: &Pod) -> bool {
        let keeps_unmanaged = self.kind == DrainKind::Upgrade && !self.force;
        let is_kept = keeps_unmanaged && pod.controller().is_none() && !pod.is_terminating();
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
        if options.on_timeout == OnTimeout::Delete {
            continue;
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
    let command = options.command(node, !with_data.is_empty(), !unmanaged.is_empty());
    let (for_unmanaged, discard) = match (unmanaged.is_empty(), with_data.is_empty()) {
        (_, true) => (format!("to delete the pods without a controller, {command}"), String::new()),
        (true, false) => (String::new(), format!("to delete the data, {command}")),
        (false, false) => (String::new(), format!("to delete pods and data, {command}")),
    };
    let relax = options.or_delete("add replicas or relax the budget");
    let report = Report::blocked(node)
        .with("has no controller", unmanaged, &for_unmanaged)
        .with("has a disruption budget that never allows an eviction", guarded, &relax)
        .with("has several disruption budgets", ambiguous, "keep one budget for each pod")
        .with("uses an emptyDir volume", with_data, &discard);
    (!report.is_empty()).then_some(report)
}
