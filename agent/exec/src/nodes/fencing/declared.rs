//! Takes over all pods of a machine that a person has declared to be off. It needs neither the option nor a watchdog.

use qb_drivers::kube::Node;
use qb_model::action::{Action, DECLARED_OFF_MS};
use qb_model::assignment::signed_intent;
use qb_model::ids::{HostName, Name};
use serde_json::json;

use super::LIMIT;
use super::record::{fenced_by, is_evicted, taint_patch};
use super::takeover::delete_pods;
use crate::host::clock;
use crate::kubernetes::client::Resource;
use crate::kubernetes::watch::connect_balanced;
use crate::nodes::failover::silence::silent_among;
use crate::security::access::{AccessError, CitedIntent, TrustGrounds};
use crate::service::exec::Exec;
use crate::service::progress::StepError;

/// The annotation with the signing time of the newest order that was used. No such order applies to a later silence.
const USED: &str = "qb.io/declared-off";
/// The value of the taint.
const DECLARED: &str = "declared-off";

/// A verified order.
pub(crate) struct Declared {
    host: HostName,
    signed_ms: u64,
}

impl Exec {
    pub(crate) fn verify_declared_off(
        &self,
        cited: &CitedIntent,
        grounds: &TrustGrounds,
    ) -> Result<Declared, AccessError> {
        let trust = self.admins(grounds)?;
        let host = cited.verify(self, &trust, "declare that a machine is off", |action| match action {
            Action::NodeDeclareOff(order) => Some(order.host),
            _ => None,
        });
        let intent =
            signed_intent(&cited.envelope, &trust, &cited.cites, cited.at).map_err(AccessError::Intent)?;
        Ok(Declared { host: host.map_err(AccessError::Intent)?, signed_ms: intent.issued_ms.0 })
    }

    /// Taints the Node and deletes its pods, unless the machine answers. Returns a sentence about the final result.
    ///
    /// # Errors
    /// It has to be tried again: the API does not answer, or Kubernetes still takes the Node for ready.
    pub(crate) async fn take_over_declared(
        &self,
        cluster: &Name,
        order: Declared,
    ) -> Result<String, StepError> {
        let Declared { host, signed_ms } = order;
        let again = format!("once it is off, run `qb node declare-off {host}` again");
        if clock::now().0.abs_diff(signed_ms) > DECLARED_OFF_MS {
            return Ok(format!(
                "{host} keeps its pods, since the order is too old by this node's clock; {again}"
            ));
        }
        self.0.check_not_held()?;
        let mut api = connect_balanced(&self.0, cluster).await?.with_timeout(LIMIT);
        let object = Resource::Nodes.named(host.as_str());
        let Some(node) = api.find::<Node>(&object).await? else {
            return Ok(format!("{host} has no Node, so Kubernetes deletes its pods by itself"));
        };
        let used = node.metadata.annotations.get(USED).and_then(|time| time.parse::<u64>().ok());
        let answers = format!("{host} has answered since it was declared off, so it keeps its pods; {again}");
        if used < Some(signed_ms) {
            let mark = json!({USED: signed_ms.to_string()});
            let addresses = Vec::from_iter(node.address());
            let silent = silent_among(&addresses).await;
            if silent
                .map_err(|e| StepError::new(format!("cannot connect to {host}: {e}"), "it is tried again"))?
                != addresses
            {
                api.patch(&object, &json!({"metadata": {"annotations": mark}})).await?;
                return Ok(answers);
            }
            if node.is_ready() {
                return Err(StepError::new(
                    format!("Kubernetes still takes {host} for ready"),
                    "it is tried again",
                ));
            }
            let mut patch = taint_patch(&node, Some(DECLARED), true);
            patch["metadata"]["annotations"] = mark;
            api.patch(&object, &patch).await?;
        } else if node.is_ready() || fenced_by(&node) != Some(DECLARED) {
            return Ok(answers);
        }
        // Kubernetes does this only from 1.26 on, and up to 20 seconds later.
        delete_pods(&mut api, host.as_str(), is_evicted).await?;
        Ok(format!(
            "{host} was declared off: its pods are deleted, and it is out of service until it is back"
        ))
    }
}
