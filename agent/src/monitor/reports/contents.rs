//! What a node reports about itself. Every value that the site shows of a machine (`qb node list`, the pages,
//! alerts, metrics) is collected here. The fields are described in `qb_model::board::NodeReport` and
//! `qb_model::facts::Facts`; the facts are read from the machine in `crate::host`.

use std::sync::Arc;
use std::time::Duration;

use qb_model::Digest;
use qb_model::action::NodeRole;
use qb_model::board::{ImagesAhead, Measure, NodeReport, POD_NETWORK, STORE, Unit, Upkeep, Work};
use qb_model::limits::FEATURE_LEVEL;
use tokio::sync::watch;
use tokio::time::Instant;

use super::Reports;
use crate::cluster::drain::Drains;
use crate::cluster::labels_and_addons::Maintained;
use crate::context::events;
use crate::context::executor::Executor;
use crate::context::node::Node;
use crate::host::Load;
use crate::monitor::pending::Pending;
use crate::process::starts::Starts;
use crate::software::store::Blobs;

/// How often facts are collected again that are expensive to get, such as disk and memory.
const FACTS_EVERY: Duration = Duration::from_secs(10);

/// How often the machine's load is read. The kernel computes it no more often.
const LOAD_EVERY: Duration = Duration::from_secs(5);

/// How often services are read while all of them are well: on a control plane node, on whose health permits depend, and on others.
const UNITS_EVERY: (Duration, Duration) = (Duration::from_secs(5), Duration::from_secs(10));

/// How long a report waits for other programs and disks of this machine before it uses the previous values. A
/// busy executor or disk must not make the node look silent.
const REQUEST_DEADLINE: Duration = Duration::from_millis(250);

/// What goes into this node's reports besides the data of [`Node`].
pub struct Sources {
    /// The work for its cluster that is under way.
    pub work: watch::Receiver<Option<Work>>,
    /// The images of an upgrade that it imports before its turn.
    pub ahead: watch::Receiver<Option<ImagesAhead>>,
    /// How applying the cluster's registries went.
    pub registries: watch::Receiver<Option<qb_model::board::ApplyResult>>,
    /// What keeps this node from its step of a rotation.
    pub rotation: watch::Receiver<Option<qb_model::board::ApplyResult>>,
    /// The nodes that it takes out of its cluster.
    pub drains: Arc<Drains>,
    /// The labels, taints and add-ons that it applies to its cluster.
    pub keeps: Arc<Maintained>,
    /// The certificates and backups of its control plane.
    pub upkeep: watch::Receiver<Option<Upkeep>>,
    /// The values that are near the threshold of an alert.
    pub measures: watch::Receiver<Option<Vec<Measure>>>,
    /// Its progress in orders for maintenance.
    pub maintenance: watch::Receiver<Vec<qb_model::board::MaintenanceProgress>>,
    /// The pending updates of its system.
    pub updates: watch::Receiver<Option<qb_model::board::SystemUpdates>>,
    /// Its part in the groups of nodes.
    pub groups: watch::Receiver<qb_model::board::GroupReport>,
    /// When the agent started before, and how these runs ended.
    pub starts: Starts,
    /// The bundles on its disk.
    pub store: Blobs,
}

/// Collects the contents of this node's reports.
pub(super) struct Collector {
    sources: Sources,
    /// The number of the last report.
    sequence: u64,
    /// The machine's load, and when it was read.
    load: (Load, Instant),
    facts_at: Instant,
    facts_query: Pending<Result<qb_model::facts::Facts, qb_exec::FactsError>>,
    units_at: Instant,
    units_query: Pending<Vec<Unit>>,
    units: Vec<Unit>,
    bundles_query: Pending<(Option<u64>, Vec<Digest>)>,
    /// How often the store had changed when it was listed.
    bundles_seen: Option<u64>,
    bundles: Vec<Digest>,
}

impl Collector {
    pub(super) fn new(sources: Sources) -> Self {
        Self {
            sources,
            sequence: 0,
            load: (crate::host::load(), Instant::now()),
            // The facts were read when the agent started.
            facts_at: Instant::now(),
            facts_query: Pending::default(),
            units_at: Instant::now(),
            units_query: Pending::default(),
            units: Vec::new(),
            bundles_query: Pending::default(),
            bundles_seen: None,
            bundles: Vec::new(),
        }
    }

