//! Reports the certificates and backups of a control plane node, as its executor describes them. The executor
//! renews certificates and takes daily backups without the agent. Backups that an admin requests are started
//! here, on every control plane node of the cluster.

use std::sync::Arc;
use std::time::Duration;

use qb_exec::BackupRequest;
use qb_model::action::NodeRole;
use qb_model::board::{MAX_BACKUPS, Upkeep};
use qb_model::state::SiteState;
use qb_model::statement::Observation;
use qb_model::{Digest, Millis, NodeId};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::context::events;
use crate::context::node::Node;

/// How often the executor is queried.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The same while Kubernetes is not seen to work: somebody may be waiting for that.
const CHECK_SOON: Duration = Duration::from_secs(1);
/// The same for [`AWAITED_FOR`] after a change of the cluster, whose command ends with the report that it works.
const CHECK_AWAITED: Duration = Duration::from_millis(200);
const AWAITED_FOR: Duration = Duration::from_secs(10);
/// Pause after a backup that failed.
const RETRY_PAUSE: Duration = Duration::from_secs(60);

/// The backup that an admin requested and that this node has not taken yet. The executor never deletes the
/// newest requested backup, so one that is missing was not taken.
fn due_backup(state: &SiteState, me: NodeId, upkeep: &Upkeep) -> Option<Digest> {
    let cluster = state.cluster(state.node(&me)?.phase.cluster()?)?;
    let digest = cluster.backup.filter(|b| !state.held(&b.cites))?.cites.digest;
    let here = cluster.name == upkeep.cluster && upkeep.backups.iter().any(|b| b.asked == Some(digest));
    (!here).then_some(digest)
}

/// When this node's cluster last changed; none in the pool.
fn last_change(state: &SiteState, me: NodeId) -> Option<Millis> {
    Some(state.cluster(state.node(&me)?.phase.cluster()?)?.changed())
}

/// Signs the backups that fit into a report, so that no door can change which snapshot a restore names.
fn sign_backups(node: &Node, upkeep: Upkeep) -> Upkeep {
    let backups = upkeep.backups.iter().take(MAX_BACKUPS).map(|backup| (backup.taken, backup.digest));
    let signature =
        Observation::backups(&upkeep.cluster, backups).sign(node.enrolment.site, &node.identity.key);
    Upkeep { backups_signature: Some(signature), ..upkeep }
}

/// Queries the executor and starts requested backups for as long as the agent runs.
pub async fn run(node: Arc<Node>, shown: watch::Sender<Option<Upkeep>>) {
    let Some(exec) = node.exec.get() else { return };
    let mut state = node.state.clone();
    let mut again: Option<(Digest, Instant)> = None;
    let mut change = (None, Instant::now());
    loop {
        let now = state.latest();
        if change.0 != last_change(&now, node.id()) {
            change = (last_change(&now, node.id()), Instant::now());
        }
        let phase =
            now.node(&node.id()).map(|n| &n.phase).filter(|phase| phase.role() != Some(NodeRole::Worker));
        let cluster = phase.and_then(|phase| phase.cluster().cloned());
        let found = match &cluster {
            Some(cluster) => exec.upkeep(cluster).await.map(|upkeep| sign_backups(&node, upkeep)),
            None => None,
        };
        let pause = match &found {
            Some(upkeep) => instruct(&node, &now, upkeep).await,
            None => CHECK_INTERVAL,
        };
        let due = found.as_ref().and_then(|upkeep| due_backup(&now, node.id(), upkeep));
        let is_news = shown.send_if_modified(|before| {
            let news = *before != found;
            *before = found;
            news
        });
        let (is_awaited, is_starting) = (change.1.elapsed() < AWAITED_FOR, pause == CHECK_SOON);
        if is_awaited && is_news && !is_starting {
            node.report_now.notify_one();
        }
        let pause = if is_awaited && is_starting { CHECK_AWAITED } else { pause };
        let waits = |due: &Digest| again.is_some_and(|(what, until)| what == *due && Instant::now() < until);
        if let (Some(cluster), Some(requested)) = (cluster, due.filter(|due| !waits(due))) {
            let done = exec.back_up(BackupRequest { cluster: cluster.clone(), asked: requested }).await;
            if node.cancel.is_cancelled() {
                return;
            }
            match done {
                Ok(()) => {
                    again = None;
                    node.events.publish(
                        events::now(),
                        "cluster",
                        cluster.as_str(),
                        "etcd was backed up".to_owned(),
                    );
                    node.report_now.notify_one();
                }
                Err(error) => {
                    again = Some((requested, Instant::now() + RETRY_PAUSE));
                    let text = format!("cannot back up etcd: {}; {}", error.text, error.remedy);
                    node.events.publish(events::now(), "cluster", cluster.as_str(), text);
                }
            }
            continue;
        }
        tokio::select! {
            () = node.next_round(pause) => {}
            changed = state.changed() => {
                if changed.is_err() {
                    return;
                }
                // The state changes often, but seldom because of a backup or the cluster: this limits the queries.
                let changes = state.wait_for(|new| last_change(new, node.id()) != change.0);
                let _ = tokio::time::timeout(pause.min(CHECK_SOON), changes).await;
            }
            () = node.cancel.cancelled() => return,
        }
    }
}

/// Tells the executor of a control plane node what only the site's state says: when its cluster changed, and how often
/// it is backed up. Returns when to query it again.
async fn instruct(node: &Node, state: &SiteState, upkeep: &Upkeep) -> Duration {
    let (Some(cluster), Some(exec)) =
        (state.cluster(&upkeep.cluster), node.exec.get().and_then(|exec| exec.remote()))
    else {
        return CHECK_INTERVAL;
    };
    let read = upkeep.kubernetes.as_ref().filter(|read| read.after == cluster.changed());
    // The node whose backups are copied follows the schedule; the others stay at one a day.
    let connected = node.connected();
    let is_copied =
        super::role_bindings::responsible_for(state, node.id(), |n| connected.contains(n)).is_some();
    let sent = async {
        if read.is_none() {
            exec.cluster_changed(cluster.name.clone(), cluster.changed()).await?;
        }
        let schedule = state.backup_schedule().filter(|_| is_copied).unwrap_or_default();
        exec.back_up_every(cluster.name.clone(), schedule.every_ms()).await
    };
    if let Err(error) = sent.await {
        tracing::debug!("cannot instruct the executor: {error}");
        return CHECK_INTERVAL;
    }
    let works =
        read.is_some_and(|read| read.starting.is_none() && !read.troubles.iter().any(|trouble| trouble.core));
    if works { CHECK_INTERVAL } else { CHECK_SOON }
}
