//! Replaces a cluster's certificate authorities and its key for service accounts. The site says which step is due
//! (`qb_model::state::RotationStep`); an executor verifies the order, and takes each step once and in sequence.
//!
//! | file | what |
//! |---|---|
//! | `mod.rs` | in the executor: the requests |
//! | `record.rs` | how far this node is, and the new keys until they are in use |
//! | `keys.rs` | makes the new keys, and seals them to another executor |
//! | `certificates.rs` | signs and checks certificates. Pure |
//! | `files.rs` | in the helper: what a step writes below `/etc/kubernetes` |
//! | `on_host.rs` | in the helper: takes a step, and restarts the control plane |
//! | `kubelet.rs` | in the helper: new certificates for the kubelet, and new tokens for its pods |
//! | `objects.rs` | in the helper: Secrets, ConfigMaps and the cluster's own pods |

pub(crate) mod certificates;
mod files;
mod keys;
mod kubelet;
pub(crate) mod objects;
pub(crate) mod on_host;
pub(crate) mod record;
#[cfg(test)]
mod tests;

use std::path::Path;
use std::time::Duration;

use qb_drivers::kubeadm::{API_SERVER_PORT, upkeep};
use qb_model::action::{Action, Audience, NodeRole};
use qb_model::assignment::Citation;
use qb_model::ids::{Generation, Name};
use qb_model::state::RotationStep;
use qb_model::statement::{SealKeyRecord, SignedBytes};
use qb_model::trust::TrustState;
use serde::{Deserialize, Serialize};
use tokio_util::sync::CancellationToken;

use crate::etcd::backup::BackupRequest;
use crate::host::clock;
use crate::host::cluster_dir::cluster_dir;
use crate::host::dir::Dir;
use crate::host::jobs::order::{HostJob, Lane, Work};
use crate::host::jobs::runner::Task;
use crate::kubernetes::control_plane::ControlPlane;
use crate::lifecycle::join::JOIN_LIFE_MS;
use crate::security::access::{AccessError, CitedIntent, TrustGrounds};
use crate::security::seal::{self, SealContext, SealedSecret};
use crate::service::exec::Exec;
use crate::service::progress::{StageError, StepError};
use certificates::AGAIN;
use keys::Keys;
use record::Record;
pub use record::RotationTurn;

/// The purpose of the new keys, in the context that they are sealed with.
const PURPOSE: &str = "rotation";
/// For how long a step may make no progress. Its own waits end sooner.
const JOB_LIMIT: Duration = Duration::from_secs(900);

/// Names a rotation. Everything in it is verified.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RotationOrder {
    /// Proof of who the administrators are.
    pub grounds: TrustGrounds,
    /// The intent that began it.
    pub intent: CitedIntent,
}

/// A member that is to get the new keys. A control plane node is verified, its role as far as its intent names it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RotationRecipient {
    /// Its [`SealKeyRecord`], signed by itself.
    pub seal: SignedBytes,
    /// The intent that attached it.
    pub attached: CitedIntent,
    /// A worker gets the new certificate only.
    pub role: NodeRole,
}

/// A rotation that owners signed.
pub(crate) struct VerifiedRotation {
    trust: TrustState,
    cluster: Name,
    cites: Citation,
    /// The cluster's directory.
    dir: Dir,
}

fn root() -> Result<Dir, StepError> {
    Dir::open(Path::new("/")).map_err(|e| StepError::disk("/", &e))
}

impl Exec {
    /// Verifies that owners ordered a rotation of this machine's cluster.
    ///
    /// # Errors
    /// The trust log or the intent is invalid, or is about something else.
    pub(crate) fn verify_rotation(&self, order: &RotationOrder) -> Result<VerifiedRotation, String> {
        let trust = self.admins(&order.grounds).map_err(|e| e.to_string())?;
        let cluster =
            order.intent.verify(self, &trust, "rotate certificate authorities", |action| match action {
                Action::ClusterRotateCa { cluster, .. } => Some(cluster),
                _ => None,
            });
        let cluster = cluster.map_err(|why| AccessError::Intent(why).to_string())?;
        self.0.check_has_cluster(&cluster).map_err(|e| e.text)?;
        let at = cluster_dir(&cluster).map_err(|e| e.to_string())?;
        let dir = self.0.root.sub(&at).map_err(|e| format!("cannot open {at}: {e}"))?;
        Ok(VerifiedRotation { trust, cluster, cites: order.intent.cites, dir })
    }