    /// The next report. Values that take too long to read are those of the report before.
    pub(super) async fn next_report(&mut self, reports: &Reports) -> NodeReport {
        let node = &reports.node;
        self.sequence += 1;
        if self.load.1.elapsed() >= LOAD_EVERY {
            self.load = (crate::host::load(), Instant::now());
        }
        let are_facts_due = self.facts_at.elapsed() >= FACTS_EVERY;
        if self.facts_query.is_running() || are_facts_due {
            self.facts_at = Instant::now();
            let at = node.clone();
            let read = || tokio::task::spawn_blocking(move || crate::host::facts(&at.config));
            if let Some(Ok(facts)) = self.facts_query.result_within(REQUEST_DEADLINE, read).await {
                node.set_facts(facts);
            }
        }
        let is_in_cluster = node.site().node(&node.id()).is_some_and(|own| own.phase.cluster().is_some());
        let well = self.units.is_empty() != is_in_cluster && self.units.iter().all(|unit| unit.well);
        let role = node.site().node(&node.id()).and_then(|own| own.phase.role());
        let every = if role == Some(NodeRole::ControlPlane) { UNITS_EVERY.0 } else { UNITS_EVERY.1 };
        if self.units_query.is_running() || !well || self.units_at.elapsed() >= every {
            self.units_at = Instant::now();
            let at = node.clone();
            let read = || tokio::spawn(async move { units(&at).await });
            if let Some(mut units) = self.units_query.result_within(REQUEST_DEADLINE, read).await {
                // etcd gets time to start after another fault has ended, before anybody is advised to replace it.
                let lasts = |old: &Unit| units.iter().any(|new| new.name == old.name && !new.well);
                let is_repaired =
                    self.units.iter().any(|old| !old.well && old.name != POD_NETWORK && !lasts(old));
                for unit in units.iter_mut().filter(|unit| !unit.well) {
                    let before = self.units.iter().find(|before| before.name == unit.name);
                    let before = before
                        .filter(|before| unit.name != STORE || (!is_repaired && before.state == unit.state));
                    unit.since = before.and_then(|before| before.since).or(Some(node.site_now()));
                }
                self.units = units;
            }
        }
        let (store, changes) = (self.sources.store.clone(), self.sources.store.changes());
        // With the facts, too: somebody may delete a file.
        if self.bundles_query.is_running() || self.bundles_seen != Some(changes) || are_facts_due {
            let list = || tokio::task::spawn_blocking(move || (Some(changes), store.list()));
            if let Some(listed) = self.bundles_query.result_within(REQUEST_DEADLINE, list).await {
                (self.bundles_seen, self.bundles) = listed;
            }
        }
        self.report(reports)
    }

    fn report(&self, reports: &Reports) -> NodeReport {
        let sources = &self.sources;
        let (load, read) = &self.load;
        NodeReport {
            v: 1,
            node: reports.node.id(),
            incarnation: reports.node.identity.incarnation,
            sequence: self.sequence,
            facts: reports.node.facts(),
            mesh: vec![reports.node.mesh_address().to_string()],
            load_milli: load.load_milli,
            memory_used_bytes: load.memory_used_bytes,
            uptime_s: load.uptime_s + read.elapsed().as_secs(),
            started: reports.node.started,
            work: sources.work.borrow().clone(),
            removals: sources.drains.shown(),
            keeping: sources.keeps.shown(),
            units: self.units.clone(),
            applied: reports.node.site().applied(),
            uplinks: reports.uplinks.up(),
            restarts: sources.starts.crashes(events::now()),
            upkeep: sources.upkeep.borrow().clone(),
            lost_seat: reports.seats.lost(),
            bundles: self.bundles.clone(),
            level: FEATURE_LEVEL,
            executor: reports.node.exec.get().map(Executor::version).unwrap_or_default(),
            ahead: sources.ahead.borrow().clone(),
            measures: sources.measures.borrow().clone(),
            maintenance: sources.maintenance.borrow().clone(),
            registries: sources.registries.borrow().clone(),
            rotation: sources.rotation.borrow().clone(),
            updates: sources.updates.borrow().clone(),
            consent: crate::cluster::maintenance::consent(&reports.node),
            groups: sources.groups.borrow().clone(),
        }
    }
}

/// The services of this node's cluster.
async fn units(node: &Node) -> Vec<Unit> {
    let state = node.site();
    let cluster = state.node(&node.id()).and_then(|n| n.phase.cluster().cloned());
    let (Some(exec), Some(cluster)) = (node.exec.get(), cluster) else { return Vec::new() };
    let word = |state| match state {
        qb_exec::UnitState::Running => "running",
        qb_exec::UnitState::Restarting => "restarting",
        qb_exec::UnitState::Stopping => "stopping",
    };
    let all = exec.health(&cluster).await;
    all.into_iter()
        .map(|u| Unit {
            cluster: cluster.clone(),
            name: u.name,
            address: u.address,
            since: None,
            well: u.state == qb_exec::UnitState::Running,
            state: if u.detail.is_empty() { word(u.state).to_owned() } else { u.detail },
        })
        .collect()
}
