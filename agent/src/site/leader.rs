//! The leader's loop: runs the planner of `qb-model` and carries out its decisions. No decision is made here,
//! and every replica judges the proposed commands again.

use crate::cluster::drain::Drainer;
use crate::monitor::preflight::Preflight;
use crate::site::proposals::Proposer;
use crate::site::seats::Seats;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use qb_consensus::Consensus;
use qb_model::action::PlacedNode;
use qb_model::command::{Command, PreflightDone};
use qb_model::plan::first_reports::LeaderView;
use qb_model::plan::upgrade::{self, UpgradeDecision, UpgradeInput};
use qb_model::plan::{self, Effect};
use qb_model::state::{AgentUpgrade, SiteState, WINDOW_LEVEL};
use qb_model::{Digest, Millis, Name, NodeId};
use tokio::task::JoinSet;

use super::{clocks, seats};
use crate::cluster::drain;
use crate::context::events;
use crate::context::node::Node;
use crate::messages::{Removal, kind};
use crate::monitor::preflight;
use crate::monitor::preflight::{Cause, RunSpec, schedule};

/// The parts that the leader works with.
pub struct Leader {
    /// The node.
    pub node: Arc<Node>,
    /// Submits the planner's commands.
    pub proposer: Arc<Proposer>,
    /// Checks nodes before an attach or an upgrade.
    pub preflight: Arc<Preflight>,
    /// Removes nodes from this node's own cluster.
    pub drainer: Arc<Drainer>,
    /// Decides who votes.
    pub seats: Arc<Seats>,
}

/// How often the planner runs while nothing changes, since some decisions depend only on time.
const IDLE: Duration = Duration::from_millis(500);
/// How long the planner waits for entries that are not committed yet.
const APPLY_DEADLINE: Duration = Duration::from_secs(3);
/// Largest number of preflight findings that are proposed. The state stores no more.
const MAX_FINDINGS: usize = 64;

/// Pause before a control plane node is asked again to remove another node.
const REMOVAL_AGAIN: Duration = Duration::from_secs(2);
/// Deadline of that request. The node may first have to catch up with the log.
const REMOVAL: Duration = Duration::from_secs(8);

/// A job that runs beside the planner: the preflight of an intent, the regular check of a cluster, or the
/// removal of a node from its cluster.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Job {
    Preflight(Digest),
    Check(Name),
    Removal(NodeId),
}

/// The jobs that are running.
type Running = Arc<Mutex<BTreeSet<Job>>>;

/// Runs the planner for as long as the agent runs. Does nothing while another node leads.
pub async fn run(leader: Arc<Leader>) {
    let Some(consensus) = leader.node.consensus.get() else { return };
    let mut raft = consensus.metrics();
    let mut state = leader.node.state.clone();
    let running = Running::default();
    let mut jobs = JoinSet::new();
    let mut lead = None;
    loop {
        let view = leader.node.raft();
        // Since when this node has led in this term. Reports from before do not show which nodes are overdue.
        lead = view.is_leader().then(|| match lead {
            Some((term, since)) if term == view.term => (term, since),
            _ => (view.term, events::now()),
        });
        if let Some((_, since)) = lead {
            let mut changed = has_applied_log(&leader.node, consensus).await
                && plan_round(&leader, &running, &mut jobs).await;
            changed |= upgrade_agents(&leader, consensus, since).await;
            check_clusters(&leader, &running, &mut jobs, since);
            seats::run_autopilot(&leader.seats).await;
            if changed {
                // The proposed commands are applied by now, so the planner may have more to do at once.
                continue;
            }
            leader.node.yield_by_size().await;
        }
        while jobs.try_join_next().is_some() {}
        tokio::select! {
            changed = state.changed() => if changed.is_err() { return },
            changed = raft.changed() => if changed.is_err() { return },
            () = leader.node.next_round(if lead.is_some() { IDLE } else { IDLE * 2 }) => {}
            () = leader.node.cancel.cancelled() => return,
        }
    }
}

