//! Why nothing happens: `waiting_on` of nodes, clusters and intents, as a pure function of state,
//! reports and time. Of several causes it gives the first one, on which the others depend.

mod attaching;
mod diagnosis;
mod health;
pub mod keeping;
mod leaving;
pub(super) mod overdue;
mod planned;
pub mod signing;
mod upgrading;

pub(crate) use health::newest as newest_reading;
pub use health::{STARTING, is_restoring, kubernetes, unhealthy_units};
pub use planned::Planned;

use self::diagnosis::Diagnosis;
use crate::basics::ids::{Digest, Millis, Name, NodeId};
use crate::basics::words::{count, span};
use crate::plan::permits::Schedule;
use crate::plan::text;
use crate::plan::waiting::{Clears, WaitingOn};
use crate::preflight::{Finding, Severity};
use crate::reports::board::Board;
pub use crate::reports::board::SILENT_MS;
use crate::site::assignment::Stage;
use crate::site::permit::Operation;
use crate::site::state::{Cluster, ClusterPhase, NodePhase, NodeRecord, RestorePhase, SiteState};

/// The code of `waiting_on` for a member with an unhealthy unit.
pub const UNHEALTHY: &str = "unit.unwell";

/// What a node that only knocks waits for.
pub fn of_waiting_node(name: &str, since: Millis) -> WaitingOn {
    let remedy = ("operator", format!("qb node authorize {name}"));
    WaitingOn::person("node.authorize", name, text::unauthorized(), since, remedy)
}

/// What a node of the roster waits for; none if nothing is open.
pub fn of_node(state: &SiteState, board: &Board, node: &NodeRecord, now: Millis) -> Option<WaitingOn> {
    node_cause(state, board, node, now)
        .map(|waits| overdue::check(state, board, node.phase.cluster(), waits, now))
}

fn node_cause(state: &SiteState, board: &Board, node: &NodeRecord, now: Millis) -> Option<WaitingOn> {
    let host = node.host.as_str();
    if !node.present() {
        return Some(WaitingOn::itself("node.admission", host, text::not_connected(), node.since));
    }
    if let Some(quarantine) = &node.quarantine {
        let remedy = ("operator", format!("qb node authorize {host}"));
        return Some(WaitingOn::person(
            "node.quarantine",
            host,
            text::quarantined(),
            quarantine.since,
            remedy,
        ));
    }
    if let NodePhase::Detaching { cluster, cites, .. } = &node.phase
        && !state.held(cites)
        && let Some(cause) = leaving::of(state, board, state.cluster(cluster)?, &node.node, now)
    {
        return Some(cause);
    }
    if let Some(silent) = silence(board, node, now) {
        return Some(silent);
    }
    match &node.phase {
        NodePhase::Pool => None,
        NodePhase::Attached { cluster, done, cites, .. } => {
            if state.held(cites) {
                return Some(held(state, host, &cites.digest, node.since));
            }
            let cluster = state.cluster(cluster)?;
            let first = cluster.first == Some(node.node);
            let end = if first { Stage::Initialize } else { Stage::Join };
            if let Some(cites) = cluster.adoption.as_ref().and_then(|all| all.to_manage.get(&node.node)) {
                if state.held(cites) {
                    return Some(held(state, host, &cites.digest, node.since));
                }
                let waits = || WaitingOn::itself("node.turn", host, text::not_ordered(), node.assigned_at);
                return Some(working(board, node).unwrap_or_else(waits));
            }
            if *done == Some(end) || (cluster.is_adopted() && done.is_some()) {
                let at_it = node.assignment.as_ref().is_some_and(|a| state.upgrade_open(a));
                return if at_it {
                    for_permit(state, board, node, Operation::Upgrade, now)
                        .or_else(|| Some(upgrading::at_work(board, node)))
                } else {
                    unhealthy(state, board, node, now)
                };
            }
            working(board, node).or_else(|| attaching::turn(state, board, cluster, node, now))
        }
        NodePhase::Detaching { cites, .. } if state.held(cites) => {
            Some(held(state, host, &cites.digest, node.since))
        }
        NodePhase::Detaching { cluster, .. } => working(board, node)
            .or_else(|| Some(WaitingOn::itself("node.leave", host, text::leave_order(cluster), node.since))),
    }
}

