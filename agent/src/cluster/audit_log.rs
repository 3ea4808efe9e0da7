//! Records heads of the API server's audit log in the site's chain, from every control plane node whose cluster has that
//! log.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use qb_drivers::options::AUDIT;
use qb_exec::RemoteExec;
use qb_model::action::NodeRole;
use qb_model::assignment::NodeResult;
use qb_model::state::SiteState;
use qb_model::{Name, NodeId};

use crate::context::node::Node;
use crate::site::node_commands::NodeCommands;

/// Time from one head to the next. What is changed within it is not found out.
const INTERVAL: Duration = Duration::from_secs(3_600);
/// Pause while there is nothing to record, or after a failure.
const PAUSE: Duration = Duration::from_secs(30);
/// The file that is being written, which comes last.
const CURRENT: &str = "audit.log";

fn audited_cluster(state: &SiteState, me: &NodeId) -> Option<Name> {
    let phase = &state.node(me)?.phase;
    let cluster =
        phase.cluster().filter(|_| phase.serves() && phase.role() == Some(NodeRole::ControlPlane))?;
    let all = crate::site::held_options::in_force(state, cluster)?;
    all.options.iter().any(|option| option.key == AUDIT && option.value == "on").then(|| cluster.clone())
}

/// Records all files that have grown. Returns whether the current one was among them.
async fn record(
    exec: &RemoteExec,
    commands: &NodeCommands,
    cluster: Name,
    recorded: &mut BTreeMap<String, u64>,
) -> Result<bool, String> {
    while let Some((name, head)) =
        exec.audit_log_head(cluster.clone(), recorded.clone()).await.map_err(|e| e.to_string())?
    {
        let (bytes, is_last) = (head.bytes, name == CURRENT);
        commands.submit(None, &NodeResult::AuditLog(head)).await?;
        recorded.insert(name, bytes);
        if is_last {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Records heads until it is dropped.
pub async fn run(node: Arc<Node>, commands: Arc<NodeCommands>) {
    let Some(exec) = node.exec.get().and_then(|exec| exec.remote()) else { return };
    let mut recorded = BTreeMap::new();
    loop {
        node.next_round(PAUSE).await;
        let Some(cluster) = audited_cluster(&node.site(), &node.id()) else { continue };
        match record(exec, &commands, cluster, &mut recorded).await {
            Ok(true) => tokio::time::sleep(INTERVAL - PAUSE).await,
            Ok(false) => {}
            Err(why) => tracing::warn!("cannot record the API's audit log in the site's chain: {why}"),
        }
    }
}
