//! The executor's own identity at the API server of its control plane node.
//!
//! Each connection has a new key that is never written to disk, with a certificate for the user
//! `qb:system:executor:ADDRESS` in the group [`GROUP`]. The ClusterRole [`ROLE`] gives that group its rights. Nothing here
//! depends on a credential or a role of kubeadm's, whose rights change between patch releases.
//!
//! Every connection first checks the role. Where it is missing, as in a new cluster, in one that an older qb made, after
//! a restore or after somebody deleted it, one connection in the group `system:masters` creates it.

use std::net::SocketAddr;
use std::time::Duration;

use qb_drivers::kube::Role;
use qb_drivers::kubeadm::{API_SERVER_PORT, BALANCER};
use qb_model::ids::Name;
use qb_model::limits::DAY_MS;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::host::clock;
use crate::kubernetes::authority::{Authority, Subject};
use crate::kubernetes::client::{Api, ApiError, RBAC_GROUP, Resource, TIMEOUT, role_and_binding};
use crate::kubernetes::control_plane::ControlPlane;
use crate::security::tls::client::Connection;
use crate::service::exec::Inner;
use crate::service::progress::StepError;

/// The group of all executors. Names of admins have no colon, so that none of them can be mistaken for an executor.
const GROUP: &str = "qb:system:executors";
/// The name of their ClusterRole, and of its binding.
const ROLE: &str = "qb:system:executor";
/// The group that Kubernetes allows everything, without any role.
const SUPERUSERS: &str = "system:masters";
/// Lifetime of an executor's certificate. Common alert rules fire for clients whose certificates end within a week.
const VALID_MS: u64 = 30 * DAY_MS;
/// Lifetime of the certificate that creates the role.
const SUPERUSER_VALID_MS: u64 = 5 * 60_000;
/// Time limit of connecting, of a request, and of a new binding taking effect.
const LIMIT: Duration = Duration::from_secs(10);
const POLL_PAUSE: Duration = Duration::from_millis(100);

/// What executors may do: API group, resources, verbs, and the names of the objects unless it is all.
const RULES: &[(&str, &str, &str, &str)] = &[
    // Health. Kubernetes lets nobody give a right that they lack: `watch` is passed on to kubelets, for policies.
    ("", "nodes namespaces pods events persistentvolumeclaims services", "get list watch", ""),
    ("", "pods/log", "get", ""),
    ("apps", "deployments daemonsets statefulsets", "get list", ""),
    ("coordination.k8s.io", "leases", "list", ""),
    ("storage.k8s.io", "storageclasses", "list", ""),
    ("networking.k8s.io", "networkpolicies", "list watch", ""),
    // Cordons and taints; pods that a shutdown ended.
    ("", "nodes", "patch", ""),
    ("", "pods", "delete", ""),
    // Members whose Node was deleted.
    ("", "nodes", "create", ""),
    // Pods of a machine that no longer answers.
    ("", "pods/status", "patch", ""),
    ("", "nodes/status", "patch", ""),
    ("discovery.k8s.io", "endpointslices", "list patch", ""),
    // Drains. The rights to read are passed on to kubelets.
    ("", "pods/eviction", "create", ""),
    ("policy", "poddisruptionbudgets", "list", ""),
    ("apps", "replicasets", "get", ""),
    (RBAC_GROUP, "clusterroles", "patch", "qb-nodes-drain"),
    // Budgets of the DNS and of add-ons.
    ("policy", "poddisruptionbudgets", "create delete", ""),
    // Plans of drains.
    ("", "persistentvolumes", "list", ""),
    // Options, among them encrypted Secrets and serving certificates of kubelets.
    ("", "configmaps", "create", ""),
    ("", "configmaps", "get patch", "qb-options"),
    ("", "configmaps", "get", "kubeadm-config"),
    ("", "secrets", "list patch", ""),
    // What groups of nodes have set.
    ("", "configmaps", "get patch", "qb-groups"),
    // The API server has no narrower right for passing on a kubelet's `/configz`.
    ("", "nodes/proxy", "get", ""),
    ("certificates.k8s.io", "certificatesigningrequests", "list", ""),
    ("certificates.k8s.io", "certificatesigningrequests/approval", "patch", ""),
    ("certificates.k8s.io", "signers", "approve", "kubernetes.io/kubelet-serving"),
    // Grants, which may name any ClusterRole and a namespace that does not exist yet.
    ("", "namespaces", "create", ""),
    (RBAC_GROUP, "roles clusterroles", "get create bind", ""),
    (RBAC_GROUP, "rolebindings clusterrolebindings", "get list create delete", ""),
];

/// The rules that the role must have: those that it has, and after them ours that it lacks. None if it lacks nothing.
/// Executors of two releases thus do not undo each other's changes.
fn completed_rules(found: &[Value]) -> Option<Vec<Value>> {
    let rule = |(group, resources, verbs, names): &(&str, &str, &str, &str)| {
        let words = |text: &str| json!(Vec::from_iter(text.split(' ')));
        let mut rule = json!({"apiGroups": [group], "resources": words(resources), "verbs": words(verbs)});
        if !names.is_empty() {
            rule["resourceNames"] = words(names);
        }
        rule
    };
    let missing: Vec<Value> = RULES.iter().map(rule).filter(|rule| !found.contains(rule)).collect();
    (!missing.is_empty()).then(|| [found, &missing].concat())
}

