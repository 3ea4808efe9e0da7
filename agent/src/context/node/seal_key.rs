//! The node's seal key, which it learns from the status of its executor.

use std::sync::Arc;

use qb_model::statement::{SealKeyRecord, SignedBytes, Statement as _};
use qb_model::{Millis, SealKey};

use super::Node;

impl Node {
    /// The public key with which others seal secrets for this node; `None` until the executor has sent it.
    pub fn seal_key(&self) -> Option<SealKey> {
        self.exec.get()?.seal_key()
    }

    /// Waits until the executor has sent the node's seal key, or the agent ends.
    pub async fn wait_seal_key(&self) {
        let Some(exec) = self.exec.get() else { return };
        let mut status = exec.link();
        if status.borrow().seal_key.is_none() {
            tracing::info!(
                "waiting for the executor, whose key this node needs before it can ask to be admitted"
            );
        }
        tokio::select! {
            // The sender lives as long as the node.
            _ = status.wait_for(|status| status.seal_key.is_some()) => {}
            () = self.cancel.cancelled() => {}
        }
    }

    /// The node's seal key, signed by the node itself; `None` until the executor has sent the key.
    pub fn seal_record(&self) -> Option<SignedBytes> {
        let record = SealKeyRecord {
            v: 1,
            site: self.enrolment.site,
            node: self.id(),
            key: self.seal_key()?,
            seq: 1,
            not_after: Millis(u64::from(u32::MAX) * 1_000),
        };
        Some(record.sign(&self.identity.key))
    }

    /// Requests the status of a separate executor regularly, for as long as the agent runs.
    pub async fn watch_executor(self: Arc<Self>) {
        let Some(exec) = self.exec.get() else { return };
        while let Some(pause) = exec.refresh_status().await {
            tokio::select! {
                () = self.next_round(pause) => {}
                () = self.cancel.cancelled() => return,
            }
        }
    }
}