    /// Takes a step, unless it is taken. Returns the certificate of the new authority, or none if this node needs the keys
    /// from another one.
    ///
    /// # Errors
    /// What failed or is waited for. The next call goes on from there.
    pub(crate) async fn rotate(
        &self,
        rotation: VerifiedRotation,
        turn: RotationTurn,
        stop: &CancellationToken,
    ) -> Result<Option<Vec<u8>>, StageError> {
        let failed = |error| StageError::of_one_step("rotate the certificate authorities", error);
        let authority = self.take_rotation_step(&rotation, &turn).await.map_err(failed)?;
        if turn.step == RotationStep::Finish {
            // Every earlier backup has the old keys. One that fails has an alert of its own.
            let asked = upkeep::upgrade_request(rotation.cites.digest);
            _ = self.back_up(BackupRequest { cluster: rotation.cluster, asked }, stop).await;
        }
        Ok(authority.map(String::into_bytes))
    }

    async fn take_rotation_step(
        &self,
        rotation: &VerifiedRotation,
        turn: &RotationTurn,
    ) -> Result<Option<String>, StepError> {
        let VerifiedRotation { cluster, cites, dir, .. } = rotation;
        // Orders, options and renewals change the same files.
        let _running = self.0.running.lock().await;
        self.0.check_not_held()?;
        let control = ControlPlane::find(&self.0, cluster);
        let record = Record::read(dir)?;
        match record::decide(record.as_ref(), cites, turn, control.is_some())? {
            record::Next::Nothing => return Ok(record.map(|record| record.authority)),
            record::Next::Fetch => {
                let Some(sealed) = &turn.keys else { return Ok(None) };
                let opened = seal::open(sealed, &self.0.config.seal_secret);
                let opened = opened.map_err(|_| StepError::new("the new keys cannot be opened", AGAIN))?;
                let keys = Keys::verify(&opened, &root()?, &cites.digest)?;
                if keys.authority().as_bytes() != turn.authority || keys.are_all() != control.is_some() {
                    return Err(StepError::new("another node sent other keys than this one needs", AGAIN));
                }
                record::begin(dir, *cites, &keys, false)?;
            }
            record::Next::Take => {
                let own = control.map(|node| node.own_member()).transpose()?;
                let server = own.map(|own| format!("{}:{API_SERVER_PORT}", own.address));
                let job =
                    HostJob::new(cluster.clone(), Work::Rotation { cites: *cites, step: turn.step, server });
                let task = Task { lane: Lane::Options, title: "rotate certificates", job, limit: JOB_LIMIT };
                self.planned_restart(cluster, self.0.run_job(task)).await?;
            }
        }
        Ok(Some(Record::read(dir)?.ok_or_else(|| StepError::damaged(record::FILE))?.authority))
    }

    /// Seals the new keys to another member's executor.
    ///
    /// # Errors
    /// The recipient is not a member in that role or was revoked, or this node has no keys to hand over.
    pub(crate) fn hand_over_rotation(
        &self,
        order: &RotationOrder,
        to: &RotationRecipient,
    ) -> Result<SealedSecret, String> {
        let VerifiedRotation { trust, cluster, cites, dir } = self.verify_rotation(order)?;
        let key = to
            .seal
            .open::<SealKeyRecord>()
            .map_err(|_| "the node's seal key record is not valid")?
            .into_value();
        // The agent has this node's own key, and could sign any record with it.
        let sender = self.node().filter(|own| *own != key.node).ok_or("a node gets no keys from itself")?;
        if key.site != trust.site() || key.not_after <= clock::now() {
            return Err(
                "the node's seal key has expired or is for another site: restart its agent".to_owned()
            );
        }
        let is_control_plane = to.role == NodeRole::ControlPlane;
        // What a worker gets is public.
        if is_control_plane {
            self.check_recipient(&trust, (&cluster, Audience::ControlPlane), (key.node, &to.attached))?;
        }
        let signed = || {
            let record =
                Record::read(&dir)?.filter(|own| own.cites == cites && own.taken == RotationStep::Keys);
            record.ok_or_else(|| StepError::new("this node has no new keys to hand over", AGAIN))?;
            record::keys(&dir)?.signed(&root()?, &cites.digest, is_control_plane)
        };
        let context = SealContext {
            site: trust.site(),
            epoch: crate::lifecycle::join::EPOCH,
            purpose: PURPOSE.parse().map_err(|_| "the purpose is not a name")?,
            cluster,
            generation: Generation(cites.index),
            sender,
            recipient: key.node,
            seal_seq: key.seq,
            expires_ms: clock::now().plus(JOIN_LIFE_MS),
        };
        seal::seal(context, &key.key, &signed().map_err(|e| e.text)?).map_err(|e| e.to_string())
    }
}
