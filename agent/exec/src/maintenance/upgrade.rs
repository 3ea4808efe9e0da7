//! Drains this node before its cluster's upgrade reaches it, and lets it take pods again afterwards.

use qb_model::action::Action;
use qb_model::assignment::signed_intent;
use qb_model::ids::Digest;
use serde::{Deserialize, Serialize};

use super::pods::OwnNode;
use crate::access::{CitedIntent, TrustGrounds};
use crate::exec::Exec;
use crate::host::files::rel_path;
use crate::progress::StepError;

/// The file, in the executor's directory. It exists from the cordon until its end.
const FILE: &str = "upgrade-drain.json";

#[derive(Serialize, Deserialize)]
struct Record {
    /// Whether the node was cordoned before, and so stays.
    was_cordoned: bool,
    /// The upgrade for which all pods have gone. An attempt that follows does not ask the API, which may be down then.
    drained_for: Option<Digest>,
}

impl Exec {
    fn upgrade_drain(&self) -> Result<Option<Record>, StepError> {
        let bytes = self.0.root.read(&rel_path(FILE)?, 4_096).map_err(|e| StepError::disk(FILE, &e))?;
        bytes.map(|bytes| serde_json::from_slice(&bytes).map_err(|_| StepError::damaged(FILE))).transpose()
    }

    fn save_upgrade_drain(&self, record: &Record) -> Result<(), StepError> {
        let bytes = serde_json::to_vec(record).map_err(|_| StepError::damaged(FILE))?;
        self.0.root.write(&rel_path(FILE)?, &bytes, 0o600).map_err(|e| StepError::disk(FILE, &e))
    }

    /// Cordons this node and asks once for its pods to go. Returns what is waited for; none when it is drained. Pods
    /// without a controller stay, since an upgrade leaves containers running.
    ///
    /// # Errors
    /// The intent is no upgrade of this node's cluster, the machine is held, or the API does not answer.
    pub(crate) async fn drain_for_upgrade(
        &self,
        intent: &CitedIntent,
        grounds: &TrustGrounds,
    ) -> Result<Option<String>, StepError> {
        let refused = |why: String| StepError::new(why, "qb audit verify");
        let trust = self.admins(grounds).map_err(|e| refused(e.to_string()))?;
        match signed_intent(&intent.envelope, &trust, &intent.cites, intent.at).map_err(refused)?.action {
            Action::ClusterUpgrade { cluster, .. } => self.0.check_has_cluster(&cluster)?,
            other => return Err(refused(format!("{} orders no upgrade", other.name()))),
        }
        let before = self.upgrade_drain()?;
        if before.as_ref().is_some_and(|record| record.drained_for == Some(intent.cites.digest)) {
            return Ok(None);
        }
        self.0.check_not_held()?;
        let mut node = OwnNode::open().await?;
        let was_cordoned = before.as_ref().map_or(node.is_cordoned(), |record| record.was_cordoned);
        if before.is_none() {
            self.save_upgrade_drain(&Record { was_cordoned, drained_for: None })?;
        }
        node.set_cordoned(true).await?;
        let left = node.evict(false).await?;
        if left.is_none() {
            self.save_upgrade_drain(&Record { was_cordoned, drained_for: Some(intent.cites.digest) })?;
        }
        Ok(left)
    }

    /// Takes back the cordon of an upgrade, if there is one.
    ///
    /// # Errors
    /// The API does not answer.
    pub(crate) async fn end_upgrade_drain(&self) -> Result<(), StepError> {
        let Some(record) = self.upgrade_drain()? else { return Ok(()) };
        OwnNode::open().await?.set_cordoned(record.was_cordoned).await?;
        self.0.root.remove(&rel_path(FILE)?).map(drop).map_err(|e| StepError::disk(FILE, &e))
    }
}
