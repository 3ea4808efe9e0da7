//! The handle of the executor: what it remembers about this machine, and the proof that a caller speaks for this node.
//!
//! | file | what |
//! |---|---|
//! | `mod.rs` | [`Exec`]: opened once, shared by everything else; verification of orders |
//! | `inner.rs` | the state behind the handle |
//! | `floor.rs` | the newest order and trust log of this node: older ones are refused |
//! | `history.rs` | the intents that were verified for each object: older ones are refused |
//! | `order_checks.rs` | checks orders against that history |
//! | `site.rs` | the site that this machine is bound to |
//! | `clusters.rs` | the clusters on this machine, their units and nodes |
//! | `control_loop.rs` | the frame of background work: observe, decide, act, report |
//! | `pending_updates.rs` | what is known of the system's pending updates |
//! | `permits.rs` | exchanges requests for permits and their grants with the agent |
//! | `problems.rs` | what the node could not do by itself |
//! | `errors.rs` | why the executor does not start or refuses an order |
//!
//! Operations such as `backup/` add their own methods to [`Exec`] in their own folders.

mod clusters;
pub(crate) mod control_loop;
mod errors;
pub(crate) mod floor;
mod history;
pub(crate) mod inner;
mod order_checks;
mod owners;
pub(crate) mod pending_updates;
pub(crate) mod permits;
pub(crate) mod problems;
pub(crate) mod site;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use qb_drivers::{PathError, RelPath};
use qb_model::agent_order::{self, AgentFloor, AgentGrounds, AgentOrder, VerifiedAgentOrder};
use qb_model::assignment::{self, Assignment, Grounds, VerifiedAssignment};
use qb_model::ids::{Generation, NodeId, SealKey, SiteId};
use qb_model::statement::{SealKeyRecord, SignedBytes};
use qb_model::trust::{TrustEntry, TrustState};

use crate::host::cluster_dir::CLUSTERS;
use crate::host::dir::Dir;
use crate::host::jobs::runner::Runner;
use crate::host::supervisor::{Supervisor, Units, read_record};
use crate::security::seal::SealSecret;
use clusters::recorded_units;
use floor::Floor;
use inner::RecordedUnit;
use site::Binding;

pub use clusters::ClusterNode;
pub use errors::{ExecError, FloorError, NodeError, OrderError};
pub(crate) use inner::Inner;
pub use site::{SiteError, SiteSource};

/// Pause before systemd is asked again to start units that it did not start.
const RETRY_PAUSE: Duration = Duration::from_secs(2);

/// Where the executor works and who it is.
pub struct ExecConfig {
    /// Its directory: only the executor writes there.
    pub root: PathBuf,
    /// While this file exists no step runs.
    pub hold: PathBuf,
    /// This node, if the executor runs inside its agent. None for a process of its own: it believes only proofs.
    pub node: Option<NodeId>,
    /// Where the executor learns its site.
    pub site: SiteSource,
    /// Opens secrets that are sealed to this node.
    pub seal_secret: SealSecret,
    /// The executable that contains the stand-ins: the caller's own.
    pub stand_in: PathBuf,
    /// Who runs the units of clusters.
    pub units: Units,
}

/// The execution side of a node. Clones share everything.
#[derive(Clone)]
pub struct Exec(pub(crate) Arc<Inner>);

impl Exec {
    /// Opens the executor's directory and starts the units that are recorded there.
    pub(crate) async fn open_state(config: ExecConfig) -> Result<Self, ExecError> {
        let path = config.root.display().to_string();
        let error = |source| ExecError::Root { path: path.clone(), source };
        let clusters: RelPath = CLUSTERS.parse().map_err(|e: PathError| error(io::Error::other(e)))?;
        let root = Dir::create(&config.root).map_err(error)?;
        root.make_dirs(&clusters).map_err(error)?;
        let floor = Mutex::new(Floor::open(&root)?);
        history::create(&root).map_err(error)?;
        let supervisor =
            Supervisor::start(config.units, config.stand_in.clone()).map_err(ExecError::Thread)?;
        let units = recorded_units(&root).map_err(error)?;
        let (running, opened) = (Arc::default(), Mutex::new(None));
        let site = Binding::open(&config.site, &root);
        let (waits, used_grants, peers, problems, watched, read_now, pod_networks) = Default::default();
        let runner = Runner::open(&root).map_err(error)?;
        let inner = Inner {
            permits: permits::open(&root),
            config,
            root,
            supervisor,
            running,
            floor,
            verified_trust: Mutex::default(),
            history_lock: Mutex::default(),
            address: Mutex::default(),
            site,
            opened,
            waits,
            used_grants,
            problems,
            watched,
            read_now,
            order_done: Arc::default(),
            addresses_changed: Arc::default(),
            pod_networks,
            options_changed: Arc::default(),
            maintenance: Mutex::default(),
            pending_updates: Mutex::default(),
            maintenance_begun: Arc::default(),
            peers,
            runner,
            unpacker: Default::default(),
        };
        let exec = Self(Arc::new(inner));
        exec.start_units(units).await;
        Ok(exec)
    }

