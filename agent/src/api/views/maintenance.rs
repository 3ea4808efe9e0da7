//! Maintenance of nodes, and options and grants of clusters.

use std::cell::LazyCell;
use std::collections::BTreeMap;

use qb_model::NodeId;
use qb_model::alerts::Metric;
use qb_model::board::{REBOOT_MS, SystemUpdates};
use qb_model::care::Task;
use qb_model::plan::healing::{Case, Healing};
use qb_model::plan::maintenance::{CONSENT_MS, Queue, Turns};
use qb_model::site::permit::Operation;
use qb_model::state::{Cluster, NodeRecord};
use qb_model::waiting::WaitingOn;
use qb_portal::view::{
    CareView, DrainPolicyView, GrantView, HealingNodeView, HealingView, MaintenancePolicyView,
    MaintenanceView, PendingUpdateView, UpdatesView,
};

use super::SiteData;
use super::queue::Blockers;
use crate::cluster::window::check_window;
use crate::context::text::clean_line;
use crate::site::held_options;

/// The view of the pending updates that a node has reported.
pub(super) fn updates(reported: &SystemUpdates) -> UpdatesView {
    let text = |text: &str| (!text.is_empty()).then(|| clean_line(text));
    let packages = reported.named.iter().map(|one| PendingUpdateView {
        name: clean_line(&one.name),
        security: one.security,
        kept_back: text(&one.kept_back),
    });
    UpdatesView {
        checked: reported.checked,
        refreshed: reported.refreshed,
        pending: reported.pending,
        security: reported.security,
        kept_back: reported.kept_back,
        packages: packages.collect(),
        needs_reboot: reported.needs_reboot,
        error: text(&reported.error),
    }
}

