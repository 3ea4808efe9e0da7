//! Role bindings in a cluster, for the administrators and groups in the trust log and for grants. All of them are verified
//! here. A helper changes the administrators' bindings with the cluster's own kubectl.

use std::collections::BTreeMap;
use std::time::Duration;

use qb_drivers::access;
use qb_drivers::grants::{self, Binding};
use qb_model::action::{Action, Role, RoleGrant};
use qb_model::ids::Name;
use qb_model::trust::TrustState;
use serde::{Deserialize, Serialize};
use tokio_util::sync::CancellationToken;

use crate::host::jobs::order::{HostJob, Lane, Work};
use crate::host::jobs::runner::Task;
use crate::security::access::{AccessError, CitedIntent, TrustGrounds};
use crate::service::exec::Exec;
use crate::service::progress::{StageError, StepError};

/// What the job does, for people.
const TITLE: &str = "update the role bindings of administrators";
/// Time limit: listing, deleting, creating and listing again, at a slow API server.
const LIMIT: Duration = Duration::from_secs(180);

/// A request to update the role bindings of a cluster. Everything in it is verified.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BindingsRequest {
    /// The cluster.
    pub cluster: Name,
    /// Proof of who the administrators are.
    pub grounds: TrustGrounds,
    /// The intents of the grants that stand in it.
    #[serde(default)]
    pub grants: Vec<CitedIntent>,
}

/// The verified administrators for one cluster. Only [`Exec::verify_bindings`] makes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VerifiedBindings {
    cluster: Name,
    admins: BTreeMap<Name, Role>,
    /// Those of groups and of grants.
    pub(super) grants: Vec<Binding>,
}

impl Exec {
    /// Replays the trust log. It must contain the newest one that this node has accepted.
    ///
    /// # Errors
    /// The trust log is not valid.
    pub fn verify_bindings(&self, request: &BindingsRequest) -> Result<VerifiedBindings, AccessError> {
        let trust = self.admins(&request.grounds)?;
        let admins = access::roles(trust.admins());
        let groups = trust.sso().map_or(&[][..], |sso| &sso.provider.groups);
        let mut granted = Vec::new();
        for intent in &request.grants {
            granted.extend(self.verify_grant(&trust, &request.cluster, intent)?);
        }
        let grants = grants::wanted(&admins, groups, &granted);
        Ok(VerifiedBindings { cluster: request.cluster.clone(), admins, grants })
    }

    /// The grant in `cluster` that an intent orders; none if its time is over.
    ///
    /// # Errors
    /// The intent is invalid or orders something else, or this machine knows that the grant was replaced or revoked.
    pub(super) fn verify_grant(
        &self,
        trust: &TrustState,
        cluster: &Name,
        intent: &CitedIntent,
    ) -> Result<Option<RoleGrant>, AccessError> {
        let grant =
            intent.verify(self, trust, &format!("grant a role in {cluster}"), |action| match action {
                Action::ClusterGrant(grant) if grant.cluster == *cluster => Some(grant),
                _ => None,
            });
        Ok(Some(grant.map_err(AccessError::Intent)?).filter(|grant| grant.lasts(crate::host::clock::now())))
    }

    /// Updates the role bindings in a cluster to match the administrators. Can be repeated.
    ///
    /// # Errors
    /// What failed, why, and what to do.
    pub async fn apply_bindings(
        &self,
        verified: VerifiedBindings,
        stop: &CancellationToken,
    ) -> Result<(), StageError> {
        let done = self.run_bindings_job(verified, stop).await;
        done.map_err(|e| StageError::of_one_step(TITLE, e))
    }

    async fn run_bindings_job(
        &self,
        verified: VerifiedBindings,
        stop: &CancellationToken,
    ) -> Result<(), StepError> {
        let VerifiedBindings { cluster, admins, grants } = verified;
        self.0.check_not_held()?;
        self.0.check_has_cluster(&cluster)?;
        let task = Task {
            lane: Lane::Bindings,
            title: TITLE,
            job: HostJob::new(cluster.clone(), Work::Bindings(admins)),
            limit: LIMIT,
        };
        self.0.runner.run(self.0.helpers()?, task, stop, |_| ()).await?;
        Ok(super::grants::update(&self.0, &cluster, &grants).await?)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::security::access::tests::{Machine, charter, cluster};

    fn request(cluster: Name, charter: Vec<u8>) -> BindingsRequest {
        BindingsRequest {
            cluster,
            grounds: TrustGrounds { charter, trust_log: Vec::new() },
            grants: Vec::new(),
        }
    }

    #[tokio::test]
    async fn only_a_trust_log_that_stands_says_who_is_an_admin() {
        let machine = Machine::new().await;
        let verified = machine.exec.verify_bindings(&request(cluster(), charter().1)).unwrap();
        assert_eq!(verified.admins, BTreeMap::from([("olga".parse().unwrap(), Role::Owner)]));
        let error = machine.exec.verify_bindings(&request(cluster(), b"{}".to_vec())).unwrap_err();
        assert!(error.to_string().contains("trust log is not valid"), "{error}");
    }

    #[tokio::test]
    async fn a_refusal_says_what_to_do() {
        let machine = Machine::new().await;
        let refused = async |cluster: Name| {
            let verified = machine.exec.verify_bindings(&request(cluster, charter().1)).unwrap();
            machine.exec.apply_bindings(verified, &CancellationToken::new()).await.unwrap_err()
        };
        let elsewhere = refused("clus200".parse().unwrap()).await;
        assert!(elsewhere.text.contains("is not a member of cluster clus200"), "{}", elsewhere.text);
        // Units are children here: nobody starts helpers.
        let children = refused(cluster()).await;
        assert!(children.remedy.contains("qb-agent package"), "{}", children.remedy);
        std::fs::write(&machine.exec.0.config.hold, "").unwrap();
        assert!(refused(cluster()).await.text.contains("held on this machine"));
    }
}