/// Waits until the state has all entries of the log; false if too few voters answer. A new leader, or one whose proposal
/// timed out, would otherwise order a disruption beside a grant that it has not applied yet.
async fn has_applied_log(node: &Node, consensus: &Consensus) -> bool {
    match node.raft().last_log {
        Some(index) => consensus.wait_applied(index, APPLY_DEADLINE).await,
        None => true,
    }
}

/// Runs the planner once. Returns true if a command was applied.
async fn plan_round(leader: &Arc<Leader>, running: &Running, jobs: &mut JoinSet<()>) -> bool {
    let state = leader.node.site();
    let board = leader.node.board().clone();
    let mut changed = false;
    let (led, now) = (leader.node.time_as_leader(), leader.node.site_now());
    if plan::permits::are_wanted(&state, now) && leader.proposer.use_permits().await {
        return true;
    }
    if state.should_drop_history(&board, leader.node.uptime(), now)
        && leader.proposer.propose(Command::Level(WINDOW_LEVEL)).await
    {
        tracing::info!(
            "the site has risen to feature level {WINDOW_LEVEL}, so that its state drops old history"
        );
        return true;
    }
    let view = LeaderView { state: &state, board: &board, led, now };
    let mut effects = plan::next(&state, &board, now);
    effects.retain(|effect| !view.postpones(effect));
    for effect in effects {
        match effect {
            // The seats do not show yet who will vote.
            Effect::Propose(Command::Permit(_)) if leader.node.raft().joint => {}
            Effect::Propose(command) => changed |= leader.proposer.propose(command).await,
            Effect::Preflight { cluster, intent, nodes } => {
                let leader = leader.clone();
                spawn_once(running, jobs, Job::Preflight(intent), async move {
                    run_preflight(&leader, cluster, intent, nodes).await;
                });
            }
            Effect::Remove { cluster, node: leaving, by } => {
                let leader = leader.clone();
                spawn_once(running, jobs, Job::Removal(leaving), async move {
                    remove_node(&leader, by, Removal { cluster, node: leaving }).await;
                });
            }
        }
    }
    changed |= leader.proposer.start_queued().await;
    changed | tick(leader, &state).await
}

/// Starts a job beside the planner, unless it is already running.
fn spawn_once(
    running: &Running,
    jobs: &mut JoinSet<()>,
    job: Job,
    work: impl Future<Output = ()> + Send + 'static,
) {
    if !running.lock().insert(job.clone()) {
        return;
    }
    let running = running.clone();
    jobs.spawn(async move {
        work.await;
        running.lock().remove(&job);
    });
}

/// Asks a control plane node to remove another node from its cluster. That node then reports its progress
/// itself.
async fn remove_node(leader: &Arc<Leader>, by: NodeId, asked: Removal) {
    let leaving = asked.node;
    let started = if by == leader.node.id() {
        drain::start(&leader.drainer, asked).await
    } else {
        leader.node.request::<_, ()>(by, kind::REMOVAL, &asked, REMOVAL).await.map_err(|e| e.to_string())
    };
    if let Err(why) = started {
        tracing::debug!(%by, node = %leaving, "cannot remove a node from its cluster yet: {why}");
    }
    tokio::select! {
        () = tokio::time::sleep(REMOVAL_AGAIN) => {}
        () = leader.node.cancel.cancelled() => {}
    }
}

