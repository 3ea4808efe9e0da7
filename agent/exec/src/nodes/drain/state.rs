//! The state of one drain, and what it does next. Pure.
//!
//! ```text
//!   cordon ──> list the pods ──> check ──> evict, until the listed pods have gone ──> drained
//!     ^                            │ blocked for 30 s    │ no progress
//!     └── when the cause is gone ──┴───── taken back <───┘
//! ```
//!
//! With [`OnTimeout::Delete`], a drain without progress deletes its pods, and is taken back only if that is refused, too.

use std::collections::{BTreeMap, BTreeSet};

use qb_drivers::kube::{Budget, Node, Pod, Workload};
use qb_model::drain::OnTimeout;
use qb_model::ids::Millis;
use qb_model::words::span;
use serde::{Deserialize, Serialize};

use super::blockers::{self, Options};
use super::controllers::{Activity, Controllers, DOWN_MS, taint_matches_cordon};
use super::report::Report;

/// Milliseconds for which a drain may be blocked before it is taken back. A workload may be scaling just now, and some
/// operators move their pods when they see the cordon.
pub(super) const BLOCKED_MS: u64 = 30_000;
/// Milliseconds after which a drain that timed out begins again, if its caller still asks for it.
pub(super) const RETRY_MS: u64 = 60 * 60_000;
/// Milliseconds for which a node that was ready during its detach must be unready before it leaves without evictions:
/// a restart must not get it past what blocks the drain. Kubernetes evicts pods of such a node after the same time.
pub(super) const UNREADY_MS: u64 = 5 * 60_000;
/// Milliseconds that replacements of evicted pods get to become ready, once the node takes pods again.
pub(super) const REPLACEMENTS_MS: u64 = 10 * 60_000;

/// What the API shows. The pods were read after the node.
pub(super) struct Snapshot {
    pub(super) node: Node,
    pub(super) pods: Vec<Pod>,
    /// Empty unless [`Drain::needs_budgets`].
    pub(super) budgets: Vec<Budget>,
    /// When the controller manager last renewed its Lease. Read with the budgets, if the cordon is not this drain's.
    pub(super) renewal: Option<String>,
}

/// How far a drain is.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Status {
    Drained,
    /// Pods are being evicted, or will be once the controller manager is active.
    Waiting(String),
    /// It could not end, so it evicts nothing. The node is still cordoned.
    Blocked(Report),
    /// It has given up, and has lifted its cordon.
    TakenBack(Report),
}

/// What to do next. The drain must be stored first.
#[derive(Debug)]
pub(super) enum Action<'a> {
    /// Cordon or uncordon the node, and decide again.
    SetCordoned(bool),
    /// Evict those of these pods that are not terminating, then call [`Drain::record_evictions`].
    Evict(Vec<&'a Pod>),
    Report(Status),
}

/// Whether the pods that replace the evicted ones are ready.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Replacements {
    Ready,
    Waiting(String),
    /// They were not ready within [`REPLACEMENTS_MS`].
    TimedOut(String),
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Phase {
    /// The pods are not listed yet.
    #[default]
    New,
    /// Nothing of the list was evicted yet.
    Checking { since: Millis },
    /// `steps_left` counts evictions and terminations, and `since` is when it last fell. After a timeout it `deletes`.
    Evicting { since: Millis, steps_left: usize, deletes: bool },
    /// Taken back before the first eviction.
    Refused,
    /// Taken back because the pods with the UIDs `held` did not leave. Another `limit` lets it begin again at once.
    TimedOut { since: Millis, held: BTreeSet<String>, report: Report, limit: (u64, OnTimeout) },
}

/// One drain of one node. Its caller stores it, so that it continues after a restart.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Drain {
    phase: Phase,
    /// Whether this drain cordoned the node. No other cordon is ever lifted.
    pub(crate) owns_cordon: bool,
    /// Whether it has set the cordon itself, and did not take it over from an earlier order.
    pub(super) has_cordoned: bool,
    /// The UIDs of the pods that have to go. Pods that come later tolerate the cordon, and would come again.
    pods: BTreeSet<String>,
    /// By [workload](Pod::workload), how many pods were ready before its first eviction.
    pub(super) ready_before: BTreeMap<String, u32>,
    /// Whether the API refused to show budgets or workloads, as it does until a control plane node grants that.
    pub(crate) lacks_rights: bool,
    /// When the wait for replacements began.
    waiting_since: Option<Millis>,
    /// The UIDs of pods whose eviction got no answer, the most recent last.
    pub(super) unanswered: Vec<String>,
    /// Since when a node that leaves has not been ready.
    unready_since: Option<Millis>,
    /// The wait for the controller manager, before the first eviction.
    controllers: Controllers,
}