pub(super) fn held(state: &SiteState, subject: &str, intent: &Digest, since: Millis) -> WaitingOn {
    if let Some(since) = state.observing() {
        return restored(subject, since);
    }
    let remedy = ("owner", format!("qb intent release {intent}"));
    WaitingOn::person("intent.held", subject, text::held(), since, remedy)
}

/// What everything waits for in a site that was restored from a backup.
pub fn restored(subject: &str, since: Millis) -> WaitingOn {
    WaitingOn::person("site.restored", subject, text::restored(), since, ("owner", "qb site resume".into()))
}

pub(super) fn silence(board: &Board, node: &NodeRecord, now: Millis) -> Option<WaitingOn> {
    let heard = board.get(&node.node)?;
    let age = now.since(heard.at);
    let text = match board.gone(&node.node) {
        _ if age >= SILENT_MS => text::silent(span(age)),
        Some(_) => text::unreachable(),
        None => return None,
    };
    Some(check_agent("node.silent", node.host.as_str(), text, heard.at, node.host.as_str()))
}

/// A wait for an operator, who must check the agent on `host`.
fn check_agent(code: &str, subject: &str, text: String, since: Millis, host: &str) -> WaitingOn {
    let remedy = ("operator", "systemctl status qb-agent".to_owned());
    WaitingOn::person(code, subject, text, since, remedy).on_machine(host)
}

/// What the node's executor reports about its current step.
fn working(board: &Board, node: &NodeRecord) -> Option<WaitingOn> {
    let assignment = node.assignment.as_ref()?;
    let work = board.get(&node.node)?.report.work.as_ref()?;
    if work.generation != assignment.generation {
        return None;
    }
    let host = node.host.as_str();
    if let Some((error, remedy)) = &work.error {
        let text = text::step_failed(work.stage.word(), count(work.tries as usize, "attempt"), error);
        let remedy = ("operator", remedy.clone());
        return Some(WaitingOn::person("step.failed", host, text, work.since, remedy).about_machine(host));
    }
    let text = text::step(work.step, work.steps, &work.title, work.stage.word());
    Some(WaitingOn::itself("step.running", host, text, work.since))
}

/// What a change waits for until preflight passes.
fn checking(cluster: &Cluster, nodes: usize, findings: &[Finding], since: Millis) -> WaitingOn {
    let (code, name) = ("cluster.preflight", cluster.name.as_str());
    let mut errors = findings.iter().filter(|f| f.severity == Severity::Error);
    let Some(first) = errors.next() else {
        return WaitingOn::itself(code, name, text::preflight(count(nodes, "node")), since);
    };
    let text = text::preflight_failed(&first.code, &first.subject, &first.text);
    let remedy = ("operator", first.remedy.clone());
    WaitingOn { more: errors.count() as u32, ..WaitingOn::person(code, name, text, since, remedy) }
}

/// What a cluster waits for that has nodes but no control plane.
fn without_control_plane(state: &SiteState, cluster: &Cluster) -> Option<WaitingOn> {
    let name = cluster.name.as_str();
    let stay = state.members(&cluster.name).filter(|n| matches!(n.phase, NodePhase::Attached { .. })).count();
    let lost = stay > 0 && cluster.first.is_none();
    lost.then(|| {
        let text = text::no_control_plane(count(stay, "node"));
        let command = if cluster.is_adopted() {
            format!("qb cluster release {name}")
        } else {
            format!("qb cluster delete {name}")
        };
        WaitingOn::person("cluster.control_plane", name, text, cluster.since, ("owner", command))
    })
}

