//! Follows a change of a cluster until it is finished.

use std::time::Duration;

use qb_model::board::ReplacementState;
use qb_model::preflight::{Finding, Severity};
use qb_model::settings::Cni;
use qb_model::waiting::Clears;
use qb_model::{Digest, Name, NodeId, Version};
use qb_orders::built_in_catalogue;
use qb_portal::view::{
    ClusterState, ClusterUpgradeState, ClusterView, EtcdView, IntentState, IntentView, MemberView,
    ReplacementView,
};
use tokio::time::Instant;

use super::deadline::Deadline;
use super::reconnect::{MAX_OUTAGE, reconnect};
use crate::change::outcome;
use crate::context::session::Session;
use crate::error::Error;
use crate::text::{clean, plural, span};
use crate::waiting;

/// How often the progress is fetched.
const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// For how long nothing may advance, unless the context limits the wait.
const TIMEOUT: Duration = Duration::from_secs(600);
/// The same for an upgrade or restore, which also wait for images and drains.
const UPGRADE_TIMEOUT: Duration = Duration::from_secs(7_200);

/// The state that ends the following.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Goal {
    /// The cluster is ready with all its nodes. Without a pod network: they have joined.
    Serves,
    /// All nodes run this version.
    Upgraded(Version),
    /// Every control plane node has the backup that this intent ordered.
    BackedUp(Digest),
    /// The data is restored, and all control plane nodes are ready again.
    Restored,
    /// The etcd member that this intent names is healthy.
    EtcdReplaced(Digest),
    /// The old certificate authorities are replaced.
    Rotated,
    /// These nodes have left the cluster.
    Left(Vec<NodeId>),
    /// The cluster is deleted.
    Gone,
    /// All nodes run without qb, and the site has forgotten the cluster.
    HandedBack,
    /// The same for an adopted cluster, whose nodes get no note.
    Forgotten,
    /// The adopted nodes are watched.
    Adopted,
    /// They are managed.
    Managed,
}

/// What happens while a cluster is followed.
#[derive(Debug, Clone, Copy)]
pub enum Event<'a> {
    /// The door has shown the cluster, changed or not. This is not signed.
    Seen(&'a ClusterView),
    /// The change has stopped, with these findings of preflight. An error follows.
    Stopped(&'a [Finding]),
}

/// Whether Kubernetes was not yet seen to work after a change.
pub fn is_starting(cluster: &ClusterView) -> bool {
    cluster.waiting_on.as_ref().is_some_and(|waits| waits.code == qb_model::plan::why::STARTING)
}

/// A node's etcd member; none for a worker, and while the node does not report.
pub fn etcd(member: &MemberView) -> Option<&EtcdView> {
    member.upkeep.as_ref()?.etcd.as_ref()
}

/// The progress of an order; none until its node has reported any.
pub fn replacement<'a>(cluster: &'a ClusterView, order: &Digest) -> Option<&'a ReplacementView> {
    cluster.members.iter().filter_map(|it| etcd(it)?.replacement.as_ref()).find(|it| it.intent == *order)
}

/// The number of preflight errors, which stop the change.
pub fn errors(cluster: &ClusterView) -> usize {
    cluster.findings.iter().filter(|f| f.severity == Severity::Error).count()
}

/// Whether the nodes wait for the user to install a pod network: qb sets up none, and no node is ready.
pub fn lacks_pod_network(cluster: &ClusterView) -> bool {
    let is_network = |name: &Name| built_in_catalogue().get(name).is_some_and(|set| set.pod_network);
    cluster.settings.as_ref().is_some_and(|settings| settings.cni == Cni::None)
        && cluster.kubernetes.as_ref().is_some_and(|seen| seen.nodes > 0 && seen.nodes_ready == 0)
        && !cluster.addons.iter().any(|addon| !addon.removed && is_network(&addon.name))
}

