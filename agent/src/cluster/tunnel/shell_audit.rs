//! Enters the records of shell sessions in the audit. They wait in a file, since repairing a site without a leader often
//! ends with a restart. A crash just after a record was entered has it entered twice.

use std::time::Duration;

use qb_model::assignment::NodeResult;
use qb_model::grant::AccessRecord;
use qb_model::limits::ACCESS_RECORDS;
use tokio::sync::{Mutex, watch};

use super::Tunnels;
use crate::context::node::Node;
use crate::monitor::saved;

const FILE: &str = "shell-audit";
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// With this many waiting records, no further session is opened.
const WAITING: usize = 10_000;

/// The records that are not in the log yet, oldest first.
pub(super) struct Queue {
    records: watch::Sender<Vec<AccessRecord>>,
    saving: Mutex<()>,
}

impl Queue {
    pub(super) fn load(node: &Node) -> Self {
        Self {
            records: watch::Sender::new(saved::load(&node.config.state.join(FILE))),
            saving: Mutex::new(()),
        }
    }

    pub(super) fn is_full(&self) -> bool {
        self.records.borrow().len() >= WAITING
    }

    /// Adds a record. If the disk is full, it waits in memory only, and the journal says so.
    pub(super) async fn push(&self, node: &Node, record: AccessRecord) {
        node.events.publish(node.site_now(), "node", node.facts().host.as_str(), record.to_string());
        self.change(node, |records| records.push(record)).await;
    }

    /// Returns when a record that was pushed is in the log.
    pub(super) async fn entered(&self, record: &AccessRecord) {
        // This cannot fail while `self` has the sender.
        let _ = self.records.subscribe().wait_for(|records| !records.contains(record)).await;
    }

    async fn change(&self, node: &Node, change: impl FnOnce(&mut Vec<AccessRecord>)) {
        let _one_at_a_time = self.saving.lock().await;
        self.records.send_modify(change);
        let records = self.records.borrow().clone();
        saved::save(node.config.state.join(FILE), records).await;
    }
}

/// Submits waiting records until it is dropped.
pub(super) async fn run(tunnels: &Tunnels) {
    let (queue, node) = (&tunnels.shell_audit, &tunnels.node);
    let (mut waiting, mut state) = (queue.records.subscribe(), node.state.clone());
    while waiting.wait_for(|records| !records.is_empty()).await.is_ok() {
        // A restore can return the site to a level that has no such records.
        if state.wait_for(|state| state.feature_level() >= 4).await.is_err() {
            return;
        }
        let batch = Vec::from_iter(waiting.borrow().iter().take(ACCESS_RECORDS).cloned());
        let count = batch.len();
        match tunnels.commands.submit(None, &NodeResult::Access(batch)).await {
            // Only this task removes records; others append.
            Ok(()) => queue.change(node, |records| drop(records.drain(..count))).await,
            Err(why) => {
                tracing::debug!("cannot submit the records of shell sessions: {why}");
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
    }
}
