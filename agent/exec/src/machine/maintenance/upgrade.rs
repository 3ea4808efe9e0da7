//! Drains this node before its cluster's upgrade reaches it, and lets it take pods again afterwards.

use qb_model::action::Action;
use qb_model::drain::{DrainKind, DrainOptions};
use qb_model::ids::Digest;
use serde::{Deserialize, Serialize};

use crate::host::clock;
use crate::host::files::rel_path;
use crate::nodes::drain::api::NodeApi;
use crate::nodes::drain::choices::verify_policy;
use crate::nodes::drain::state::{Drain, Replacements, Status};
use crate::nodes::drain::stored::DrainFile;
use crate::security::access::{CitedIntent, TrustGrounds};
use crate::service::exec::Exec;
use crate::service::progress::StepError;

/// The file, in the executor's directory. It exists from the cordon until its end.
const FILE: &str = "upgrade-drain.json";
/// The state of the drain. It has a file of its own, since release 0.2.0 reads at most 4 KiB of the other one.
const DRAIN_FILE: &str = "upgrade-drain-pods.json";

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
    /// without a controller stay unless the order says `force`, since an upgrade leaves containers running.
    ///
    /// # Errors
    /// The intent is not an upgrade of this node's cluster, the machine is held, the API does not answer, or the drain
    /// was taken back. It begins again by a later call, once its cause is gone.
    pub(crate) async fn drain_for_upgrade(
        &self,
        intent: &CitedIntent,
        grounds: &TrustGrounds,
        policy: Option<&CitedIntent>,
    ) -> Result<Option<String>, StepError> {
        let refused = |why: String| StepError::new(why, "qb audit verify");
        let trust = self.admins(grounds).map_err(|e| refused(e.to_string()))?;
        let upgrade = intent.verify(self, &trust, "order an upgrade", |action| {
            let choices = action.drain_choices();
            let Action::ClusterUpgrade { cluster, .. } = action.into_base() else { return None };
            Some((cluster, choices))
        });
        let (cluster, choices) = upgrade.map_err(refused)?;
        let policy = verify_policy(self, policy, &trust).map_err(refused)?;
        let options = DrainOptions::new(DrainKind::Upgrade, choices, policy).into();
        self.0.check_has_cluster(&cluster)?;
        self.0.check_not_only_watched()?;
        let before = self.upgrade_drain()?;
        if before.as_ref().is_some_and(|record| record.drained_for == Some(intent.cites.digest)) {
            return Ok(None);
        }
        self.0.check_not_held()?;
        let (mut api, order) = (NodeApi::own().await?, intent.cites.digest);
        let file = DrainFile { root: &self.0.root, path: DRAIN_FILE };
        let was_cordoned = match before {
            Some(record) => record.was_cordoned,
            None => {
                let was_cordoned = api.node().await?.is_cordoned() && self.left_cordon()?.is_none();
                file.remove()?;
                self.save_upgrade_drain(&Record { was_cordoned, drained_for: None })?;
                was_cordoned
            }
        };
        self.forget_left_cordon()?;
        let drain = match file.read()? {
            Some((of, drain)) if of == order => drain,
            Some((_, earlier)) => Drain::new(earlier.owns_cordon),
            None => Drain::new(!was_cordoned),
        };
        match api.drain(drain, &options, clock::now(), |drain| file.write(order, drain)).await? {
            Status::Drained => {
                self.save_upgrade_drain(&Record { was_cordoned, drained_for: Some(order) }).map(|()| None)
            }
            Status::Waiting(text) => Ok(Some(text)),
            Status::Blocked(report) => Ok(Some(report.text())),
            Status::TakenBack(report) => Err(StepError::new(report.text(), "")),
        }
    }

    /// Takes back the cordon of an upgrade, if there is one, and checks that the evicted pods are replaced.
    ///
    /// # Errors
    /// The API does not answer, or the replacements are not ready yet; the agent calls this until it succeeds. After the
    /// time limit it succeeds in any case, since a node can halt an upgrade only by rolling back.
    pub(crate) async fn end_upgrade_drain(&self) -> Result<(), StepError> {
        let Some(record) = self.upgrade_drain()? else { return Ok(()) };
        let (mut api, file) = (NodeApi::own().await?, DrainFile { root: &self.0.root, path: DRAIN_FILE });
        if let Some((order, mut drain)) = file.read()? {
            api.uncordon(&mut drain).await?;
            let replacements = api.replacements(&mut drain, clock::now()).await;
            file.write(order, &drain)?;
            match replacements? {
                Replacements::Ready => {}
                Replacements::Waiting(text) => return Err(StepError::new(text, "")),
                Replacements::TimedOut(text) => tracing::warn!("the upgrade continues, although {text}"),
            }
        } else if !record.was_cordoned {
            // Release 0.2.0 has drained this node.
            api.set_cordoned(false).await?;
        }
        self.0.root.remove(&rel_path(FILE)?).map_err(|e| StepError::disk(FILE, &e))?;
        file.remove()
    }
}