/// Whether the goal is reached. `cluster` is `None` if it does not exist, `intent` is the state of the intent.
pub fn reached(goal: &Goal, cluster: Option<&ClusterView>, intent: IntentState) -> bool {
    match (goal, cluster) {
        (Goal::Gone | Goal::HandedBack | Goal::Forgotten, cluster) => cluster.is_none(),
        (_, None) => false,
        // Its health is not the work of these orders.
        (Goal::Adopted | Goal::Managed, Some(_)) => intent == IntentState::Done,
        (Goal::Serves, Some(c)) if lacks_pod_network(c) => intent == IntentState::Done,
        (Goal::Serves | Goal::Upgraded(_) | Goal::Restored, Some(c)) if is_starting(c) => false,
        (Goal::Upgraded(version), Some(c)) => {
            intent == IntentState::Done && c.version == *version && c.state != ClusterState::Degraded
        }
        (Goal::BackedUp(asked), Some(c)) => {
            let mut nodes = c.members.iter().filter_map(|m| m.upkeep.as_ref()).peekable();
            nodes.peek().is_some() && nodes.all(|u| u.backups.iter().any(|b| b.asked == Some(*asked)))
        }
        // A queued upgrade begins as soon as the order before it is done.
        (Goal::Serves | Goal::Restored, Some(c)) if c.state == ClusterState::Upgrading => {
            intent == IntentState::Done
        }
        (Goal::Restored, Some(c)) => intent == IntentState::Done && c.state == ClusterState::Ready,
        (Goal::EtcdReplaced(order), Some(c)) => replacement(c, order)
            .is_some_and(|it| matches!(it.state, ReplacementState::Replaced | ReplacementState::Unneeded)),
        (Goal::Rotated, Some(c)) => c.rotation.as_ref().is_some_and(|rotation| rotation.step == "done"),
        (Goal::Left(nodes), Some(c)) => {
            intent == IntentState::Done && !c.members.iter().any(|m| nodes.contains(&m.node))
        }
        (Goal::Serves, Some(c)) => {
            let busy =
                c.members.iter().any(|m| m.done != "join" && m.done != "initialize" && m.done != "ready");
            match intent {
                IntentState::Done => c.state == ClusterState::Ready,
                _ => {
                    c.state == ClusterState::Ready
                        && !busy
                        && !c.members.is_empty()
                        && c.stages.iter().all(|s| s.ended.is_some())
                }
            }
        }
    }
}

/// Checks whether the change has stopped.
///
/// # Errors
/// The site refused it, preflight found errors, or an upgrade was stopped.
pub fn check_stopped(goal: &Goal, cluster: Option<&ClusterView>, intent: &IntentView) -> Result<(), Error> {
    if intent.state == IntentState::Rejected {
        return outcome::verdict(intent);
    }
    if let (Goal::EtcdReplaced(order), Some(c)) = (goal, cluster)
        && let Some(failed) = replacement(c, order).filter(|it| it.state == ReplacementState::Failed)
    {
        let text = format!(
            "The etcd member is not replaced yet, and its node keeps trying: {}.",
            clean(&failed.text)
        );
        return Err(Error::still_going(text).remedy(format!("qb cluster show {} --watch", c.name)));
    }
    // The reason is in `waiting_on` of the cluster.
    let halted = cluster.and_then(|c| c.upgrade.as_ref()).filter(|u| u.intent == intent.digest);
    if let (Some(c), true) = (cluster, halted.is_some_and(|u| u.state == ClusterUpgradeState::Halted)) {
        let why = c.waiting_on.as_ref().map(|w| format!(": it {}", clean(&w.text))).unwrap_or_default();
        let error = Error::failed(format!("The upgrade of {} has stopped{why}.", c.name));
        let remedy = c.waiting_on.as_ref().and_then(waiting::remedy);
        return Err(error.remedy(remedy.unwrap_or_else(|| format!("qb cluster show {}", c.name))));
    }
    match cluster {
        Some(c) if errors(c) > 0 => check_findings(goal, c),
        _ => Ok(()),
    }
}