/// When the grace period of a terminating pod ends.
fn grace_period_end(pod: &Pod) -> Option<Millis> {
    let end: jiff::Timestamp = pod.metadata.deletion_timestamp.as_ref()?.parse().ok()?;
    u64::try_from(end.as_millisecond()).ok().map(Millis)
}

impl Drain {
    /// `owns_cordon` says that a cordon which the node has now was set for this drain.
    pub(crate) fn new(owns_cordon: bool) -> Self {
        Self { owns_cordon, ..Self::default() }
    }

    /// Budgets are judged before the first eviction only. Later, this drain's own evictions change their numbers.
    pub(super) fn needs_budgets(&self) -> bool {
        !matches!(self.phase, Phase::Evicting { .. })
    }

    /// Whether pods are deleted instead of evicted. A later order or policy can withdraw that choice.
    pub(super) fn deletes(&self, options: &Options) -> bool {
        options.on_timeout == OnTimeout::Delete && matches!(self.phase, Phase::Evicting { deletes: true, .. })
    }

    pub(super) fn decide<'a>(&mut self, seen: &'a Snapshot, options: &Options, now: Millis) -> Action<'a> {
        let is_cordoned = seen.node.is_cordoned();
        let is_unready = options.skip_unready_node && !seen.node.is_ready();
        self.unready_since = is_unready.then(|| self.unready_since.unwrap_or(now));
        let is_skipped = self.unready_since.is_some_and(|since| {
            self.phase == Phase::New || options.is_revoked || now.since(since) >= UNREADY_MS
        });
        self.owns_cordon &= is_cordoned;
        let mut pods = Vec::from_iter(seen.pods.iter().filter(|pod| options.must_leave(pod)));
        let uids = |pods: &[&Pod]| pods.iter().map(|pod| pod.metadata.uid.clone()).collect();
        let blockers = |pods: &[&Pod]| blockers::find(&seen.node.metadata.name, pods, &seen.budgets, options);

        if matches!(self.phase, Phase::Refused | Phase::TimedOut { .. }) && !is_skipped {
            // The node has taken pods again, so the list follows. After a drain by hand, pods that came back stay out.
            pods.retain(|pod| {
                !is_cordoned || !pod.tolerates_cordon() || self.pods.contains(&pod.metadata.uid)
            });
            self.pods = uids(&pods);
            let cause = match &self.phase {
                Phase::TimedOut { since, held, report, limit }
                    if *limit == (options.timeout_ms, options.on_timeout) =>
                {
                    let pause_ms = if self.controllers.is_down() { DOWN_MS } else { RETRY_MS };
                    (now.since(*since) < pause_ms && !held.is_disjoint(&self.pods)).then(|| report.clone())
                }
                _ => blockers(&pods),
            };
            match cause {
                Some(_) if self.owns_cordon => return Action::SetCordoned(false),
                Some(report) => return Action::Report(Status::TakenBack(report)),
                None => {
                    (self.phase, self.controllers) = (Phase::Checking { since: now }, Controllers::default());
                }
            }
        }
        if !is_cordoned {
            // The taint of an earlier cordon would pass for the response to this one.
            if !is_skipped
                && !taint_matches_cordon(&seen.node)
                && let Some(action) = self.await_controllers(seen, &pods, options, now)
            {
                return action;
            }
            (self.phase, self.owns_cordon, self.has_cordoned) = (Phase::New, true, true);
            return Action::SetCordoned(true);
        }
        if is_skipped {
            return Action::Report(Status::Drained);
        }
        if self.phase == Phase::New {
            (self.phase, self.pods) = (Phase::Checking { since: now }, uids(&pods));
        }
        pods.retain(|pod| self.pods.contains(&pod.metadata.uid));
        if let Phase::Checking { since } = self.phase {
            match blockers(&pods) {
                Some(report) if now.since(since) < BLOCKED_MS => {
                    return Action::Report(Status::Blocked(report));
                }
                Some(_) => {
                    self.phase = Phase::Refused;
                    return self.decide(seen, options, now);
                }
                None => {
                    if let Some(action) = self.await_controllers(seen, &pods, options, now) {
                        return action;
                    }
                    self.controllers = Controllers::default();
                    self.phase = Phase::Evicting { since: now, steps_left: 2 * pods.len(), deletes: false };
                }
            }
        }
        if pods.is_empty() { Action::Report(Status::Drained) } else { Action::Evict(pods) }
    }

    /// What to do instead of evicting `pods` while the controller manager is not active. If it is down, a control plane
    /// node goes ahead, since its restart or replacement may be the repair.
    fn await_controllers<'a>(
        &mut self,
        seen: &'a Snapshot,
        pods: &[&Pod],
        options: &Options,
        now: Millis,
    ) -> Option<Action<'a>> {
        if pods.is_empty() {
            return None;
        }
        let text = match self.controllers.check(&seen.node, seen.renewal.as_deref(), now) {
            Activity::Active => return None,
            Activity::Late => "the drain waits for kube-controller-manager, which replaces evicted pods",
            Activity::Settling => {
                "the drain waits a few seconds, since kube-controller-manager has just returned"
            }
            Activity::Down if seen.node.is_control_plane() || options.on_timeout == OnTimeout::Delete => {
                return None;
            }
            Activity::Down => {
                let report =
                    Report::new("kube-controller-manager does not respond, so nothing would replace");
                let names = pods.iter().map(|pod| pod.full_name()).collect();
                let remedy = options.or_delete("find the cause with `qb cluster health` and repair it");
                self.phase = Phase::TimedOut {
                    since: now,
                    held: pods.iter().map(|pod| pod.metadata.uid.clone()).collect(),
                    report: report.with("these pods", names, &remedy),
                    limit: (options.timeout_ms, options.on_timeout),
                };
                return Some(self.decide(seen, options, now));
            }
        };
        Some(Action::Report(Status::Waiting(text.to_owned())))
    }

    /// Takes note of a round of evictions, and returns what the drain waits for. `refusals` has the API's reason by UID.
    /// Only this times a drain out, so one that was paused for long gets another try first.
    pub(super) fn record_evictions(
        &mut self,
        pods: &[&Pod],
        refusals: &BTreeMap<String, String>,
        options: &Options,
        now: Millis,
    ) -> String {
        let (mut refused, mut terminating) = (Vec::new(), Vec::new());
        for pod in pods {
            match refusals.get(&pod.metadata.uid) {
                Some(why) => refused.push(format!("{} ({why})", pod.full_name())),
                None => terminating.push(pod.full_name()),
            }
        }
        let report =
            |opening: &str, [for_refused, for_terminating]: [&str; 2]| {
                Report::new(opening)
                    .with("pods whose eviction is refused", refused.clone(), for_refused)
                    .with("terminating pods", terminating.clone(), for_terminating)
            };
        if let Phase::Evicting { since, steps_left, deletes } = &mut self.phase {
            if pods.len() + refusals.len() < *steps_left {
                (*since, *steps_left) = (now, pods.len() + refusals.len());
            }
            let latest = pods.iter().filter_map(|pod| grace_period_end(pod)).fold(*since, Millis::max);
            match options.on_timeout {
                _ if now.since(latest) < options.timeout_ms => {}
                OnTimeout::Delete if refusals.is_empty() => {
                    self.pods.clear();
                    return report("the drain has timed out, and no longer waits for", ["", ""]).text();
                }
                OnTimeout::Delete if !*deletes => {
                    (*since, *deletes) = (now, true);
                    return report("the drain has timed out, and deletes", ["", ""]).text();
                }
                OnTimeout::Delete | OnTimeout::Undo => {
                    let opening = format!("the drain was held for {} by", span(options.timeout_ms));
                    let for_refused = options.or_delete(match options.on_timeout {
                        OnTimeout::Undo => "make room for their replacements or relax their budgets",
                        OnTimeout::Delete => "check the admission rules that refuse their deletion",
                    });
                    let for_terminating =
                        options.or_delete("check the finalizers and volumes of the terminating pods");
                    self.phase = Phase::TimedOut {
                        since: now,
                        held: pods.iter().map(|pod| pod.metadata.uid.clone()).collect(),
                        report: report(&opening, [&for_refused, &for_terminating]),
                        limit: (options.timeout_ms, options.on_timeout),
                    };
                }
            }
        }
        report("the drain waits for", ["", ""]).text()
    }

    /// Compares workloads with their state before the drain. One that `workloads` lacks was deleted. A workload that was
    /// unhealthy before, or was scaled down since, is not expected to have more ready pods than it can.
    pub(super) fn judge_replacements(
        &mut self,
        workloads: &BTreeMap<String, Workload>,
        now: Millis,
    ) -> Replacements {
        let mut late = Vec::new();
        self.ready_before.retain(|name, before| {
            let Some(workload) = workloads.get(name) else { return false };
            let (ready, wanted) = (workload.status.ready_replicas, workload.spec.replicas.min(*before));
            late.extend((ready < wanted).then(|| format!("{name} ({ready} of {wanted} ready)")));
            ready < wanted
        });
        if late.is_empty() {
            Replacements::Ready
        } else if now.since(*self.waiting_since.get_or_insert(now)) < REPLACEMENTS_MS {
            Replacements::Waiting(
                Report::new("waiting for").with("replacements of evicted pods", late, "").text(),
            )
        } else {
            let report =
                Report::new(format!("{} minutes after the node returned,", REPLACEMENTS_MS / 60_000));
            let remedy = "`kubectl describe pod` shows why their pods do not start";
            Replacements::TimedOut(report.with("evicted pods are not replaced", late, remedy).text())
        }
    }
}
