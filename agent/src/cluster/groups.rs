//! Has the executor apply the settings of this node's groups in its turn, and, on one control plane node, the labels and
//! taints of all nodes. The decisions are in [`qb_drivers::groups`].

use std::sync::Arc;
use std::time::Duration;

use qb_drivers::groups::rollout::Rollout;
use qb_drivers::groups::{Effective, digest};
use qb_exec::{GroupTurn, GroupsRequest, OwnGroups, RemoteError, RemoteExec};
use qb_model::action::{Label, NodeRole};
use qb_model::assignment::Citation;
use qb_model::basics::driver::capabilities;
use qb_model::board::{Board, GroupCheck, GroupProgress, GroupReport, GroupStep, PendingNode};
use qb_model::site::permit::Operation;
use qb_model::state::SiteState;
use qb_model::{Name, NodeId};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::grounds;
use super::role_bindings::{TURN, responsible_for};
use crate::context::node::Node;
use crate::monitor::board;

/// Pause between two checks during a rollout, and what each machine of the site adds: every check fetches all reports.
const PAUSE: (Duration, Duration) = (Duration::from_secs(1), Duration::from_millis(50));
/// Pauses between two comparisons: while something is missing, and otherwise.
const COMPARE_EVERY: (Duration, Duration) = (Duration::from_secs(10), Duration::from_secs(60));

/// The cluster of a node, the intents of its groups, and the labels of its machine.
#[derive(PartialEq)]
struct Own {
    cluster: Name,
    groups: Vec<Citation>,
    labels: Vec<Label>,
}

impl Own {
    fn of(state: &SiteState, me: &NodeId) -> Option<Self> {
        let record = state.node(me)?;
        let cluster = state.cluster(record.phase.cluster()?)?;
        let groups =
            state.groups(&cluster.name).into_iter().filter(|(group, _)| group.selects(&record.labels));
        let groups = groups.map(|(_, cites)| cites).collect();
        let own = Self { cluster: cluster.name.clone(), groups, labels: record.labels.clone() };
        (is_active(state) && capabilities(cluster.driver.as_str()).kubernetes && !cluster.is_adopted())
            .then_some(own)
    }

    async fn send(
        &self,
        exec: &RemoteExec,
        state: &SiteState,
        turn: GroupTurn,
    ) -> Result<OwnGroups, RemoteError> {
        exec.own_groups(request(state, &self.cluster, &self.groups)?, self.labels.clone(), turn).await
    }
}

/// Sites below feature level 3 have no groups, and a restored one changes nothing until it is resumed.
fn is_active(state: &SiteState) -> bool {
    state.feature_level() >= 3 && state.observing().is_none()
}

fn request(state: &SiteState, cluster: &Name, groups: &[Citation]) -> Result<GroupsRequest, RemoteError> {
    let groups = groups.iter().map(|cites| grounds::cited(state, cites)).collect::<Option<_>>();
    let missing = || RemoteError::Refused("a signed intent is missing from this node's state".to_owned());
    Ok(GroupsRequest {
        cluster: cluster.clone(),
        grounds: grounds::of_trust(state),
        groups: groups.ok_or_else(missing)?,
    })
}

fn rollout_pause(state: &SiteState) -> Duration {
    PAUSE.0 + PAUSE.1 * u32::try_from(state.nodes().len()).unwrap_or(u32::MAX)
}

fn show(node: &Node, shown: &watch::Sender<GroupReport>, change: impl FnOnce(&mut GroupReport)) {
    let is_new = shown.send_if_modified(|report| {
        let before = report.clone();
        change(report);
        *report != before
    });
    if is_new {
        node.report_now.notify_one();
    }
}