impl SiteData<'_> {
    /// The site's policies for maintenance and healing, what healing would do now, and the queue.
    pub fn policies(&self) -> CareView {
        let (state, board, now) = (self.state, self.board, self.now);
        let consent = Turns { state, board, now, check_window: &|text| check_window(text, now) }.consent();
        let qb_model::care::MaintenancePolicy { window, consent: is_needed, drain_upgrades } =
            state.maintenance_policy();
        let consent_until = consent.map(|at| at.plus(CONSENT_MS));
        // Only the leader knows since when it leads, so a step can come later than is shown here.
        let assessment = Healing { state, board, watching: qb_model::Millis(0), now }.assess();
        let view = |case: Case| {
            let record = state.nodes_being_healed().get(&case.node);
            let word =
                record.map_or("sick", |record| if record.spare.is_some() { "replaced" } else { "cordoned" });
            HealingNodeView {
                node: self.host(&case.node).to_string(),
                state: word.to_owned(),
                cause: case.fault.or_else(|| record.map(|record| record.cause.clone())).unwrap_or_default(),
                next: case.next.map_or_else(|why| why, |step| step.sentence(state)),
            }
        };
        let mut nodes: Vec<HealingNodeView> = assessment.cases.into_iter().map(view).collect();
        nodes.sort_by(|a, b| a.node.cmp(&b.node));
        let drains = state.drain_policy().map(|(choices, _)| choices).unwrap_or_default();
        let policy = state.healing_policy().map(|(policy, _)| policy);
        CareView {
            v: 1,
            queue: Some(self.queue()),
            maintenance: MaintenancePolicyView { window, consent: is_needed, consent_until, drain_upgrades },
            drains: DrainPolicyView {
                delete_emptydir_data: drains.delete_emptydir_data,
                force: drains.force,
                timeout_s: drains.timeout_s,
                on_timeout: drains.on_timeout.map(|then| then.word().to_owned()),
            },
            healing: HealingView {
                idle: assessment.idle,
                paused: state.is_healing_paused(),
                replaces_etcd: state.etcd_healing().is_some(),
                budget: policy.map_or(0, |policy| policy.budget),
                cordon_after_s: policy.map(|policy| policy.cordon_after_s),
                replace_after_s: policy.and_then(|policy| policy.replace_after_s),
                nodes,
            },
        }
    }

    /// Each node's part of each order that names it.
    pub(super) fn maintenance(&self, blockers: &Blockers<'_>) -> BTreeMap<NodeId, Vec<MaintenanceView>> {
        let check_window = |text: &str| check_window(text, self.now);
        let turns =
            Turns { state: self.state, board: self.board, now: self.now, check_window: &check_window };
        let mut all = BTreeMap::<NodeId, Vec<MaintenanceView>>::new();
        for (order, cites) in self.state.maintenance(self.now) {
            let queue = LazyCell::new(|| Queue::of(&turns, &cites.digest));
            let round = order.round(&cites.digest, self.now);
            for node in order.nodes.iter().filter_map(|id| self.state.node(id)) {
                let blocked = order.task.operation().and_then(|operation| {
                    self.state.permit(&node.node, operation).filter(|it| it.request.order == Some(round))?;
                    blockers.words(&node.node, operation)
                });
                let (state, text) = match turns.progress(&node.node, &cites.digest) {
                    // Every task begins with this step, also those that evict no pod.
                    Some(progress)
                        if progress.step == qb_model::board::MaintenanceStep::Draining
                            && !order.task.disrupts()
                            && progress.text.is_empty() =>
                    {
                        ("waiting", "for the task to start".to_owned())
                    }
                    // A drained machine asks again before it installs or restarts.
                    Some(progress) if progress.text.is_empty() && !progress.step.is_final() => (
                        progress.step.word(),
                        blocked.map(|cause| format!("waits {cause}")).unwrap_or_default(),
                    ),
                    Some(progress) => (progress.step.word(), clean_line(&progress.text)),
                    None if order.task == Task::PowerOff
                        && turns.started_after(&node.node, &cites.digest) =>
                    {
                        ("done", "the machine was started after the order, and stays on".to_owned())
                    }
                    None if !self.board.answers(&node.node, self.now) => {
                        ("waiting", "for its agent to answer".to_owned())
                    }
                    None => ("waiting", queue.check(node).err().or(blocked).unwrap_or_default()),
                };
                let (name, task) = (order.name.to_string(), order.task.word().to_owned());
                all.entry(node.node).or_default().push(MaintenanceView {
                    name,
                    intent: cites.digest,
                    task,
                    state: state.to_owned(),
                    text,
                    until: order.until_ms,
                    every_days: order.every_days,
                });
            }
        }
        all
    }

    /// What keeps a node that answers from getting a permit for maintenance.
    pub(super) fn queued_maintenance(&self, node: &NodeId, blockers: &Blockers<'_>) -> Option<WaitingOn> {
        let mut operations = Operation::ALL.iter().filter(|operation| operation.is_maintenance());
        let wait = operations.find_map(|operation| blockers.waiting_on(node, *operation))?;
        self.board.answers(node, self.now).then_some(wait)
    }

    /// The step of maintenance that a node is at. One that should be back by now is called silent instead.
    pub(super) fn under_maintenance(&self, node: &NodeRecord) -> Option<WaitingOn> {
        let heard = self.board.get(&node.node)?;
        let progress = heard.report.maintenance.iter().find(|progress| !progress.step.is_final())?;
        let restarts = progress.step.is_away() && self.now.since(heard.at) < REBOOT_MS;
        let why = if progress.text.is_empty() {
            String::new()
        } else {
            format!(": {}", clean_line(&progress.text))
        };
        let text = format!("is {} for maintenance{why}", progress.step.word());
        (restarts || self.board.answers(&node.node, self.now))
            .then(|| WaitingOn::itself("node.maintenance", node.host.as_str(), text, progress.since))
    }

    pub(super) fn options(&self, cluster: &Cluster) -> Vec<String> {
        let all = held_options::in_force(self.state, &cluster.name).into_iter().flat_map(|set| set.options);
        all.map(|option| format!("{}={}", option.key, option.value)).collect()
    }

    pub(super) fn options_wait(&self, cluster: &Cluster, blockers: &Blockers<'_>) -> Option<String> {
        let (_, cites) = self.state.options(&cluster.name)?;
        let failure = self.state.members(&cluster.name).find_map(|member| {
            let mut measures = self.board.get(&member.node)?.report.measures.iter().flatten();
            let measure = measures.find(|measure| Metric::of(measure) == Some(Metric::OptionsStale))?;
            Some(clean_line(&format!("{} cannot apply them: {}", member.host, measure.detail)))
        });
        if failure.is_some() {
            return failure;
        }
        let queued = self.state.members(&cluster.name).find_map(|member| {
            let cause = blockers.words(&member.node, Operation::Options)?;
            // A node that is off catches up later.
            self.board.answers(&member.node, self.now).then(|| format!("{} waits {cause}", member.host))
        });
        if queued.is_some() {
            return queued;
        }
        let reports = self.state.members(&cluster.name).filter_map(|member| self.board.get(&member.node));
        match reports
            .flat_map(|heard| &heard.report.keeping)
            .filter(|one| one.cites == cites.digest)
            .max_by_key(|one| one.since)
        {
            Some(result) if result.is_applied() => None,
            Some(result) => Some(clean_line(&format!("{}; {}", result.text, result.remedy))),
            None => Some("the options are being applied, on one control plane node at a time".to_owned()),
        }
    }

    pub(super) fn grants(&self, cluster: &Cluster) -> Vec<GrantView> {
        let all = self.state.grants(&cluster.name, self.now).into_iter().map(|(grant, _)| GrantView {
            admin: grant.admin.to_string(),
            group: self.state.trust().sso_group(&grant.admin).map(|group| group.name.clone()),
            role: grant.role.clone(),
            namespace: grant.namespace.clone(),
            until: grant.until_ms,
        });
        all.collect()
    }
}
