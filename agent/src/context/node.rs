//! The node, which almost every part of the agent works with: its identity, its site, its connections, and
//! its copy of the replicated state. What only some parts need has a handle of its own, which `daemon.rs`
//! passes to them.

mod leaderless;
mod request;
mod seal_key;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use qb_consensus::{Consensus, RaftView};
use qb_mesh::Mesh;
use qb_model::board::Board;
use qb_model::facts::Facts;
use qb_model::state::SiteState;
use qb_model::{Millis, NodeId};
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::admission::Admission;
use super::config::Config;
use super::enrolment::Enrolment;
use super::epochs::Epochs;
use super::events::{self, Events};
use super::executor::Executor;
use super::identity::Identity;
use super::search::Search;
use super::snapshots::Snapshots;
use super::transport::MeshSlot;
use crate::host::clock::{Known, SiteClock};

pub use request::RequestError;

/// What a [`Node`] is built from when the agent starts.
pub struct NodeParts {
    /// The agent's configuration.
    pub config: Config,
    /// The node's key and incarnation.
    pub identity: Identity,
    /// The site that the node belongs to.
    pub enrolment: Enrolment,
    /// The node's admission to the site.
    pub admission: Admission,
    /// The site's epoch that the node is in.
    pub epochs: Epochs,
    /// The replicated state, as the state machine publishes it.
    pub state: watch::Receiver<Arc<SiteState>>,
    /// The events of this node's API.
    pub events: Arc<Events>,
    /// Facts about the machine, such as its cores and addresses.
    pub facts: Facts,
    /// When the site's charter was signed.
    pub charter_issued: Millis,
}

/// The node that this agent runs on.
pub struct Node {
    /// The agent's configuration.
    pub config: Config,
    /// The node's key and incarnation.
    pub identity: Identity,
    /// The content of the site's enrolment file.
    pub enrolment: Enrolment,
    /// The node's admission to the site.
    pub admission: Admission,
    /// The site's epoch that the node is in.
    pub epochs: Epochs,
    /// What the node has found of its site while it had no leader.
    pub search: Search,
    /// The mesh; empty until it is started.
    pub mesh: MeshSlot,
    /// Consensus; empty until it is started.
    pub consensus: OnceLock<Consensus>,
    /// The executor, in this process or a separate one; empty until it is started.
    pub exec: OnceLock<Executor>,
    /// The company's certificate for the API; empty without one, and until the API is open.
    pub api_certificate: OnceLock<Arc<qb_link::certificate::CertificateFiles>>,
    /// This node's copy of the replicated state.
    pub state: Snapshots<Arc<SiteState>>,
    /// The events of this node's API.
    pub events: Arc<Events>,
    /// Wakes the task that sends this node's reports, so that the next one leaves at once instead of within a
    /// second.
    pub report_now: Notify,
    /// The requests for permits of this node's upgrade and rotation. The executor has those of other work.
    pub permits: qb_exec::Permits,
    /// True once this node learned that it was revoked.
    pub revoked: watch::Sender<bool>,
    /// Set to the reason when the agent must end because of an error.
    pub ending: watch::Sender<Option<String>>,
    /// Tells every task to end.
    pub cancel: CancellationToken,
    /// All tasks of the agent, so that the end can wait for them.
    pub tasks: TaskTracker,
    /// When the agent started, by this machine's clock.
    pub started: Millis,
    /// When the site's charter was signed. A clock that shows an earlier time must be wrong.
    charter_issued: Millis,
    clock: Mutex<SiteClock>,
    /// The same moment as `started`, by the monotonic clock, which nobody can set.
    started_monotonic: Instant,
    /// The last term in which this node led, and its uptime when that began.
    lead: Mutex<Option<(u64, Millis)>>,
    /// The latest reports of other nodes.
    board: Mutex<Board>,
    facts: Mutex<Facts>,
}

impl Node {
    /// Builds the node. Mesh, consensus and executor are started later.
    pub fn new(parts: NodeParts) -> Arc<Self> {
        let NodeParts {
            config,
            identity,
            enrolment,
            admission,
            epochs,
            state,
            events,
            facts,
            charter_issued,
        } = parts;
        Arc::new(Self {
            config,
            identity,
            enrolment,
            admission,
            epochs,
            search: Search::default(),
            mesh: MeshSlot::default(),
            consensus: OnceLock::new(),
            exec: OnceLock::new(),
            api_certificate: OnceLock::new(),
            state: state.into(),
            events,
            report_now: Notify::new(),
            permits: qb_exec::Permits::default(),
            revoked: watch::channel(false).0,
            ending: watch::channel(None).0,
            cancel: CancellationToken::new(),
            tasks: TaskTracker::new(),
            started: events::now(),
            charter_issued,
            clock: Mutex::new(SiteClock::new(Instant::now())),
            started_monotonic: Instant::now(),
            lead: Mutex::default(),
            board: Mutex::default(),
            facts: Mutex::new(facts),
        })
    }

    /// This node's key.
    pub fn id(&self) -> NodeId {
        self.identity.node
    }

    /// This node's current copy of the replicated state.
    pub fn site(&self) -> Arc<SiteState> {
        self.state.current()
    }

    /// Two times that have certainly passed: when the charter was signed, and the latest time in the site's
    /// log.
    pub fn known_time(&self) -> Known {
        Known { charter: self.charter_issued, log: self.site().log_time() }
    }

    /// The current time as the site sees it: this machine's clock, corrected if it is behind times that have
    /// certainly passed, or far ahead of them.
    pub fn site_now(&self) -> Millis {
        let known = self.known_time();
        self.clock.lock().read(events::now(), Instant::now(), known)
    }