/// Runs the planner for upgrades of the agents once. Returns true if a command was applied. `watching` is the
/// time since which this node has led.
async fn upgrade_agents(leader: &Arc<Leader>, consensus: &Consensus, watching: Millis) -> bool {
    let is_rolling = leader.node.site().agent_upgrade().is_some_and(AgentUpgrade::rolling);
    if !is_rolling || !has_applied_log(&leader.node, consensus).await {
        return false;
    }
    let (state, raft) = (leader.node.site(), leader.node.raft());
    let board = leader.node.board().clone();
    let voters = raft.voters.values().copied().collect();
    let scene = UpgradeInput {
        state: &state,
        board: &board,
        leader: Some(leader.node.id()),
        voters: &voters,
        changing: raft.joint,
        watching,
        now: state.log_time().max(events::now()),
    };
    let mut changed = false;
    for step in upgrade::next(&scene) {
        match step {
            UpgradeDecision::Propose(command) => changed |= leader.proposer.propose(command).await,
            UpgradeDecision::HandOver { to } => {
                let seat = raft.voters.iter().find(|(_, voter)| **voter == to).map(|(seat, _)| *seat);
                let Some(seat) = seat else { continue };
                if let Err(e) = consensus.transfer_leader(seat).await {
                    tracing::debug!(%to, "cannot transfer the leadership before the upgrade of this agent: {e}");
                }
            }
        }
    }
    changed
}

/// The preflight for an intent that attaches nodes or upgrades a cluster; `None` if the cluster no longer
/// exists.
fn preflight_request(node: &Node, cluster: &Name, intent: &Digest, nodes: &[NodeId]) -> Option<RunSpec> {
    let state = node.site();
    let record = state.cluster(cluster)?;
    let Some(driver) = qb_drivers::driver(&record.driver) else {
        tracing::error!(driver = %record.driver, "this agent does not know the cluster's driver: upgrade the agent");
        return None;
    };
    let upgrade = record.upgrade.as_ref().filter(|upgrade| upgrade.cites.digest == *intent);
    let version = upgrade.map_or(&record.version, |upgrade| &upgrade.version).clone();
    let placed = nodes.iter();
    let placed = placed.filter_map(|n| Some(PlacedNode { node: *n, role: state.node(n)?.phase.role()? }));
    Some(RunSpec {
        driver,
        version: Some(version),
        placed: placed.collect(),
        cluster: Some(cluster.clone()),
        cause: if upgrade.is_some() { Cause::Upgrade } else { Cause::Attach },
        ignored: preflight::ignored(&state, intent),
    })
}

/// Runs the preflight for an intent and proposes its findings.
async fn run_preflight(leader: &Arc<Leader>, cluster: Name, intent: Digest, nodes: Vec<NodeId>) {
    let Some(request) = preflight_request(&leader.node, &cluster, &intent, &nodes) else { return };
    let run = preflight::run(&leader.preflight, request).await;
    publish_result(&leader.node, &cluster, &run);
    let mut findings = run.findings;
    findings.truncate(MAX_FINDINGS);
    leader.proposer.propose(Command::Preflight(PreflightDone { cluster, intent, findings })).await;
}

fn publish_result(node: &Node, cluster: &Name, run: &preflight::Run) {
    let (brief, probes) = (&run.brief, run.matrix.answered());
    let text = format!(
        "preflight of {} hosts, {probes} probes in {} ms: {} findings",
        brief.hosts,
        brief.ms,
        run.findings.len()
    );
    node.events.publish(events::now(), "cluster", cluster.as_str(), text);
}

/// Starts the regular preflight of clusters whose last one is too old.
fn check_clusters(leader: &Arc<Leader>, running: &Running, jobs: &mut JoinSet<()>, since: Millis) {
    let state = leader.node.site();
    for cluster in schedule::due(&state, &leader.preflight.runs.briefs(), since, leader.node.site_now()) {
        let leader = leader.clone();
        spawn_once(running, jobs, Job::Check(cluster.clone()), async move {
            if let Some(run) = schedule::check_cluster(&leader.preflight, &cluster, Cause::Schedule).await {
                publish_result(&leader.node, &cluster, &run);
            }
        });
    }
}

/// Writes a tick into the log of an idle site once an hour, so that new intents have a recent anchor.
async fn tick(leader: &Arc<Leader>, state: &SiteState) -> bool {
    // Otherwise ticks are written together with other proposals; an idle site has none.
    clocks::is_idle(&leader.proposer.clocks, state) && leader.proposer.submit_tick().await
}
