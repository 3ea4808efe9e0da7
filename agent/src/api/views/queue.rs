//! The scheduler's queue (`qb site queue`), and its reasons for other views.

use std::cell::OnceCell;

use qb_model::NodeId;
use qb_model::orders::queue::{self, Subject};
use qb_model::plan::cancellation::RunningOrders;
use qb_model::plan::permits::{Blocker, Claim, Schedule, Status};
use qb_model::plan::why;
use qb_model::site::permit::Operation;
use qb_model::state::{Cluster, Queued};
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
                Status::Stalled => {
                    ("stalled", Some(self.stalled_on(&claim.node).unwrap_or_else(|| stalled(claim))))
                }
            };
            let (operation, (cancel_command, note)) = (claim.request.operation, self.cancellation(claim));
            let takes = operation.takes().iter().filter(|component| claim.takes(**component));
            QueueEntryView {
                node: Some(claim.host.to_string()),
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
        let orders = self.state.queued();
        let entries = entries.chain(orders.iter().map(|order| self.queued_order(order))).collect();
        QueueView { v: 1, complete: self.state.uses_permits(), entries }
    }

    fn queued_order(&self, order: &Queued<'_>) -> QueueEntryView {
        // Of the orders that can wait, only a release disrupts nothing.
        let operation = order.intent.action.operations().first().copied();
        QueueEntryView {
            node: None,
            cluster: match queue::of(&order.intent) {
                Some(Subject::Cluster(name)) => Some(name.to_string()),
                _ => None,
            },
            operation: operation.map_or("release", Operation::word).to_owned(),
            takes: Vec::new(),
            state: "queued".to_owned(),
            since: order.entry.since,
            waiting_on: Some(crate::site::queue::waiting_on(self.state, self.board, order, self.now)),
            cancel_command: Some(format!("qb intent withdraw {}", order.entry.id)),
            cancel_note: "Its author or an owner can do that. It has changed nothing yet.".to_owned(),
        }
    }

    fn stalled_on(&self, node: &NodeId) -> Option<WaitingOn> {
        let record = self.state.node(node)?;
        why::of_node(self.state, self.board, record, self.now).or_else(|| self.never_reported(record))
    }

    /// The command that cancels a claim's order with what it does, or why there is none.
    fn cancellation(&self, claim: &Claim<'_>) -> (Option<String>, &'static str) {
        let (state, now) = (self.state, self.now);
        let mut orders = state.maintenance(now).into_iter();
        let own = orders.find(|(order, cites)| Some(order.round(&cites.digest, now)) == claim.request.order);
        let running = RunningOrders {
            host: claim.host.as_str(),
            cluster: claim.cluster,
            maintenance: own.map(|(order, _)| &order.name),
            is_cluster_upgrading: claim.cluster.and_then(|name| state.cluster(name)).is_some_and(is_rolling),
            are_agents_upgrading: state.agent_upgrade().is_some_and(|upgrade| upgrade.rolling()),
        };
        running.cancellation(claim.request.operation)
    }
}

/// The reason of a stalled claim whose machine reports no fault.
fn stalled(claim: &Claim<'_>) -> WaitingOn {
    let (host, noun) = (claim.host.as_str(), claim.request.operation.noun());
    let text = format!("has not finished its {noun}, which is overdue, failing or on hold");
    WaitingOn::person("permit.stalled", host, text, claim.since, ("operator", format!("qb node logs {host}")))
}

fn is_rolling(cluster: &Cluster) -> bool {
    cluster.upgrade.as_ref().is_some_and(|upgrade| upgrade.rolling())
}
