//! Cordons the nodes that healing names, from a control plane node: a failing one may not be able to do that itself.
//! A label marks these cordons, so that those of people are never lifted.

use qb_drivers::kube::Node;
use qb_model::action::Action;
use qb_model::ids::{HostName, Name};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::kubernetes::client::Resource::Nodes;
use crate::kubernetes::watch::connect_own;
use crate::security::access::{CitedIntent, TrustGrounds};
use crate::service::exec::Exec;
use crate::service::progress::StepError;

const LABEL: &str = "qb-healing";

/// The nodes of a cluster that healing keeps cordoned. The policy is verified.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CordonRequest {
    /// The cluster.
    pub cluster: Name,
    /// The nodes, by their names in Kubernetes.
    pub nodes: Vec<HostName>,
    /// The policy for healing.
    pub policy: CitedIntent,
    /// The proof of who may sign it.
    pub grounds: TrustGrounds,
}

/// The change of a node's object; none if it is right, or somebody else has cordoned it.
fn patch(node: Option<&Node>, is_wanted: bool) -> Option<Value> {
    let changes = if is_wanted { !node?.is_cordoned() } else { node?.metadata.labels.contains_key(LABEL) };
    changes.then(|| json!({"metadata": {"labels": {LABEL: is_wanted.then_some("cordoned")}}, "spec": {"unschedulable": is_wanted}}))
}

impl Exec {
    /// Cordons these nodes, and uncordons all others that healing has cordoned.
    ///
    /// # Errors
    /// No signed policy allows so many, the machine is held, or the API does not answer.
    pub(crate) async fn set_cordons(&self, request: &CordonRequest) -> Result<(), StepError> {
        let CordonRequest { cluster, nodes, policy, grounds } = request;
        let refused = |why: String| StepError::new(why, "qb heal status");
        let trust = self.admins(grounds).map_err(|e| refused(e.to_string()))?;
        let allowed = policy.verify(self, &trust, "set the healing policy", |action| match action {
            Action::HealSet(allowed) => Some(allowed),
            _ => None,
        });
        let allowed = allowed.map_err(refused)?;
        self.0.check_not_held()?;
        self.0.check_not_only_watched()?;
        let mut api = connect_own(&self.0, cluster).await?;
        let marked: Vec<Node> = api.list(&Nodes.all().labels(LABEL)).await?;
        let marked = marked.iter().filter_map(|node| node.metadata.name.parse::<HostName>().ok());
        // A budget that was lowered leaves the cordons that exist, and allows no new one.
        let wanted = nodes.iter().filter(|_| nodes.len() <= allowed.budget.into()).cloned();
        for name in marked.filter(|name| !nodes.contains(name)).chain(wanted).collect::<Vec<_>>() {
            let path = Nodes.named(name.as_str());
            let node = api.find::<Node>(&path).await?;
            if let Some(patch) = patch(node.as_ref(), nodes.contains(&name)) {
                api.patch(&path, &patch).await?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cordon_of_people_is_neither_claimed_nor_lifted() {
        let patch = |node: &Value, is_wanted| {
            patch(serde_json::from_value::<Option<Node>>(node.clone()).unwrap().as_ref(), is_wanted)
        };
        let theirs = json!({"spec": {"unschedulable": true}});
        assert_eq!(
            (patch(&theirs, true), patch(&theirs, false), patch(&Value::Null, true)),
            (None, None, None)
        );
        let ours = patch(&json!({"spec": {}}), true).unwrap();
        assert_eq!(patch(&ours, true), None);
        let lifted = json!({"metadata": {"labels": {LABEL: null}}, "spec": {"unschedulable": false}});
        assert_eq!(patch(&ours, false), Some(lifted));
    }
}
