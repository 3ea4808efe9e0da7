//! Takes other nodes out of this node's cluster. The leader requests it, the executor verifies the order
//! against signed intents, and the result is submitted to the log. If the agent is stopped in between, the
//! leader requests it again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use qb_exec::{RemovalRequest, StepProgress, StepState};
use qb_model::assignment::{Assignment, NodeResult};
use qb_model::board::{MAX_REMOVALS, RemovalProgress, Unfinished};
use qb_model::{Name, NodeId};
use tokio::sync::watch;

use super::grounds::grounds;
use super::standing::drain_policy;
use crate::context::events;
use crate::context::node::Node;
use crate::messages::Removal;
use crate::site::node_commands::NodeCommands;

/// How long this node waits until its own copy of the state shows the order to take a node out.
const CATCH_UP: Duration = Duration::from_secs(5);

/// Takes other nodes out of this node's cluster.
pub struct Drainer {
    /// The node.
    pub node: Arc<Node>,
    /// Submits the results.
    pub commands: Arc<NodeCommands>,
    /// The removals that are under way, for this node's reports.
    pub drains: Arc<Drains>,
}

/// The nodes that this one takes out of the cluster, or tried to, with the progress of each.
#[derive(Default)]
pub struct Drains(Mutex<BTreeMap<NodeId, Entry>>);

struct Entry {
    shown: RemovalProgress,
    runs: bool,
    /// Why the last attempt failed.
    failed: String,
}

impl Drains {
    /// The progress of every removal, for the node's report.
    pub fn shown(&self) -> Vec<RemovalProgress> {
        self.0.lock().values().map(|at| at.shown.clone()).collect()
    }

    /// Registers a removal. False if one of the same node runs already. When the limit is reached, an entry
    /// without a running attempt makes room, since the leader requests that removal again.
    fn register(&self, node: NodeId) -> Result<bool, String> {
        let mut all = self.0.lock();
        if all.len() >= MAX_REMOVALS && !all.contains_key(&node) {
            let idle = all.iter().find(|(_, at)| !at.runs).map(|(idle, _)| *idle);
            let idle = idle.ok_or_else(|| {
                format!(
                    "this node is already removing {MAX_REMOVALS} others from its cluster: try again later"
                )
            })?;
            all.remove(&idle);
        }
        let at = all.entry(node).or_insert_with(|| Entry {
            shown: RemovalProgress {
                node,
                since: events::now(),
                title: "starting".to_owned(),
                text: String::new(),
                remedy: String::new(),
            },
            runs: false,
            failed: String::new(),
        });
        Ok(!std::mem::replace(&mut at.runs, true))
    }

    fn show(&self, node: &NodeId, title: &str, state: Unfinished<'_>) {
        if let Some(at) = self.0.lock().get_mut(node) {
            let (title, (text, remedy)) = (title.to_owned(), state.encode());
            at.shown = RemovalProgress { title, text, remedy, ..at.shown.clone() };
        }
    }

    /// Shows why an attempt failed. True if the previous attempt did not fail for the same reason.
    fn fail(&self, node: &NodeId, title: &str, text: &str, remedy: &str) -> bool {
        self.show(node, title, Unfinished::decode(text, remedy));
        let mut all = self.0.lock();
        all.get_mut(node).is_some_and(|at| std::mem::replace(&mut at.failed, text.to_owned()) != text)
    }

    /// Marks an attempt as ended. Its error stays visible until the next attempt.
    fn end_attempt(&self, node: &NodeId) {
        if let Some(at) = self.0.lock().get_mut(node) {
            at.runs = false;
        }
    }

    /// Removes the entries that `keep` rejects, except those with a running attempt.
    fn retain(&self, keep: impl Fn(&NodeId) -> bool) {
        self.0.lock().retain(|node, at| at.runs || keep(node));
    }
}

/// Starts to take a node out of the cluster, if the state has an order for it. Does not wait for the end.
///
/// # Errors
/// The state has no such order, or too many removals run.
pub async fn start(drainer: &Arc<Drainer>, request: Removal) -> Result<(), String> {
    let me = drainer.node.id();
    let Removal { cluster, node: leaving } = request;
    if !drainer.node.wait_state(CATCH_UP, |s| s.removal_order(&cluster, &leaving, &me).is_some()).await {
        return Err(format!("this node has no order to remove a node from cluster {cluster}"));
    }
    let state = drainer.node.site();
    let open = |n: &NodeId| state.clusters().values().any(|c| c.removals.contains_key(n));
    drainer.drains.retain(open);
    let Some(order) = state.removal_order(&cluster, &leaving, &me) else { return Ok(()) };
    if drainer.drains.register(leaving)? {
        let task_drainer = drainer.clone();
        drainer.node.tasks.spawn(async move {
            drain(&task_drainer, &cluster, order).await;
            task_drainer.node.report_now.notify_one();
        });
    }
    Ok(())
}

