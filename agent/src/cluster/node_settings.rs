//! Has the executor apply the settings that are ordered for this machine, and publishes each new result as an event.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use qb_exec::SettingRequest;
use qb_model::assignment::Citation;
use qb_model::state::SiteState;

use super::grounds;
use crate::context::events;
use crate::context::node::Node;

/// Pause after a failure.
const RETRY_PAUSE: Duration = Duration::from_secs(60);
/// How often settings are applied again, in case somebody has undone them on the machine.
const REPEAT_EVERY: Duration = Duration::from_secs(3_600);

/// Runs until it is dropped.
pub async fn run(node: Arc<Node>) {
    let wanted = |state: &SiteState| state.node_settings(&node.id());
    let (mut changes, mut published) = (node.state.clone(), BTreeMap::new());
    let Some(mut status) = node.exec.get().map(|exec| exec.link()) else { return };
    while status.wait_for(|status| status.waits.is_empty()).await.is_ok() {
        let (settings, mut pause) = (wanted(&node.site()), REPEAT_EVERY);
        let before = std::mem::take(&mut published);
        for cites in &settings {
            let text = apply(&node, cites).await.unwrap_or_else(|why| {
                pause = RETRY_PAUSE;
                format!("cannot apply a setting: {why}")
            });
            if before.get(&cites.digest) != Some(&text) {
                tracing::info!("{text}");
                node.events.publish(events::now(), "node", node.facts().host.as_str(), text.clone());
            }
            published.insert(cites.digest, text);
        }
        let changed = changes.wait_for(|state| wanted(state) != settings);
        if matches!(tokio::time::timeout(pause, changed).await, Ok(Err(_))) {
            return;
        }
    }
}

async fn apply(node: &Node, cites: &Citation) -> Result<String, String> {
    let (exec, state) = (node.exec.get().and_then(|exec| exec.remote()), node.site());
    let exec = exec.ok_or("settings need the packaged executor: install qb-agent")?;
    let request = SettingRequest {
        intent: grounds::cited(&state, cites).ok_or("the signed intent is missing from this node's state")?,
        grounds: grounds::of_trust(&state),
        own: node.seal_record().ok_or("the executor is not up yet")?,
    };
    exec.apply_setting(request).await.map_err(|error| error.to_string())
}