/// The rules that the role has; none if it does not exist.
async fn current_rules(api: &mut Api) -> Result<Vec<Value>, ApiError> {
    let role: Option<Role> = api.find(&Resource::ClusterRoles.named(ROLE)).await?;
    Ok(role.and_then(|role| role.rules).unwrap_or_default())
}

/// What is needed to connect to one API server.
struct Identity {
    server: SocketAddr,
    authority: Authority,
    user: String,
}

impl Identity {
    fn of(node: &ControlPlane) -> Result<Self, ApiError> {
        let own = node.own_member()?;
        Ok(Self {
            server: SocketAddr::from((own.address, API_SERVER_PORT)),
            authority: Authority::read(&node.root)?,
            user: format!("{ROLE}:{}", own.address),
        })
    }

    async fn open(&self, group: &str, valid_ms: u64) -> Result<Api, ApiError> {
        let pem = self.authority.issue(Subject { group, user: &self.user }, clock::now(), valid_ms)?;
        let (authority, pem) = (self.authority.certificate.as_bytes(), pem.as_bytes());
        Ok(Api::new(Connection::open(self.server, authority, pem, pem, LIMIT).await?).with_timeout(LIMIT))
    }

    /// Creates the role and its binding, or adds to them what they lack.
    async fn grant_rights(&self) -> Result<(), ApiError> {
        let mut api = self.open(SUPERUSERS, SUPERUSER_VALID_MS).await?;
        let rules = completed_rules(&current_rules(&mut api).await?);
        let [role, binding] = role_and_binding(None, ROLE, &json!(rules), GROUP);
        for (list, object) in rules.and(Some(role)).into_iter().chain([binding]) {
            api.create(&list, &object).await?;
            api.patch(&list.named(ROLE), &object).await?;
        }
        Ok(())
    }

    async fn connect(&self) -> Result<Api, ApiError> {
        let mut api = self.open(GROUP, VALID_MS).await?;
        if has_rights(&mut api).await? {
            return Ok(api.with_timeout(TIMEOUT));
        }
        self.grant_rights().await?;
        // The API server authorizes from a cache.
        let until = Instant::now() + LIMIT;
        while !has_rights(&mut api).await? {
            if Instant::now() > until {
                return Err(api.forbidden());
            }
            sleep(POLL_PAUSE).await;
        }
        tracing::info!(
            "the API server did not grant the rights of the ClusterRole {ROLE}, so it was applied"
        );
        Ok(api.with_timeout(TIMEOUT))
    }
}

/// Whether the role is complete and bound: only its binding lets an executor read it.
async fn has_rights(api: &mut Api) -> Result<bool, ApiError> {
    match current_rules(api).await {
        Err(error) if error.is_forbidden() => Ok(false),
        rules => Ok(completed_rules(&rules?).is_none()),
    }
}

/// Connects to this node's API server as its executor, with all rights of [`RULES`].
///
/// # Errors
/// The authority's files cannot be used, or the server does not answer or refuses.
pub(crate) async fn connect(node: &ControlPlane) -> Result<Api, ApiError> {
    Identity::of(node)?.connect().await
}

/// The same as [`connect`], but through the balancer: for work that must go on while this node's API server is down.
///
/// # Errors
/// This machine runs no control plane of the cluster, or as for [`connect`].
pub(crate) async fn connect_balanced(inner: &Inner, cluster: &Name) -> Result<Api, ApiError> {
    let node = ControlPlane::find(inner, cluster)
        .ok_or_else(|| ApiError::Other("this machine is not a control plane node".to_owned()))?;
    let server = BALANCER.parse().map_err(|_| StepError::damaged(BALANCER))?;
    Identity { server, ..Identity::of(&node)? }.connect().await
}

/// Connects without checking the rights, which needs etcd: for the pages that every user may read, such as `/readyz`.
///
/// # Errors
/// The authority's files cannot be used, or the server does not answer.
pub(crate) async fn connect_for_probe(node: &ControlPlane) -> Result<Api, ApiError> {
    Identity::of(node)?.open(GROUP, VALID_MS).await
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_role_gets_the_rules_that_it_lacks_and_keeps_those_of_other_releases() {
        let all = completed_rules(&[]).unwrap();
        assert_eq!(all.len(), RULES.len());
        assert_eq!(completed_rules(&all), None);

        let theirs = json!({"apiGroups": ["batch"], "resources": ["jobs"], "verbs": ["list"]});
        let found = [&all[1..], std::slice::from_ref(&theirs)].concat();
        let completed = completed_rules(&found).unwrap();
        assert_eq!(completed, [&found[..], &all[..1]].concat());
        assert_eq!(completed_rules(&completed), None);
    }
}