    /// Starts recorded units; those that run already are left alone. If systemd does not answer, it is asked again in
    /// the background.
    async fn start_units(&self, units: Vec<RecordedUnit>) {
        let mut left = self.0.try_start(units).await;
        let inner = Arc::downgrade(&self.0);
        tokio::spawn(async move {
            while !left.is_empty() {
                tokio::time::sleep(RETRY_PAUSE).await;
                let Some(inner) = inner.upgrade() else { return };
                let _running = inner.running.lock().await;
                // An order may have stopped one meanwhile: only units that are still recorded start.
                left.retain(|(key, dir, record)| {
                    matches!(read_record(dir, key.stand_in), Ok(Some(now)) if now == *record)
                });
                left = inner.try_start(left).await;
            }
        });
    }

    /// The key to which others seal secrets for this node.
    pub fn seal_key(&self) -> SealKey {
        self.0.config.seal_secret.public()
    }

    /// The site whose orders this machine accepts.
    ///
    /// # Errors
    /// The site is not known, or the machine is bound to another one.
    pub fn site(&self) -> Result<SiteId, SiteError> {
        self.0.site.get(&self.0.root)
    }

    /// This machine's node, once it is known.
    pub fn node(&self) -> Option<NodeId> {
        self.0.node()
    }

    /// Whether the hold file exists. No step runs while it does.
    pub fn is_held(&self) -> bool {
        floor::is_held(&self.0.config.hold)
    }

    /// What this executor waits for before it can carry out anything; empty if nothing.
    pub fn waits(&self) -> String {
        self.0.waits.lock().clone()
    }

    /// Accepts a caller as this machine's node. The proof is a record, signed with the node's key, which says that
    /// secrets for the node are sealed to this executor's key.
    ///
    /// # Errors
    /// The record does not prove that, or this machine is another node.
    pub fn claim(&self, record: &SignedBytes) -> Result<NodeId, OrderError> {
        let wrong = |why: &str| NodeError::Record(why.to_owned());
        let record = record.open::<SealKeyRecord>().map_err(|e| NodeError::Record(e.to_string()))?;
        let record = record.value();
        if record.key != self.seal_key() {
            return Err(wrong("its record names another executor's seal key").into());
        }
        if record.site != self.site()? {
            return Err(wrong("its record is for another site").into());
        }
        self.check_node(record.node)?;
        Ok(record.node)
    }

    /// Fails if this machine is known to be another node.
    fn check_node(&self, node: NodeId) -> Result<(), NodeError> {
        match self.node() {
            Some(own) if own != node => Err(NodeError::Another {
                held: qb_model::words::fingerprint(&own.0),
                got: qb_model::words::fingerprint(&node.0),
            }),
            _ => Ok(()),
        }
    }

    /// Verifies an order for `node` against the signed intents that it cites, and against what this machine
    /// remembers. Only this function makes orders that [`Exec::run`] accepts. The first verified order binds this
    /// machine to the node.
    ///
    /// # Errors
    /// The first check that fails.
    pub fn verify(
        &self,
        node: NodeId,
        order: Assignment,
        grounds: &Grounds,
    ) -> Result<VerifiedAssignment, OrderError> {
        let site = self.site()?;
        self.check_node(node)?;
        let mut floor = self.0.floor();
        let trust = self.accept_trust_log(&mut floor, &grounds.charter, &grounds.trust_log)?;
        let verified = assignment::verify_under(&trust, order, grounds, &floor.for_verification(site, node))?;
        floor.record_node(&self.0.root, node)?;
        drop(floor);
        self.check_own_order(verified.assignment(), grounds)?;
        Ok(verified)
    }

    /// Verifies an order to install another version of qb's own programs, for the caller's node. `generation` is that
    /// of the newest such order that was started.
    pub(crate) fn verify_agent_order(
        &self,
        own: &SignedBytes,
        order: AgentOrder,
        grounds: &AgentGrounds,
        generation: Generation,
    ) -> Result<VerifiedAgentOrder, OrderError> {
        let (node, site) = (self.claim(own)?, self.site()?);
        let mut floor = self.0.floor();
        let trust = self.accept_trust_log(&mut floor, &grounds.charter, &grounds.trust_log)?;
        let lowest = AgentFloor { site, node, generation, trust_head: trust.head() };
        let cites = order.cites;
        let verified = agent_order::verify_agent_order_under(&trust, order, grounds, &lowest)?;
        floor.record_node(&self.0.root, node)?;
        drop(floor);
        self.check_agent_order(cites, grounds)?;
        Ok(verified)
    }

    /// Verifies a trust log, which must continue the newest one that this node has accepted, and raises the floor to it.
    /// Entries that this process has verified before are not verified again.
    pub(crate) fn accept_trust_log(
        &self,
        floor: &mut Floor,
        charter: &[u8],
        log: &[TrustEntry],
    ) -> Result<TrustState, OrderError> {
        let (site, mut known) = (self.site()?, self.0.verified_trust.lock());
        let trust = assignment::trusted_after(known.as_ref(), charter, log, site, &floor.trust_head(site))?;
        floor.record_trust_log(&self.0.root, &trust)?;
        *known = Some(trust.clone());
        Ok(trust)
    }

    /// The executor's directory.
    pub(crate) fn root(&self) -> &Dir {
        &self.0.root
    }

    /// Stops all units and ends. The next [`Exec::open`] starts them again.
    pub async fn close(&self) {
        self.0.unpacker.closed.cancel();
        let _running = self.0.running.lock().await;
        self.0.supervisor.close().await;
    }
}
