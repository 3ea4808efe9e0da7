//! Applies the role bindings of admins and groups to this node's cluster. One control plane member does this,
//! whenever the trust log changes, and periodically because people can change them in the cluster too.
//!
//! That member is the one with the lowest id among those that serve and that this node reaches. While members
//! do not reach each other, two of them may do it; both apply the same.

use std::sync::Arc;
use std::time::Duration;

use qb_exec::{BindingsRequest, StageError};
use qb_model::action::NodeRole;
use qb_model::assignment::Citation;
use qb_model::basics::driver::capabilities;
use qb_model::state::{Cluster, SiteState};
use qb_model::{Digest, Millis, Name, NodeId};
use tokio::time::Instant;

use super::grounds;
use crate::context::events;
use crate::context::node::Node;

/// How often bindings are applied again without a change of the trust log.
const CHECK_INTERVAL: Duration = Duration::from_secs(600);
/// How often this node checks whether it is the responsible member: connections change without a change of
/// the state.
pub(crate) const TURN: Duration = Duration::from_secs(15);
/// Pauses after a failure: the first, and the longest.
const RETRY_PAUSE: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(120));

/// What is applied: the admins of a trust log, which is named by its head, in a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
struct DesiredBindings {
    cluster: Name,
    head: Digest,
    /// The intents of the grants that have not ended.
    grants: Vec<Citation>,
}

/// The cluster for which this node applies what one control plane member applies for all. None if another
/// member is responsible.
pub(crate) fn responsible_for(
    state: &SiteState,
    me: NodeId,
    reached: impl Fn(&NodeId) -> bool,
) -> Option<&Cluster> {
    let cluster = state.cluster(state.node(&me)?.phase.cluster()?)?;
    let serves =
        |n: &&qb_model::state::NodeRecord| n.phase.serves() && n.phase.role() == Some(NodeRole::ControlPlane);
    let members = state.members(&cluster.name).filter(serves).map(|n| n.node);
    let responsible = members.filter(|n| *n == me || reached(n)).min()?;
    (capabilities(cluster.driver.as_str()).kubernetes && responsible == me).then_some(cluster)
}

/// The bindings that this node applies now. None if another member is responsible.
fn due(
    state: &SiteState,
    me: NodeId,
    now: Millis,
    reached: impl Fn(&NodeId) -> bool,
) -> Option<DesiredBindings> {
    let cluster = responsible_for(state, me, reached)?;
    let grants = state.grants(&cluster.name, now).into_iter().map(|(_, cites)| cites).collect();
    Some(DesiredBindings { cluster: cluster.name.clone(), head: state.trust().head(), grants })
}

/// When something is applied next.
#[derive(Debug)]
pub(crate) struct Schedule<T> {
    /// What was applied last, and when it is applied again.
    tried: Option<(T, Instant)>,
    /// The pause after the last failure; none after a success.
    pause: Option<Duration>,
}

impl<T> Default for Schedule<T> {
    fn default() -> Self {
        Self { tried: None, pause: None }
    }
}

impl<T: PartialEq> Schedule<T> {
    /// When to apply `due`: at once if it differs from what was applied last.
    pub(crate) fn next(&self, due: &T, now: Instant) -> Instant {
        match &self.tried {
            Some((tried, next)) if tried == due => *next,
            _ => now,
        }
    }

    /// Records an attempt that has to wait for something, and plans the next one soon.
    pub(crate) fn waits(&mut self, due: T, now: Instant) {
        (self.tried, self.pause) = (Some((due, now + RETRY_PAUSE.0)), None);
    }

    /// Records the end of an attempt and plans the next one.
    pub(crate) fn ended(&mut self, due: T, done: bool, now: Instant) {
        self.pause =
            (!done).then(|| self.pause.map_or(RETRY_PAUSE.0, |pause| (pause * 2).min(RETRY_PAUSE.1)));
        self.tried = Some((due, now + self.pause.unwrap_or(CHECK_INTERVAL)));
    }
}

