//! Passes the orders of `qb node declare-off` to the executor of a control plane node, and publishes the results as events.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use qb_model::Name;
use qb_model::assignment::Citation;
use qb_model::state::SiteState;

use super::grounds;
use crate::context::node::Node;
use crate::context::text::clean_line;

/// Pause before an unfinished order is tried again.
const PAUSE: Duration = Duration::from_secs(2);

/// Runs until it is dropped.
pub async fn run(node: Arc<Node>) {
    let wanted = |state: &SiteState| state.declared_off(&node.id());
    let (mut changes, mut results) = (node.state.clone(), BTreeMap::new());
    loop {
        let (orders, mut before) = (wanted(&node.site()), std::mem::take(&mut results));
        for (cluster, cites) in &orders {
            let last: Option<Result<String, String>> = before.remove(&cites.digest);
            let result = match &last {
                Some(Ok(done)) => Ok(done.clone()),
                _ => {
                    let result = carry_out(&node, cluster, cites).await;
                    result.map_err(|why| format!("a machine that was declared off still has its pods: {why}"))
                }
            };
            if last.as_ref() != Some(&result) {
                let (Ok(text) | Err(text)) = &result;
                let text = clean_line(text);
                tracing::info!(%cluster, "{text}");
                node.events.publish(node.site_now(), "cluster", cluster.as_str(), text);
            }
            results.insert(cites.digest, result);
        }
        if results.values().any(Result::is_err) {
            tokio::time::sleep(PAUSE).await;
        } else if changes.wait_for(|state| wanted(state) != orders).await.is_err() {
            return;
        }
    }
}

async fn carry_out(node: &Node, cluster: &Name, cites: &Citation) -> Result<String, String> {
    let exec = node.exec.get().filter(|link| !link.is_before_0_4()).and_then(|link| link.remote());
    let (exec, state) = (exec.ok_or("this needs the packaged executor of qb 0.4 or later")?, node.site());
    let intent =
        grounds::cited(&state, cites).ok_or("the signed intent is missing from this node's state")?;
    exec.declare_off(cluster.clone(), intent, grounds::of_trust(&state))
        .await
        .map_err(|error| error.to_string())
}