/// Prepares a machine that has groups for its join.
///
/// # Errors
/// The executor cannot set up the runtime.
pub(super) async fn before_join(node: &Node, state: &SiteState) -> Result<(), String> {
    let own = Own::of(state, &node.id()).filter(|own| !own.groups.is_empty());
    let Some((own, exec)) = own.zip(node.exec.get().and_then(|exec| exec.remote())) else { return Ok(()) };
    let answer = own.send(exec, state, GroupTurn::BeforeJoin).await.map_err(|error| error.to_string())?;
    answer.progress.map_or(Ok(()), |progress| Err(progress.text))
}

/// Runs until it is dropped.
pub async fn run(node: Arc<Node>, shown: watch::Sender<GroupReport>) {
    if let Some(exec) = node.exec.get().and_then(|exec| exec.remote()) {
        tokio::join!(follow_own(&node, exec, &shown), follow_nodes(&node, exec, &shown));
    }
}

async fn follow_own(node: &Node, exec: &RemoteExec, shown: &watch::Sender<GroupReport>) {
    let me = node.id();
    let wanted =
        |state: &SiteState| Own::of(state, &me).filter(|_| state.node(&me).is_some_and(|n| n.phase.serves()));
    let (mut changes, mut is_due) = (node.state.clone(), false);
    loop {
        let state = node.site();
        let own = wanted(&state);
        let pause = match own.as_ref().filter(|_| !*node.revoked.borrow()) {
            Some(own) => own_round(node, exec, shown, (&state, own), &mut is_due).await,
            None => {
                show(node, shown, |report| report.own = None);
                None
            }
        };
        drop(state);
        tokio::select! {
            changed = changes.wait_for(|state| wanted(state) != own) => {
                if changed.is_err() {
                    return;
                }
                is_due = false;
            }
            () = sleep(pause.unwrap_or_default()), if pause.is_some() => {}
        }
    }
}

/// Compares this node with its settings, or applies them if that `is_due` and its turn. Returns the pause until the next
/// round; none if there is nothing to watch.
async fn own_round(
    node: &Node,
    exec: &RemoteExec,
    shown: &watch::Sender<GroupReport>,
    (state, own): (&SiteState, &Own),
    is_due: &mut bool,
) -> Option<Duration> {
    let groups = state.groups(&own.cluster).into_iter().map(|(group, _)| group);
    let settings = digest(&Effective::of(groups, &own.labels).settings);
    let set =
        |step, text| show(node, shown, |report| report.own = Some(GroupProgress { settings, step, text }));
    if *is_due && let Err(why) = turn(node, state, &own.cluster).await {
        if shown.borrow().own.as_ref().is_none_or(|own| own.step != GroupStep::Failed) {
            set(GroupStep::Waiting, why);
        }
        return Some(rollout_pause(state));
    }
    let (was_due, before) = (std::mem::take(is_due), shown.borrow().own.clone());
    let show_start = async {
        let may_start = |state: &Arc<SiteState>| {
            !state.uses_permits()
                || state.permit(&node.id(), Operation::Groups).is_some_and(|it| it.is_granted)
        };
        if was_due && node.state.clone().wait_for(may_start).await.is_ok() {
            set(GroupStep::Applying, "restarts its services".to_owned());
        }
        std::future::pending().await
    };
    let answer = tokio::select! {
        answer = own.send(exec, state, if was_due { GroupTurn::Apply } else { GroupTurn::Compare }) => answer,
        never = show_start => never,
    };
    let before = before.filter(|_| !was_due);
    match answer {
        Ok(OwnGroups { progress, is_due: due }) => {
            // A kubelet that has just started may not have updated its Node yet.
            let is_at_rest = progress == before && before.is_some_and(|own| own.step == GroupStep::Applied);
            let pause = progress.as_ref().map(|_| if is_at_rest { COMPARE_EVERY.1 } else { COMPARE_EVERY.0 });
            show(node, shown, |report| report.own = progress);
            *is_due = due;
            // If it is still due, the executor waits for an order or for its permit, whose request must not expire.
            if due {
                Some(if was_due && !state.uses_permits() { rollout_pause(state) } else { PAUSE.0 })
            } else {
                pause
            }
        }
        Err(RemoteError::Refused(text)) if !own.groups.is_empty() => {
            set(GroupStep::Failed, text);
            Some(COMPARE_EVERY.0)
        }
        Err(error) => {
            tracing::debug!("cannot ask the executor about groups: {error}");
            Some(COMPARE_EVERY.0)
        }
    }
}

