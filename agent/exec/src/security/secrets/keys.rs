//! Stores the keys of secrets, and hands them to other members of the cluster.

use qb_backup::DataKey;
use qb_model::action::{Action, Audience, Holder, NodeRole, Placement, SecretScope};
use qb_model::assignment::history::Owner;
use qb_model::ids::{Digest, Name, NodeId};
use qb_model::trust::TrustState;
use serde::{Deserialize, Serialize};

use super::{FOLDER, LOST, path, read_key};
use crate::host::cluster_dir::cluster_dir;
use crate::host::dir::Dir;
use crate::security::access::{AccessError, CitedIntent, TrustGrounds};
use crate::service::exec::Exec;
use crate::service::progress::StepError;

/// Names the key of a secret. Everything in it is verified.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRequest {
    /// Proof of who the administrators are.
    pub grounds: TrustGrounds,
    /// The intent that carries the secret.
    pub intent: CitedIntent,
    /// The id of the key.
    pub key: Digest,
}

impl Exec {
    /// Verifies the intent. Returns what the key is for, and the directory of its cluster.
    fn verify_key_request(&self, request: &KeyRequest) -> Result<(TrustState, SecretScope, Dir), String> {
        let trust = self.admins(&request.grounds).map_err(|e| e.to_string())?;
        let (_, action) = request.intent.open(self, &trust).map_err(refused)?;
        let found = action.cluster_secrets().into_iter().find(|(_, secret)| secret.key == request.key);
        let (scope, _) = found.ok_or_else(|| format!("{} has no secret with this key", action.name()))?;
        self.0.check_has_cluster(&scope.cluster).map_err(|e| e.text)?;
        let at = cluster_dir(&scope.cluster).map_err(|e| e.to_string())?;
        let dir = self.0.root.sub(&at).map_err(|e| format!("cannot open {at}: {e}"))?;
        Ok((trust, scope, dir))
    }

    /// Whether this node has the key.
    pub(crate) fn has_secret_key(&self, request: &KeyRequest) -> Result<bool, String> {
        let (_, scope, dir) = self.verify_key_request(request)?;
        read_key(&dir, &scope, request.key).map(|key| key.is_some()).map_err(|e| e.text)
    }

    /// Stores the key, or, without one, that no member has it.
    pub(crate) fn store_secret_key(&self, request: &KeyRequest, key: Option<&DataKey>) -> Result<(), String> {
        let (_, scope, dir) = self.verify_key_request(request)?;
        store(&dir, &scope, request.key, key).map_err(|e| e.text)
    }

    /// Seals the key to another member, which the intent `attached` made one. None if this node lacks the key.
    pub(crate) fn hand_over_secret_key(
        &self,
        request: &KeyRequest,
        (to, attached): (NodeId, &CitedIntent),
    ) -> Result<Option<Holder>, String> {
        let (trust, scope, dir) = self.verify_key_request(request)?;
        self.check_recipient(&trust, (&scope.cluster, scope.audience), (to, attached))?;
        let key = read_key(&dir, &scope, request.key).map_err(|e| e.text)?;
        key.map(|key| key.seal_to(trust.site(), &scope, to)).transpose().map_err(|e| e.to_string())
    }

    /// Checks that the intent `attached` made a node one of these members of a cluster, and that it is not revoked.
    pub(crate) fn check_recipient(
        &self,
        trust: &TrustState,
        (cluster, audience): (&Name, Audience),
        (to, attached): (NodeId, &CitedIntent),
    ) -> Result<(), String> {
        let cited = attached.open(self, trust).map_err(refused)?;
        if !admits(&cited.1, cluster, to, audience) {
            return Err(format!("no signed order lets this node read these keys of {cluster}"));
        }
        let is_revoked = self.0.with_history(Owner::Machine, trust, |history| {
            if matches!(cited.1, Action::HealSet(_)) {
                history.check_replacement(cited)?;
            }
            Ok(history.is_revoked(&to))
        })?;
        if is_revoked { Err("the node was revoked".to_owned()) } else { Ok(()) }
    }
}

fn refused(why: String) -> String {
    AccessError::Intent(why).to_string()
}

pub(super) fn store(
    dir: &Dir,
    scope: &SecretScope,
    id: Digest,
    key: Option<&DataKey>,
) -> Result<(), StepError> {
    if key.is_some_and(|key| key.id(scope) != id) {
        return Err(StepError::new(
            "the key is not the one that the signed order names",
            "it is tried again",
        ));
    }
    let (folder, at, lost) = (FOLDER.parse().map_err(StepError::damaged)?, path(id, "")?, path(id, LOST)?);
    let written = dir.make_dirs_for(&folder, 0o700).and_then(|()| match key {
        Some(key) => dir.write(&at, key.expose(), 0o600).and_then(|()| dir.remove(&lost)),
        None => dir.write(&lost, &[], 0o600),
    });
    written.map_err(|e| StepError::disk(&at, &e))
}

/// Whether an order can have made the node a member of the audience. Where it leaves nodes or roles to the leader, only
/// the agent knows more, as for join secrets.
fn admits(action: &Action, of: &Name, node: NodeId, audience: Audience) -> bool {
    match action.base() {
        // An adopted cluster has no secrets of qb's, so a cluster of that name with secrets is another one.
        Action::ClusterAdopt { .. } | Action::ClusterManage { .. } => false,
        Action::ClusterAttach { cluster, placement, .. } if cluster == of => match placement {
            Placement::Auto { .. } => true,
            Placement::Named { nodes, .. } => nodes.contains(&node),
            Placement::Explicit { nodes } => {
                nodes.iter().any(|placed| placed.node == node && audience.includes(placed.role))
            }
        },
        Action::ClusterRestore { cluster, node: first, others, .. } => {
            cluster == of && (*first == node || others.contains(&node))
        }
        Action::HealSet(policy) => policy.replaces() && audience.includes(NodeRole::Worker),
        _ => false,
    }
}
