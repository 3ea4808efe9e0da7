//! Has the executor write the cluster's registries on this node: after each change, and before the node joins.

use std::sync::Arc;
use std::time::Duration;

use qb_exec::RemoteError;
use qb_exec::limits::REQUEST_INTENTS;
use qb_model::board::ApplyResult;
use qb_model::fields::ObjectId;
use qb_model::state::{NodePhase, SiteState};
use qb_model::{Digest, Name, NodeId};
use tokio::sync::watch;

use super::standing::send_objects;
use crate::context::events;
use crate::context::node::Node;

/// Pauses after a failure: the first and the longest one. The key of a new login usually arrives within the first.
const RETRY_PAUSE: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(30));
/// Pause after a change, so that the orders of one command share a restart of containerd.
const SETTLE: Duration = Duration::from_secs(2);
/// How often the files are compared, in case somebody has changed them.
const REPEAT_EVERY: Duration = Duration::from_secs(300);

/// The cluster whose container runtime this node has, and the digest of its registries.
fn wanted(state: &SiteState, me: &NodeId) -> Option<(Name, Option<Digest>)> {
    let NodePhase::Attached { cluster, done: Some(_), .. } = &state.node(me)?.phase else { return None };
    (!state.cluster(cluster)?.is_adopted()).then(|| (cluster.clone(), state.registries_digest(cluster)))
}

/// Brings this node to the registries of `state`.
///
/// # Errors
/// What failed or is waited for, and the remedy.
pub(super) async fn apply(node: &Node, state: &SiteState, cluster: &Name) -> Result<(), (String, String)> {
    let Some(exec) = node.exec.get().and_then(|exec| exec.remote()) else { return Ok(()) };
    let mut objects = Vec::from_iter(state.registries(cluster).into_iter().map(|stored| stored.id));
    let has_any = !objects.is_empty();
    objects.extend(has_any.then(|| ObjectId::options(cluster)));
    let work = async {
        for some in objects.chunks(REQUEST_INTENTS) {
            send_objects(exec, state, some.to_vec()).await?;
        }
        exec.apply_registries(cluster.clone()).await
    };
    match work.await {
        Ok(()) => Ok(()),
        // It only removes what a restored site no longer has, and an older executor does not know the request.
        Err(_) if !has_any => Ok(()),
        Err(RemoteError::Stopped(error)) => Err((error.text, error.remedy)),
        Err(error) => Err((error.to_string(), String::new())),
    }
}

/// Runs until it is dropped. `report` gets the last result.
pub async fn run(node: Arc<Node>, report: watch::Sender<Option<ApplyResult>>) {
    let Some(mut link) = node.exec.get().map(|exec| exec.link()) else { return };
    let (mut changes, mut retry) = (node.state.clone(), RETRY_PAUSE.0);
    while link.wait_for(|status| status.waits.is_empty()).await.is_ok() {
        let state = node.site();
        let (current, mut result, mut pause) = (wanted(&state, &node.id()), None, REPEAT_EVERY);
        if let Some((cluster, digest)) = &current {
            let (text, remedy) = apply(&node, &state, cluster).await.err().unwrap_or_default();
            if !text.is_empty() {
                (pause, retry) = (retry, (retry * 2).min(RETRY_PAUSE.1));
            }
            result =
                digest.map(|cites| ApplyResult { addon: None, cites, since: events::now(), text, remedy });
        }
        drop(state);
        let said = |one: &Option<ApplyResult>| one.as_ref().map(|one| (one.cites, one.text.clone()));
        if said(&report.borrow()) != said(&result) {
            report.send_replace(result);
            node.report_now.notify_one();
        }
        let changed = changes.wait_for(|state| wanted(state, &node.id()) != current);
        match tokio::time::timeout(pause, changed).await {
            Ok(Ok(())) => {
                retry = RETRY_PAUSE.0;
                tokio::time::sleep(SETTLE).await;
            }
            Ok(Err(_)) => return,
            Err(_) => {}
        }
    }
}