/// Fails with what this node waits for, unless it may restart its services.
async fn turn(node: &Node, state: &SiteState, cluster: &Name) -> Result<(), String> {
    let (board, now) = (board::latest(node).await, node.site_now());
    // Old reports hide who has begun since; this node's own shows whether they are old.
    let own = state.node(&node.id()).filter(|own| board.answers(&own.node, now));
    let (own, cluster) = own.zip(state.cluster(cluster)).ok_or("waits for the reports of the other nodes")?;
    Rollout::of(state, &board, cluster, now).turn(&own.host)
}

async fn follow_nodes(node: &Node, exec: &RemoteExec, shown: &watch::Sender<GroupReport>) {
    let (mut changes, mut sent, mut again) = (node.state.clone(), None, None::<Instant>);
    loop {
        let (state, connected) = (changes.latest(), node.connected());
        let cluster =
            responsible_for(&state, node.id(), |other| connected.contains(other)).filter(|cluster| {
                is_active(&state) && !cluster.is_adopted() && !cluster.restores() && !*node.revoked.borrow()
            });
        if let Some(cluster) = cluster {
            let groups = Vec::from_iter(state.groups(&cluster.name).into_iter().map(|(_, cites)| cites));
            let board = if groups.is_empty() { Board::default() } else { board::latest(node).await };
            let rollout = Rollout::of(&state, &board, cluster, node.site_now());
            let members = Vec::from_iter(rollout.members.iter().map(|member| member.listed.clone()));
            let wanted = Some((groups.clone(), members.clone()));
            if wanted != sent || again.is_some_and(|at| at <= Instant::now()) {
                let answer =
                    async { exec.group_nodes(request(&state, &cluster.name, &groups)?, members).await };
                let answer = answer.await;
                let is_done = answer.as_ref().is_ok_and(Vec::is_empty);
                let pause = if is_done { COMPARE_EVERY.1 } else { COMPARE_EVERY.0 };
                (sent, again) = (wanted, (!is_done || !groups.is_empty()).then(|| Instant::now() + pause));
                // An API that does not answer has an alert of its own, and says nothing about a cluster without groups.
                let is_shown =
                    !groups.is_empty() || (!is_done && (answer.is_ok() || shown.borrow().check.is_some()));
                let pending = answer.unwrap_or_else(|error| all_pending(&rollout, &error));
                let check = is_shown.then(|| GroupCheck { desired: rollout.desired(), pending });
                show(node, shown, |report| report.check = check);
            }
        } else {
            sent = None;
            show(node, shown, |report| report.check = None);
        }
        let is_rolling = shown.borrow().check.as_ref().is_some_and(|check| !check.pending.is_empty());
        let pause = if is_rolling { rollout_pause(&state) } else { TURN };
        let is_control_plane =
            state.node(&node.id()).and_then(|own| own.phase.role()) == Some(NodeRole::ControlPlane);
        drop(state);
        node.yield_by_size().await;
        tokio::select! {
            changed = changes.changed() => if changed.is_err() { return },
            () = node.next_round(pause), if is_control_plane => {}
        }
    }
}

fn all_pending(rollout: &Rollout, error: &RemoteError) -> Vec<PendingNode> {
    let text = format!("its Node cannot be checked: {error}");
    let hosts = rollout.members.iter().map(|member| member.listed.host.to_string());
    hosts.map(|host| PendingNode { host, has_failed: false, text: text.clone() }).collect()
}