/// Why a cluster's store is not restored yet. None if no restore is in progress.
fn restoring(state: &SiteState, board: &Board, cluster: &Cluster, now: Millis) -> Option<WaitingOn> {
    let restore = cluster.restore.as_ref().filter(|r| r.goes_on())?;
    let name = cluster.name.as_str();
    if state.held(&restore.cites) {
        return Some(held(state, name, &restore.cites.digest, restore.since));
    }
    if let Some(silent) = silence(board, state.node(&restore.node)?, now) {
        return Some(on_node(name, board, &restore.node, silent));
    }
    let cause = match restore.phase {
        RestorePhase::Restoring => upgrading::at_work(board, state.node(&restore.node)?),
        _ => WaitingOn::itself("restore.order", name, text::restore_order(), restore.since),
    };
    Some(WaitingOn { subject: name.to_owned(), ..cause })
}

/// What a cluster waits for. None if it serves and no change is in progress.
pub fn of_cluster(state: &SiteState, board: &Board, cluster: &Cluster, now: Millis) -> Option<WaitingOn> {
    cluster_cause(state, board, cluster, now)
        .map(|waits| overdue::check(state, board, Some(&cluster.name), waits, now))
}

fn cluster_cause(state: &SiteState, board: &Board, cluster: &Cluster, now: Millis) -> Option<WaitingOn> {
    let name = cluster.name.as_str();
    if let Some(attach) = &cluster.attach {
        return Some(attaching::of(state, board, cluster, attach, now));
    }
    let is_to_be_managed =
        |n: &NodeRecord| cluster.adoption.as_ref().is_some_and(|all| all.to_manage.contains_key(&n.node));
    let leaving = state
        .members(&cluster.name)
        .filter(|n| matches!(n.phase, NodePhase::Detaching { .. }) || is_to_be_managed(n))
        .filter_map(|n| Some((n.node, of_node(state, board, n, now)?)));
    let revoked = cluster.removals.iter().filter(|(_, release)| release.revoked);
    let revoked = revoked.filter_map(|(id, _)| Some((*id, leaving::of(state, board, cluster, id, now)?)));
    let mut waits: Vec<_> = leaving.chain(revoked).collect();
    // Show what a person must do before what continues by itself.
    waits.sort_by_key(|(_, w)| w.clears != Clears::Person);
    if let Some((node, first)) = waits.first().cloned() {
        return Some(WaitingOn { more: (waits.len() - 1) as u32, ..on_node(name, board, &node, first) });
    }
    let cause = without_control_plane(state, cluster)
        .or_else(|| restoring(state, board, cluster, now))
        .or_else(|| super::rotation::of_cluster(state, board, cluster, now))
        .or_else(|| upgrading::of(state, board, cluster, now));
    cause.or_else(|| match cluster.phase {
        ClusterPhase::Empty => {
            let free = state.nodes().values().filter(|n| n.phase == NodePhase::Pool).count();
            let text = text::empty(free);
            let command = if free == 0 {
                "qb node authorize --waiting".to_owned()
            } else {
                format!("qb cluster attach {name} -n {}", if free >= 3 { 3 } else { 1 })
            };
            Some(WaitingOn::person("cluster.empty", name, text, cluster.since, ("operator", command)))
        }
        ClusterPhase::Ready => {
            health::of(state, board, cluster, now).or_else(|| keeping::of(state, board, cluster))
        }
        _ => None,
    })
}

/// What is wrong with a member of a cluster that serves.
pub fn unhealthy(state: &SiteState, board: &Board, node: &NodeRecord, now: Millis) -> Option<WaitingOn> {
    let cluster = state.cluster(node.phase.cluster()?)?;
    if let Some(silent) = silence(board, node, now) {
        return Some(silent);
    }
    let units = unhealthy_units(state, board, cluster, &node.node, now);
    let diagnosis = Diagnosis { state, board, cluster, now };
    diagnosis.of(node, &units).or_else(|| health::unregistered(state, board, cluster, node, now))
}