async fn drain(drainer: &Arc<Drainer>, cluster: &Name, order: Assignment) {
    let leaving = order.node;
    let gone = |s: &qb_model::state::SiteState| {
        s.cluster(cluster).is_none_or(|c| !c.removals.contains_key(&leaving))
    };
    let mut state = drainer.node.state.clone();
    tokio::select! {
        result = carry_out(drainer, order) => {
            if let Err((title, text, remedy)) = result
                // It is retried again and again: the same failure is logged only once.
                && drainer.drains.fail(&leaving, &title, &text, &remedy)
                && Unfinished::decode(&text, &remedy).has_failed()
            {
                let host = drainer.node.facts().host;
                tracing::warn!(%cluster, node = %leaving, "{title}: {text}");
                let text = format!("cannot remove a node from cluster {cluster}: {text}");
                drainer.node.events.publish(events::now(), "step", host.as_str(), text);
            }
        }
        // Another member took the node out, or the cluster was deleted.
        _ = state.wait_for(|s| gone(s)) => {}
        () = drainer.node.cancel.cancelled() => {}
    }
    drainer.drains.end_attempt(&leaving);
    let state = drainer.node.site();
    drainer.drains.retain(|n| state.clusters().values().any(|c| c.removals.contains_key(n)));
}

/// Has the executor take the node out and submits the result. An error holds the title of the step, what
/// failed and the remedy.
async fn carry_out(drainer: &Arc<Drainer>, order: Assignment) -> Result<(), (String, String, String)> {
    let at = |title: &str, text: String, remedy: &str| (title.to_owned(), text, remedy.to_owned());
    let exec = drainer
        .node
        .exec
        .get()
        .ok_or_else(|| at("start", "the executor is not up".into(), "wait a moment"))?;
    let state = drainer.node.site();
    let drain_policy = drain_policy(exec.remote(), &state).await;
    let grounds =
        grounds(&state, &order).map_err(|why| at("verify the order", why.to_owned(), "qb audit verify"))?;
    let (leaving, generation) = (order.node, order.generation);
    let (progress, shown) = watch::channel(Vec::new());
    let publisher = drainer.node.tasks.spawn(publish_progress(drainer.clone(), leaving, shown));
    let done = exec.remove_node(RemovalRequest { order, grounds, drain_policy }, progress).await;
    // The task ends by itself once the sender is dropped.
    let _ = publisher.await;
    done.map_err(|e| (e.title, e.text, e.remedy))?;
    let result = NodeResult::Removed { node: leaving, generation };
    drainer
        .commands
        .submit(None, &result)
        .await
        .map_err(|why| at("report the result to the site", why, "qb site status"))
}

/// Copies the executor's progress into the node's report.
async fn publish_progress(
    drainer: Arc<Drainer>,
    leaving: NodeId,
    mut shown: watch::Receiver<Vec<StepProgress>>,
) {
    while shown.changed().await.is_ok() {
        let steps = shown.borrow_and_update().clone();
        // A new attempt has no details while it waits: the reason of the previous one stays visible. A failure is
        // shown when the attempt ends, together with its remedy.
        let open = |s: &&StepProgress| {
            !matches!(s.state, StepState::Done | StepState::Waiting | StepState::Failed)
                && !s.detail.is_empty()
        };
        if let Some(step) = steps.iter().find(open) {
            drainer.drains.show(&leaving, &step.title, Unfinished::Waiting(&step.detail));
            drainer.node.report_now.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_at_a_time_of_each_and_bounded() {
        let drains = Drains::default();
        let node = |n: usize| NodeId([n as u8; 32]);
        assert_eq!(drains.register(node(1)), Ok(true));
        assert_eq!(drains.register(node(1)), Ok(false), "it runs");
        drains.show(&node(1), "drain", Unfinished::Waiting("a budget holds web-1"));
        drains.end_attempt(&node(1));
        assert_eq!(drains.shown()[0].text, "a budget holds web-1");
        assert_eq!(drains.register(node(1)), Ok(true), "and again");
        for n in 2..=MAX_REMOVALS {
            assert_eq!(drains.register(node(n)), Ok(true));
        }
        assert!(drains.register(node(99)).is_err());
        assert_eq!(drains.register(node(1)), Ok(false));
        drains.end_attempt(&node(1));
        drains.retain(|_| false);
        assert_eq!(drains.shown().len(), MAX_REMOVALS - 1, "those that run stay");
    }

    #[test]
    fn those_that_wait_for_another_try_hold_up_nobody_and_say_why_once() {
        let drains = Drains::default();
        let node = |n: usize| NodeId([n as u8; 32]);
        for n in 1..=MAX_REMOVALS {
            assert_eq!(drains.register(node(n)), Ok(true));
        }
        let fails = |why| drains.fail(&node(1), "drain", why, "make room");
        assert!(fails("a budget holds web-1") && !fails("a budget holds web-1"));
        assert!(fails("a budget holds web-2"));
        drains.end_attempt(&node(1));
        assert_eq!(drains.register(node(99)), Ok(true));
        assert_eq!(drains.shown().len(), MAX_REMOVALS);
    }
}
