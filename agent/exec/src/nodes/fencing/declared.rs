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
    /// Whether an answer at its address is ignored.
    force: bool,
}

/// What becomes of an order that was not used before.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verdict {
    /// The machine may run, and the order is used up.
    Refuse,
    /// Kubernetes has not missed the kubelet yet.
    Wait,
    TakeOver,
}

/// An answer at the address may come from the machine with a stopped kubelet, or from a device that has the address now. Only a
/// person can tell, by `force`. That never counts against a kubelet that still reports.
fn judge(node: &Node, address_answers: bool, force: bool) -> Verdict {
    let is_silent = node.ready_condition().is_some_and(|ready| ready.status == "Unknown");
    if address_answers && !(force && is_silent) {
        Verdict::Refuse
    } else if node.is_ready() {
        Verdict::Wait
    } else {
        Verdict::TakeOver
    }
}

impl Exec {
    pub(crate) fn verify_declared_off(
        &self,
        cited: &CitedIntent,
        grounds: &TrustGrounds,
    ) -> Result<Declared, AccessError> {
        let trust = self.admins(grounds)?;
        let order = cited.verify(self, &trust, "declare that a machine is off", |action| match action {
            Action::NodeDeclareOff(order) => Some(order),
            _ => None,
        });
        let intent =
            signed_intent(&cited.envelope, &trust, &cited.cites, cited.at).map_err(AccessError::Intent)?;
        let order = order.map_err(AccessError::Intent)?;
        Ok(Declared { host: order.host, signed_ms: intent.issued_ms.0, force: order.force })
    }

    /// Taints the Node and deletes its pods, unless the machine may still run. Returns a sentence about the final result.
    ///
    /// # Errors
    /// It has to be tried again: the API does not answer, or Kubernetes still takes the Node for ready.
    pub(crate) async fn take_over_declared(
        &self,
        cluster: &Name,
        order: Declared,
    ) -> Result<String, StepError> {
        let Declared { host, signed_ms, force } = order;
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
        let answers = format!(
            "{host} has answered since it was declared off, so it keeps its pods; {again}. If another device has its address, add --force once its Node is not ready"
        );
        if used < Some(signed_ms) {
            let addresses = Vec::from_iter(node.address());
            let silent = silent_among(&addresses).await;
            let silent = silent
                .map_err(|e| StepError::new(format!("cannot connect to {host}: {e}"), "it is tried again"))?;
            match judge(&node, silent != addresses, force) {
                Verdict::Refuse => {
                    let marks = json!({USED: signed_ms.to_string()});
                    api.patch(&object, &json!({"metadata": {"annotations": marks}})).await?;
                    return Ok(answers);
                }
                Verdict::Wait => {
                    return Err(StepError::new(
                        format!("Kubernetes still takes {host} for ready"),
                        "it is tried again",
                    ));
                }
                Verdict::TakeOver => {
                    let mut patch = taint_patch(&node, Some(DECLARED), true);
                    patch["metadata"]["annotations"] = json!({USED: signed_ms.to_string()});
                    api.patch(&object, &patch).await?;
                }
            }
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

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn force_overrides_an_answer_only_while_the_kubelet_is_silent() {
        for (status, force, answers, verdict) in [
            ("Unknown", false, false, Verdict::TakeOver),
            ("Unknown", false, true, Verdict::Refuse),
            ("Unknown", true, true, Verdict::TakeOver),
            ("False", true, true, Verdict::Refuse),
            ("True", true, true, Verdict::Refuse),
            ("True", true, false, Verdict::Wait),
        ] {
            let ready = json!({"type": "Ready", "status": status});
            let node: Node = serde_json::from_value(json!({"status": {"conditions": [ready]}})).unwrap();
            assert_eq!(judge(&node, answers, force), verdict, "{status} {force} {answers}");
        }
    }
}
