//! The scheduler's queue (`qb site queue`), and its reasons for other views.

use std::cell::OnceCell;

use qb_model::NodeId;
use qb_model::plan::permits::{Blocker, Claim, Schedule, Status};
use qb_model::plan::why;
use qb_model::site::permit::Operation;
use qb_model::state::Cluster;
use qb_model::waiting::WaitingOn;
use qb_portal::view::{QueueEntryView, QueueView};

use super::SiteData;

/// Why requests for permits wait. The scheduler runs at most once, and only for a request that is not granted.
pub(super) struct Blockers<'a> {
    data: &'a SiteData<'a>,
    schedule: OnceCell<Schedule<'a>>,
}

impl<'a> Blockers<'a> {
    pub(super) fn new(data: &'a SiteData<'a>) -> Self {
        Self { data, schedule: OnceCell::new() }
    }

    fn schedule(&self) -> &Schedule<'a> {
        self.schedule.get_or_init(|| Schedule::of(self.data.state, self.data.board, self.data.now))
    }

    fn get(&self, node: &NodeId, operation: Operation) -> Option<&Blocker> {
        self.data.state.permit(node, operation).filter(|permit| !permit.is_granted)?;
        self.schedule().blocker(node, operation)
    }

    /// The cause, as words that follow "waits".
    pub(super) fn words(&self, node: &NodeId, operation: Operation) -> Option<String> {
        Some(self.get(node, operation)?.words(self.data.state))
    }

    /// The cause with its remedy.
    pub(super) fn waiting_on(&self, node: &NodeId, operation: Operation) -> Option<WaitingOn> {
        let (blocker, permit) = (self.get(node, operation)?, self.data.state.permit(node, operation)?);
        Some(self.schedule().waiting_on(blocker, self.data.host(node).as_str(), permit.since))
    }
}

impl SiteData<'_> {
    /// What disrupts machines now, or is next.
    pub(super) fn queue(&self) -> QueueView {
        let schedule = Schedule::of(self.state, self.board, self.now);
        let entries = schedule.claims().iter().map(|claim| {
            let (state, waiting_on) = match &claim.status {
                Status::Granted | Status::Running => ("running", None),
                Status::Due => ("waiting", None),
                Status::Waiting(blocker) => {
                    ("waiting", Some(schedule.waiting_on(blocker, claim.host.as_str(), claim.since)))
                }
                Status::Stalled => ("stalled", self.stalled_on(&claim.node)),
            };
            let (operation, (cancel_command, note)) = (claim.request.operation, self.cancellation(claim));
            let takes = operation.takes().iter().filter(|component| claim.takes(**component));
            QueueEntryView {
                node: claim.host.to_string(),
                cluster: claim.cluster.map(ToString::to_string),
                operation: operation.word().to_owned(),
                takes: takes.map(|component| component.word().to_owned()).collect(),
                state: state.to_owned(),
                since: claim.since,
                waiting_on,
                cancel_command,
                cancel_note: note.to_owned(),
            }
        });
        QueueView { v: 1, complete: self.state.uses_permits(), entries: entries.collect() }
    }

    fn stalled_on(&self, node: &NodeId) -> Option<WaitingOn> {
        let record = self.state.node(node)?;
        why::of_node(self.state, self.board, record, self.now).or_else(|| self.never_reported(record))
    }

    /// The command that cancels a claim's order with what it does, or why there is none.
    fn cancellation(&self, claim: &Claim<'_>) -> (Option<String>, &'static str) {
        const HALTS_UPGRADE: &str = "No further node is upgraded.";
        let (state, now) = (self.state, self.now);
        let halt_maintenance = || {
            let mut orders = state.maintenance(now).into_iter();
            let own =
                orders.find(|(order, cites)| Some(order.round(&cites.digest, now)) == claim.request.order);
            own.map(|(order, _)| format!("qb node halt {}", order.name))
        };
        let unless_ended = |command: Option<String>, note: &'static str| match command {
            Some(_) => (command, note),
            None => (
                None,
                "Its order has already ended or halted. The machine finishes or undoes its current step.",
            ),
        };
        match claim.request.operation {
            Operation::Drain | Operation::Reboot | Operation::Update => unless_ended(
                halt_maintenance(),
                "A running drain is undone, and a running update or reboot completes.",
            ),
            Operation::PowerOff => {
                (halt_maintenance(), "A machine that is already shutting down has to be switched on by hand.")
            }
            Operation::Upgrade => {
                let rolling = claim.cluster.filter(|name| state.cluster(name).is_some_and(is_rolling));
                unless_ended(rolling.map(|name| format!("qb cluster halt {name}")), HALTS_UPGRADE)
            }
            Operation::AgentUpgrade => {
                let rolling = state.agent_upgrade().filter(|upgrade| upgrade.rolling());
                unless_ended(rolling.map(|_| "qb agent stop".to_owned()), HALTS_UPGRADE)
            }
            Operation::Join => (
                claim.cluster.map(|name| format!("qb cluster detach {name} {}", claim.host)),
                "The machine returns to the pool.",
            ),
            Operation::Detach => (
                None,
                "A detach cannot be cancelled, because the site has already recorded that the node leaves. Attach a machine afterwards.",
            ),
            Operation::Options => {
                (None, "Nodes always apply the newest options. Set the earlier values with `qb cluster set`.")
            }
            Operation::Groups => (
                None,
                "Nodes always apply the newest settings of their groups. Change them back with `qb cluster group`.",
            ),
            Operation::Registries => (
                None,
                "Nodes always apply the newest registry settings. Change them back with `qb cluster registry`, or the proxy with `qb cluster set`.",
            ),
            Operation::Rotation => (
                None,
                "A rotation cannot be cancelled, because nodes may already depend on the new authorities.",
            ),
            Operation::Renewal => {
                (None, "A renewal cannot be cancelled, because the certificates would expire.")
            }
            Operation::Restore => {
                (None, "A restore cannot be cancelled, because etcd's data may already be replaced.")
            }
        }
    }
}

fn is_rolling(cluster: &Cluster) -> bool {
    cluster.upgrade.as_ref().is_some_and(|upgrade| upgrade.rolling())
}
