//! Replaces this node's damaged etcd member from the other members, by an order or by healing.
//!
//! | file | what |
//! |---|---|
//! | `mod.rs` | in the executor: who may ask for it, how often, and the permit |
//! | `job.rs` | what the executor hands to the helper |
//! | `on_host.rs` | in the helper: the checks, the backup and the change of members |
//! | `corruption.rs` | in the helper: etcd's alarm `CORRUPT`, and whose data differs |
//! | `etcdctl.rs` | in the helper: asks etcd's members |
//! | `damage.rs` | in the executor: has the data of an unwell member checked, for the node's report |

mod corruption;
pub(crate) mod damage;
mod etcdctl;
pub(crate) mod job;
pub(crate) mod on_host;
#[cfg(test)]
mod tests;

use std::net::IpAddr;

use qb_model::action::Action;
use qb_model::board::{ReplacementProgress, ReplacementState};
use qb_model::ids::{Digest, Millis, Name};
use qb_model::site::permit::{Operation, Phase, Request};
use qb_model::statement::SignedBytes;
use serde::{Deserialize, Serialize};
use tokio_util::sync::CancellationToken;

use self::job::{Cause, Job};
use crate::config::options::stored::{read, write};
use crate::etcd::backup::TIME_LIMIT;
use crate::host::dir::Dir;
use crate::host::jobs::order::{HostJob, Lane, Outcome, Work};
use crate::host::jobs::runner::Task;
use crate::kubernetes::control_plane::ControlPlane;
use crate::security::access::{AccessError, CitedIntent, TrustGrounds};
use crate::service::exec::Exec;
use crate::service::progress::{StageError, StepError};

/// The [`Record`], in the cluster's directory.
const FILE: &str = "etcd-replacement.json";
const TITLE: &str = "replace the etcd member";

/// What may justify a replacement. With neither intent, only an interrupted one continues.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplaceRequest {
    /// The cluster.
    pub cluster: Name,
    /// A `cluster.etcd.replace` for this node.
    pub order: Option<CitedIntent>,
    /// The `heal.etcd` that is in force.
    pub healing: Option<CitedIntent>,
    /// Where to ask for etcd's members. These are not trusted: whoever answers needs a certificate of etcd's authority.
    pub others: Vec<IpAddr>,
    /// Proof of who the administrators are.
    pub grounds: TrustGrounds,
    /// The node's seal key record, which proves which node this is.
    pub own: SignedBytes,
}

/// A request whose intents were verified.
pub(crate) struct VerifiedReplacement(ReplaceRequest);

/// A replacement that may have changed something. It is finished even if its intent has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Begun {
    cause: Cause,
    /// etcd's id of the damaged member; none if somebody had removed it already.
    old: Option<u64>,
    /// Names the directory with its files.
    at: Millis,
}

/// What outlasts a crash. Only the helper writes it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Record {
    begun: Option<Begun>,
    /// The last order that has ended, and how.
    ended: Option<(Digest, ReplacementState)>,
    /// The last intent under which healing has begun a replacement.
    healed: Option<Digest>,
}

impl Record {
    fn read(dir: &Dir) -> Result<Self, StepError> {
        let Some(text) = read(dir, FILE)? else { return Ok(Self::default()) };
        serde_json::from_str(&text).map_err(|_| StepError::damaged(FILE))
    }

    fn write(&self, dir: &Dir) -> Result<(), StepError> {
        write(dir, FILE, &serde_json::to_string(self).map_err(|_| StepError::damaged(FILE))?)
    }

    /// Forgets an unfinished replacement before a restore, which a damaged record must not hold up.
    pub(super) fn abandon(dir: &Dir) -> Result<(), StepError> {
        match Self::read(dir) {
            Ok(Self { begun: None, .. }) => Ok(()),
            record => Self { begun: None, ..record.unwrap_or_default() }.write(dir),
        }
    }

    /// What there is to do. Each intent replaces the member once at most; a new order takes over unfinished work.
    fn due(&self, order: Option<Digest>, healing: Option<Digest>) -> Option<Cause> {
        let order = order.filter(|new| self.ended.is_none_or(|(last, _)| last != *new));
        let healing = healing.filter(|new| self.healed != Some(*new));
        order.map(Cause::Order).or(self.begun.map(|begun| begun.cause)).or(healing.map(Cause::Healing))
    }
}

impl Exec {
    /// Whether this node's etcd member has failed its last probes.
    pub(super) fn is_etcd_silent(&self, cluster: &Name) -> bool {
        self.0.watched.lock().get(cluster).is_some_and(|observed| observed.store_is_silent())
    }