    /// How long this process has run. Changes of the machine's clock have no influence.
    pub fn uptime(&self) -> Millis {
        Millis(u64::try_from(self.started_monotonic.elapsed().as_millis()).unwrap_or(u64::MAX))
    }

    /// For how long this node has led in the current term; zero if it does not lead. It counts from the first call in the
    /// term, which the leader's loop makes at once.
    pub fn time_as_leader(&self) -> Millis {
        let (raft, uptime) = (self.raft(), self.uptime());
        if !raft.is_leader() {
            return Millis(0);
        }
        let mut lead = self.lead.lock();
        let since = lead.filter(|(term, _)| *term == raft.term).map_or(uptime, |(_, since)| since);
        *lead = Some((raft.term, since));
        Millis(uptime.since(since))
    }

    /// Waits for the next multiple of `period` since the agent started. All periodic tasks use this, so that they wake
    /// the process together: at rest, waking costs more than what they do.
    pub async fn next_round(&self, period: Duration) {
        let (uptime, period) = (self.started_monotonic.elapsed(), period.max(Duration::from_millis(1)));
        let past = Duration::from_nanos((uptime.as_nanos() % period.as_nanos()) as u64);
        tokio::time::sleep_until((self.started_monotonic + uptime + period.saturating_sub(past)).into())
            .await;
    }

    /// Pauses a task that has looked at every node, so that in a large site it takes a bounded share of a core, however often
    /// the state changes: 0.1 s with 5,000 nodes, and not at all below 50.
    pub async fn yield_by_size(&self) {
        let pause = Duration::from_millis(self.site().nodes().len() as u64 / 50);
        if !pause.is_zero() {
            tokio::time::sleep(pause).await;
        }
    }

    /// The Raft group as this node sees it. Consensus keeps naming the last leader until another one is
    /// elected, so this returns no leader if the node has no connection to the one that consensus names.
    pub fn raft(&self) -> Arc<RaftView> {
        let Some(consensus) = self.consensus.get() else { return Arc::new(RaftView::default()) };
        let view = consensus.metrics().borrow().clone();
        let reachable = |leader: &NodeId| {
            *leader == self.id() || self.mesh().is_some_and(|m| m.watch_peers().borrow().contains_key(leader))
        };
        match &view.leader {
            Some(leader) if !reachable(leader) => Arc::new(RaftView { leader: None, ..(*view).clone() }),
            _ => view,
        }
    }

    /// Whether this node is a voter. Voters also receive the reports of all nodes (the board).
    pub fn votes(&self) -> bool {
        let raft = self.raft();
        raft.raft_id.is_some_and(|id| raft.voters.contains_key(&id))
    }

    /// The mesh, if it is started.
    pub fn mesh(&self) -> Option<&Mesh> {
        self.mesh.get()
    }

    /// The nodes that this one is connected to.
    pub fn connected(&self) -> BTreeSet<NodeId> {
        self.mesh().map(Mesh::connected).unwrap_or_default()
    }

    /// The node's own address on the mesh.
    pub fn mesh_address(&self) -> SocketAddr {
        self.config.mesh()
    }

    /// Locks and returns the latest reports of other nodes.
    pub fn board(&self) -> MutexGuard<'_, Board> {
        self.board.lock()
    }

    /// Facts about this machine, such as its cores and addresses.
    pub fn facts(&self) -> Facts {
        self.facts.lock().clone()
    }

    /// Replaces the facts about this machine.
    pub fn set_facts(&self, facts: Facts) {
        *self.facts.lock() = facts;
    }

    /// All members that this node knows of: those in the replicated state, and verified voters that it lacks. While
    /// that state is from before the node's admission, also those that the admission named.
    pub fn members(&self) -> BTreeSet<NodeId> {
        let state = self.site();
        let mut members = BTreeSet::new();
        if state.founded() {
            members.extend(state.nodes().keys().copied().chain(self.search.successors(&state)));
        } else {
            members.extend(self.epochs.founder());
        }
        // A new machine of an old site begins with a snapshot, and may restart before it has stored anything newer.
        // A state that owners have restored since the admission decides alone.
        let record = self.admission.record();
        let mut known = record.admit.iter().flat_map(|admit| &admit.trust_log);
        if state.node(&self.id()).is_none()
            && state.trust().root().is_none_or(|root| known.any(|entry| entry.digest == root.digest))
        {
            let named = record.admit.iter().flat_map(|a| &a.members).chain(&record.addresses);
            members.extend(named.map(|(n, _)| *n).filter(|n| !state.tombstones().contains_key(n)));
        }
        members
    }

    /// All voters that this node knows of, the leader first. One that has just entered an epoch knows of its founder only.
    pub fn voters(&self) -> Vec<NodeId> {
        let view = self.raft();
        let mut voters: Vec<NodeId> = view.leader.into_iter().collect();
        let record = self.admission.record();
        let more =
            view.voters.values().copied().chain(self.epochs.founder()).chain(record.voters.iter().copied());
        for node in self.search.successors(&self.site()).into_iter().chain(more) {
            if !voters.contains(&node) {
                voters.push(node);
            }
        }
        voters
    }

    /// Asks for a permit: see [`qb_exec::Permits::ask`].
    pub async fn ask_permit(&self, request: qb_model::site::permit::Request) -> bool {
        self.permits.require(self.site().uses_permits());
        self.permits.ask(request).await
    }

    /// Waits until this node's copy of the state satisfies `reached`. Returns false if it does not within
    /// `deadline`.
    pub async fn wait_state(&self, deadline: Duration, reached: impl Fn(&SiteState) -> bool) -> bool {
        let mut state = self.state.clone();
        let wait = state.wait_for(|s| reached(s));
        matches!(tokio::time::timeout(deadline, wait).await, Ok(Ok(())))
    }
}