/// What is wrong with a machine that others wait for; none if a planned restart explains it.
pub(super) fn fault(state: &SiteState, board: &Board, node: &NodeRecord, now: Millis) -> Option<WaitingOn> {
    match node.phase.cluster().and_then(|name| state.cluster(name)).filter(|_| node.phase.serves()) {
        Some(cluster) => Planned::new(state, board, cluster, now).fault(node),
        None => silence(board, node, now).or_else(|| working(board, node)),
    }
}

/// Why a machine's request for a permit is not granted; none if it has no such request.
pub fn for_permit(
    state: &SiteState,
    board: &Board,
    node: &NodeRecord,
    operation: Operation,
    now: Millis,
) -> Option<WaitingOn> {
    state.permit(&node.node, operation).filter(|permit| !permit.is_granted)?;
    queued(state, board, &node.node, operation, now)
}

/// The same for any claim, also for work that the leader orders. It runs the scheduler, so it is not for every node of a site.
fn queued(
    state: &SiteState,
    board: &Board,
    node: &NodeId,
    operation: Operation,
    now: Millis,
) -> Option<WaitingOn> {
    let schedule = Schedule::of(state, board, now);
    let claim = schedule.claim(node, operation)?;
    Some(schedule.waiting_on(schedule.blocker(node, operation)?, claim.host.as_str(), claim.since))
}

/// The cause of a node, worded for a cluster or another node that waits for it.
fn on_node(subject: &str, board: &Board, node: &NodeId, cause: WaitingOn) -> WaitingOn {
    let work = board.get(node).and_then(|entry| entry.report.work.as_ref());
    let text = match work.filter(|_| cause.code == "step.running") {
        Some(work) => text::for_step(&cause.subject, work.step, work.steps, &work.title, work.stage.word()),
        None => text::for_node(&cause.subject, &cause.text),
    };
    WaitingOn { subject: subject.to_owned(), text, ..cause }
}

/// What an intent waits for: signatures; one that was accepted and is not finished, for what its cluster waits
/// for. None for a queued one, whose start depends on checks of the agent.
pub fn of_intent(state: &SiteState, board: &Board, digest: &Digest, now: Millis) -> Option<WaitingOn> {
    if let Some(open) = state.pending().get(digest) {
        return (!open.is_queued()).then(|| signing::of(state, digest, open));
    }
    let live = state.intents().get(digest)?;
    if live.finished.is_some() {
        return None;
    }
    if let Some(upgrade) = state.agent_upgrade().filter(|u| u.cites.digest == *digest) {
        if live.held {
            return Some(held(state, "upgrade", digest, upgrade.since));
        }
        let (all, left) = (state.nodes().len(), state.nodes().keys().filter(|n| !upgrade.is_done(n)).count());
        let text = text::agents_left(left, count(all, "node"), &upgrade.version);
        let waits =
            WaitingOn::itself("agent.rolling", "upgrade", text, upgrade.ordered_at.max(upgrade.since));
        return Some(overdue::limit(waits, now, "qb site status"));
    }
    let cluster: Option<&Name> = state
        .clusters()
        .values()
        .find(|c| {
            c.attach.as_ref().is_some_and(|a| a.cites.digest == *digest)
                || c.deleting.is_some_and(|d| d.digest == *digest)
                || c.management().any(|cites| cites.digest == *digest)
                || c.upgrade.as_ref().is_some_and(|u| u.cites.digest == *digest)
                || c.rotating().is_some_and(|r| r.cites.digest == *digest)
                || c.removals.values().any(|r| r.cites.digest == *digest)
        })
        .map(|c| &c.name)
        .or_else(|| {
            state
                .nodes()
                .values()
                .find(|n| n.phase.cites().is_some_and(|c| c.digest == *digest))
                .and_then(|n| n.phase.cluster())
        });
    of_cluster(state, board, state.cluster(cluster?)?, now)
}