    pub(crate) fn verify_replacement(
        &self,
        mut request: ReplaceRequest,
    ) -> Result<VerifiedReplacement, AccessError> {
        request.healing.take_if(|_| !self.is_etcd_silent(&request.cluster));
        if let Some(order) = &request.order {
            let (own, trust) = (self.claim(&request.own)?, self.admins(&request.grounds)?);
            let verified = order.verify(self, &trust, "replace this node's etcd member", |action| {
                matches!(action, Action::ClusterEtcdReplace(it) if it.node == own && it.cluster == request.cluster).then_some(())
            });
            verified.map_err(AccessError::Intent)?;
        }
        if let Some(healing) = &request.healing {
            let trust = self.admins(&request.grounds)?;
            let verified = healing.verify(self, &trust, "let healing replace etcd members", |action| {
                matches!(action, Action::HealEtcd { allowed: true }).then_some(())
            });
            verified.map_err(AccessError::Intent)?;
        }
        Ok(VerifiedReplacement(request))
    }

    /// Does what is due, and keeps its progress for the node's report.
    ///
    /// # Errors
    /// What failed and what helps. The same request continues from there.
    pub(crate) async fn replace_etcd_member(
        &self,
        VerifiedReplacement(request): VerifiedReplacement,
        stop: &CancellationToken,
    ) -> Result<(), StageError> {
        let failed = |error| StageError::of_one_step(TITLE, error);
        let ReplaceRequest { cluster, order, healing, others, .. } = request;
        let (order, healing) = (order.map(|it| it.cites.digest), healing.map(|it| it.cites.digest));
        let show = |intent, state, text: &str| {
            let progress = ReplacementProgress { intent, state, text: text.to_owned() };
            self.0.problems().replacements.insert(cluster.clone(), progress);
        };
        let dir = self.0.dir_of(&cluster);
        let record = dir.as_ref().map(Record::read).transpose().map_err(failed)?.unwrap_or_default();
        let Some(cause) = record.due(order, healing) else {
            match record.ended.filter(|(last, _)| Some(*last) == order) {
                Some((intent, state)) => show(intent, state, ""),
                None => self.0.problems().replacements.retain(|_, it| it.state == ReplacementState::Replaced),
            }
            return Ok(());
        };
        let on_step = |step: &str| {
            if !step.is_empty() {
                show(cause.intent(), ReplacementState::Working, step);
            }
        };
        let result = self.run_replacement(&cluster, cause, others, stop, on_step).await;
        if result.is_ok() {
            // Before the next probe, so that no report advises replacing the new member.
            self.set_store_damaged(&cluster, false);
        }
        match &result {
            Ok(Outcome::Already) => show(cause.intent(), ReplacementState::Unneeded, ""),
            Ok(_) => show(cause.intent(), ReplacementState::Replaced, ""),
            Err(error) => {
                show(cause.intent(), ReplacementState::Failed, &format!("{}; {}", error.text, error.remedy));
            }
        }
        result.map(drop).map_err(failed)
    }

    async fn run_replacement(
        &self,
        cluster: &Name,
        cause: Cause,
        others: Vec<IpAddr>,
        stop: &CancellationToken,
        on_step: impl Fn(&str) + Copy,
    ) -> Result<Outcome, StepError> {
        self.0.check_not_held()?;
        let node = ControlPlane::find(&self.0, cluster).ok_or_else(|| {
            StepError::new("etcd's manifest or admin.conf is missing", "detach this node and attach it again")
        })?;
        let job = Job { cause, own: node.own_member()?.address.into(), others };
        let task = |lane, work| Task {
            lane,
            title: TITLE,
            job: HostJob::new(cluster.clone(), work),
            limit: TIME_LIMIT,
        };
        if Record::read(&node.dir)?.begun.is_none_or(|begun| begun.cause != cause) {
            let prepare = task(Lane::Member, Work::PrepareReplacement(job.clone()));
            if self.0.runner.run(self.0.helpers()?, prepare, stop, on_step).await? == Outcome::Already {
                return Ok(Outcome::Already);
            }
        }
        let _permit = self.0.permits.guard(Operation::EtcdReplacement);
        let turn = async {
            let request = Request::new(Operation::EtcdReplacement, Phase::Restart, Some(cause.intent()));
            while !self.0.permits.ask(request).await {
                on_step("waiting for its turn (see `qb site queue`)");
            }
            // Orders, options and renewals change the same files.
            self.0.running.lock().await
        };
        let _running = stop.run_until_cancelled(turn).await.ok_or_else(StepError::cancelled)?;
        self.0.check_not_held()?;
        // In the lane of orders, so that a restore or a detach ends a helper that still runs.
        let replace = task(Lane::Order, Work::ReplaceEtcdMember(job));
        let outcome = self.0.runner.run(self.0.helpers()?, replace, stop, on_step).await?;
        self.read_until_healthy(cluster);
        Ok(outcome)
    }
}