/// Errors of preflight stop only attaching and upgrading. Other changes do not wait for them.
fn check_findings(goal: &Goal, cluster: &ClusterView) -> Result<(), Error> {
    let name = &cluster.name;
    let back = match goal {
        Goal::Upgraded(_) => format!(", or: qb cluster halt {name}"),
        Goal::Serves => {
            // Only nodes that have not started yet can be held up.
            let has_twin = |m: &MemberView| {
                cluster.members.iter().any(|other| other.host == m.host && other.node != m.node)
            };
            let typed = |m: &MemberView| {
                if has_twin(m) { qb_model::words::fingerprint(&m.node.0) } else { m.host.to_string() }
            };
            let new: Vec<String> = cluster.members.iter().filter(|m| m.done == "none").map(typed).collect();
            if new.is_empty() {
                String::new()
            } else {
                format!(", or: qb cluster detach {name} {}", new.join(" "))
            }
        }
        _ => return Ok(()),
    };
    let text = format!("Preflight found {}, so this cannot continue.", plural(errors(cluster), "error"));
    Err(Error::findings(text).remedy(format!("fix this, and it continues by itself{back}")))
}

async fn fetch(
    session: &Session,
    name: &Name,
    view: &IntentView,
) -> Result<(Option<ClusterView>, IntentView), Error> {
    let cluster = match session.api.cluster(name).await {
        Ok(cluster) => Some(cluster),
        Err(e) if e.problem.as_ref().is_some_and(|p| p.status == 404) => None,
        Err(e) => return Err(e),
    };
    let intent = session.api.intent(&view.digest, Duration::ZERO).await?;
    Ok((cluster, session.verified_view(intent).await?))
}

impl Session {
    /// Follows an accepted intent until the cluster `name` has reached the goal. Returns the cluster, unless it is gone, and
    /// the intent.
    ///
    /// # Errors
    /// The change stopped, the time to wait is over, or the site stays unreachable.
    pub async fn follow_cluster(
        &mut self,
        view: &IntentView,
        name: &Name,
        goal: &Goal,
        mut on_event: impl FnMut(Event<'_>),
    ) -> Result<(Option<ClusterView>, IntentView), Error> {
        let usual = if matches!(goal, Goal::Upgraded(_) | Goal::Restored | Goal::Rotated) {
            UPGRADE_TIMEOUT
        } else {
            TIMEOUT
        };
        let mut deadline = Deadline::new(self.ctx.wait, usual, Instant::now());
        let mut last_answer = Instant::now();
        loop {
            match fetch(self, name, view).await {
                Ok((cluster, intent)) => {
                    last_answer = Instant::now();
                    if let Some(cluster) = &cluster {
                        on_event(Event::Seen(cluster));
                        deadline.observe_cluster(cluster);
                    }
                    if reached(goal, cluster.as_ref(), intent.state) {
                        return Ok((cluster, intent));
                    }
                    if let Err(error) = check_stopped(goal, cluster.as_ref(), &intent) {
                        on_event(Event::Stopped(&cluster.map(|c| c.findings).unwrap_or_default()));
                        return Err(error);
                    }
                    deadline
                        .check(|waited| timed_out(waited, cluster.as_ref(), &intent, view.id.as_str()))?;
                }
                Err(error) => reconnect(self, error, last_answer, MAX_OUTAGE).await?,
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// The error when the time to wait is over.
pub fn timed_out(timeout: Duration, cluster: Option<&ClusterView>, intent: &IntentView, id: &str) -> Error {
    let wait = cluster.and_then(|c| c.waiting_on.as_ref()).or(intent.waiting_on.as_ref());
    let why = wait.map_or_else(
        || "it is working".to_owned(),
        |w| format!("{} {}", w.subject, w.text.trim_end_matches('.')),
    );
    let after = span(u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX));
    let error = Error::still_going(format!("Not finished after {after}, but it continues: {why}."));
    match wait.filter(|w| w.clears != Clears::Itself || w.code == waiting::STALE).and_then(waiting::remedy) {
        Some(remedy) => error.remedy(remedy),
        None => error.remedy(format!("qb intent show {id} --watch")),
    }
}