/// Applies the bindings for as long as the agent runs.
pub async fn run(node: Arc<Node>) {
    let Some(exec) = node.exec.get() else { return };
    let (mut state, mut link) = (node.state.clone(), exec.link());
    let (mut schedule, mut last_failure) = (Schedule::default(), None);
    loop {
        let connected = node.connected();
        let able = link.borrow_and_update().waits.is_empty() && !*node.revoked.borrow();
        let site_now = node.site_now();
        let due = due(&state.latest(), node.id(), site_now, |n| connected.contains(n)).filter(|_| able);
        let now = Instant::now();
        let next = match due {
            // A member that becomes responsible again starts over: another one applied them in the meantime.
            None => {
                schedule = Schedule::default();
                now + TURN
            }
            Some(due) => {
                let next = schedule.next(&due, now);
                if next <= now {
                    let done = apply(&node, &due).await;
                    publish(&node, &due.cluster, &done, &mut last_failure);
                    schedule.ended(due, done.is_ok(), Instant::now());
                    continue;
                }
                next.min(now + TURN)
            }
        };
        tokio::select! {
            changed = state.changed() => if changed.is_err() { return },
            changed = link.changed() => if changed.is_err() { return },
            () = tokio::time::sleep_until(next) => {}
            () = node.cancel.cancelled() => return,
        }
    }
}

async fn apply(node: &Node, due: &DesiredBindings) -> Result<(), StageError> {
    let Some(exec) = node.exec.get() else { return Ok(()) };
    let state = node.site();
    let grants = due.grants.iter().filter_map(|cites| grounds::cited(&state, cites)).collect();
    exec.apply_bindings(BindingsRequest {
        cluster: due.cluster.clone(),
        grounds: grounds::of_trust(&state),
        grants,
    })
    .await
}

/// Publishes the first of equal failures, and the success after a failure, as an event.
fn publish(node: &Node, cluster: &Name, done: &Result<(), StageError>, last_failure: &mut Option<String>) {
    if node.cancel.is_cancelled() {
        return;
    }
    let text = match done {
        Ok(()) if last_failure.take().is_some() => {
            format!("the roles of the admins are applied in cluster {cluster} again")
        }
        Ok(()) => return,
        Err(error) => {
            let (text, remedy) = (&error.text, &error.remedy);
            format!("cannot apply the roles of the admins in cluster {cluster}: {text}; {remedy}")
        }
    };
    if done.is_err() {
        tracing::warn!(%cluster, "{text}");
        if last_failure.as_ref() == Some(&text) {
            return;
        }
        *last_failure = Some(text.clone());
    }
    node.events.publish(events::now(), "cluster", cluster.as_str(), text);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn due(cluster: &str, head: u8) -> DesiredBindings {
        DesiredBindings {
            cluster: cluster.parse().expect("a name"),
            head: Digest([head; 32]),
            grants: Vec::new(),
        }
    }

    #[test]
    fn a_change_is_done_at_once_and_else_now_and_then() {
        let (now, mut schedule) = (Instant::now(), Schedule::default());
        assert_eq!(schedule.next(&due("c1", 1), now), now);
        schedule.ended(due("c1", 1), true, now);
        assert_eq!(schedule.next(&due("c1", 1), now), now + CHECK_INTERVAL);
        assert_eq!(schedule.next(&due("c1", 2), now), now, "the trust log changed");
        assert_eq!(schedule.next(&due("c2", 1), now), now, "another cluster");
    }

    #[test]
    fn failures_are_tried_again_with_growing_pauses() {
        let (now, mut schedule) = (Instant::now(), Schedule::default());
        let mut pauses = Vec::new();
        for _ in 0..8 {
            schedule.ended(due("c1", 1), false, now);
            pauses.push((schedule.next(&due("c1", 1), now) - now).as_secs());
        }
        assert_eq!(pauses, [2, 4, 8, 16, 32, 64, 120, 120]);
        schedule.ended(due("c1", 1), true, now);
        schedule.ended(due("c1", 1), false, now);
        assert_eq!(schedule.next(&due("c1", 1), now), now + RETRY_PAUSE.0, "it begins anew");
    }
}
