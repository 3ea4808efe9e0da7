//! Completes the plan of an order that drains nodes with what those drains would meet. A control plane node of each
//! cluster reads that from its API.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use qb_exec::DrainPreview;
use qb_model::action::{Action, NodeRole};
use qb_model::basics::driver::capabilities;
use qb_model::board::Board;
use qb_model::care::Task;
use qb_model::drain::DrainOptions;
use qb_model::plan::{cluster_upgrade, maintenance};
use qb_model::state::{NodeRecord, SiteState};
use qb_portal::view::PlanView;
use tokio::sync::Mutex;
use tokio::time::timeout;

use super::inspection;
use crate::context::node::Node;
use crate::context::text::clean_line;
use crate::messages::kind;
use crate::monitor::board;

/// How long a plan waits for a cluster.
pub(super) const DEADLINE: Duration = Duration::from_secs(25);

/// Plans take turns: each reads all pods, and occupies one of the executor's few connections.
static TURN: Mutex<()> = Mutex::const_new(());

/// The nodes that an action drains, in groups that are out of service at the same time.
fn waves<'a>(state: &'a SiteState, board: &Board, action: &Action) -> Vec<Vec<&'a NodeRecord>> {
    match action.base() {
        // Drained nodes stay cordoned.
        Action::NodeMaintain(order) if order.task == Task::Drain => {
            vec![maintenance::waves(state, order).concat()]
        }
        Action::NodeMaintain(order) => maintenance::waves(state, order),
        // If all members leave, none is drained.
        Action::ClusterDetach { cluster, nodes }
            if state.members(cluster).any(|one| one.phase.serves() && !nodes.contains(&one.node)) =>
        {
            vec![nodes.iter().filter_map(|id| state.node(id)).collect()]
        }
        Action::ClusterUpgrade { cluster, version, bundle, batch, .. } => {
            let Some(cluster) = state.cluster(cluster) else { return Vec::new() };
            let resumed = cluster.upgrade.as_ref().filter(|u| u.version == *version && u.bundle == *bundle);
            let (workers, control): (Vec<_>, Vec<_>) = cluster_upgrade::turns(state, cluster)
                .into_iter()
                .filter(|one| cluster_upgrade::would_drain(state, board, &one.node))
                .filter(|one| !resumed.is_some_and(|upgrade| upgrade.is_done(&one.node)))
                .partition(|one| one.phase.role() == Some(NodeRole::Worker));
            control.chunks(1).chain(workers.chunks(usize::from(*batch).max(1))).map(<[_]>::to_vec).collect()
        }
        _ => Vec::new(),
    }
}

/// One request for each cluster of Kubernetes in which an action drains nodes.
fn requests(state: &SiteState, board: &Board, action: &Action, options: DrainOptions) -> Vec<DrainPreview> {
    let all = waves(state, board, action);
    let clusters =
        state.clusters().values().filter(|cluster| capabilities(cluster.driver.as_str()).kubernetes);
    let requests = clusters.map(|cluster| {
        let waves = all.iter().map(|wave| {
            let members = wave.iter().filter(|one| one.phase.cluster() == Some(&cluster.name));
            Vec::from_iter(members.map(|one| one.host.to_string()))
        });
        DrainPreview {
            cluster: cluster.name.clone(),
            waves: waves.filter(|wave| !wave.is_empty()).collect(),
            options,
        }
    });
    requests.filter(|request| !request.waves.is_empty()).collect()
}

/// The lines of the plan, from this control plane node's executor.
pub(super) async fn ask_executor(node: &Node, request: DrainPreview) -> Result<Vec<String>, String> {
    let _turn = timeout(DEADLINE, TURN.lock()).await.map_err(|_| "it is busy with other plans")?;
    inspection::executor(node)?.plan_drain(request).await.map_err(|e| e.to_string())
}

/// The lines of the plan, from the first control plane node that can tell. Agents before 0.3.0 cannot.
pub(super) async fn ask_cluster(
    node: &Arc<Node>,
    cluster: &qb_model::Name,
    kind: u8,
    request: &(impl serde::Serialize + Sync),
    local: impl Future<Output = Result<Vec<String>, String>>,
) -> Result<Vec<String>, String> {
    let (state, board, now) = (node.site(), board::latest(node).await, node.site_now());
    let control = state.members(cluster).filter(|n| n.phase.role() == Some(NodeRole::ControlPlane));
    let mut control: Vec<_> = control.filter(|n| n.phase.serves() && board.answers(&n.node, now)).collect();
    control.sort_by_key(|n| n.node != node.id());
    let mut why = "no control plane node is reachable".to_owned();
    let mut local = std::pin::pin!(local);
    for member in control {
        let answer = if member.node == node.id() {
            local.as_mut().await
        } else {
            node.request(member.node, kind, request, DEADLINE).await.map_err(|e| e.to_string())
        };
        match answer {
            Ok(lines) => return Ok(lines),
            Err(error) => why = format!("{}: {error}", member.host),
        }
    }
    Err(why)
}

/// The cluster's answer, or a line that says why there is none.
async fn lines(node: &Arc<Node>, request: DrainPreview) -> Vec<String> {
    let local = ask_executor(node, request.clone());
    let asked = ask_cluster(node, &request.cluster, kind::DRAIN_PLAN, &request, local);
    let why = match timeout(DEADLINE, asked).await {
        Ok(Ok(lines)) => return lines,
        Ok(Err(why)) => why,
        Err(_) => format!("it did not answer within {} s", DEADLINE.as_secs()),
    };
    let cluster = &request.cluster;
    vec![format!(
        "! cluster {cluster}  cannot be queried, so this plan does not show what would block a drain: {why}"
    )]
}

/// Completes the plan of an action that drains nodes of Kubernetes. The digest stays, so that `--expect` does not fail
/// whenever a pod is replaced.
pub(super) async fn complete(node: &Arc<Node>, action: &Action, view: &mut PlanView) {
    let state = node.site();
    if let Some(options) = state.drain_options(action).filter(|_| view.rejected.is_none()) {
        let board = board::latest(node).await;
        let requests = requests(&state, &board, action, options);
        let answers = join_all(requests.into_iter().map(|request| lines(node, request))).await;
        view.changes.extend(answers.iter().flatten().map(|line| clean_line(line)));
    }
}
