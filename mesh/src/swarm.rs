//! The loop of the mesh port, which owns its swarm. All calls of the handler run in other tasks. `open` dials and opens
//! lanes, `inbound` accepts streams and gossip, `check` closes connections that are dead or not needed.

mod check;
mod inbound;
mod open;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use libp2p::core::ConnectedPoint;
use libp2p::gossipsub::PublishError;
use libp2p::ping::Failure;
use libp2p::swarm::{ConnectionId, DialError, SwarmEvent};
use libp2p::{PeerId, Swarm};
use parking_lot::Mutex;
use qb_model::NodeId;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until};

use crate::address_book::AddressBook;
use crate::admission;
use crate::behaviour::{MeshBehaviour, MeshBehaviourEvent};
use crate::dialer::Dialer;
use crate::error::MeshError;
use crate::events::Peers;
use crate::gossip;
use crate::handler::{Handler, Lane};
use crate::identity::{node_of, peer_of, to_socket};
use crate::instance::Instances;
use crate::limits::{SHORT_LIVED, TIDY_INTERVAL};
use crate::links::{Link, Links};
use crate::streams::{InUse, StreamReply};
use crate::tasks::Tasks;

use inbound::Bounds;
use open::Waiter;

/// How often changed round trip times are published; connections are published at once.
const PUBLISH_RTT: Duration = Duration::from_secs(1);

/// A set of nodes that is replaced as a whole.
pub(crate) type Nodes = Arc<BTreeSet<NodeId>>;

/// A gossiped fact on its way to the handler.
pub(crate) type Fact = (NodeId, Bytes);

/// What the handle and the loop share.
pub(crate) struct Shared {
    pub(crate) own: NodeId,
    pub(crate) site: [u8; 32],
    pub(crate) roster: watch::Sender<Nodes>,
    pub(crate) wanted: watch::Sender<Nodes>,
    pub(crate) book: Mutex<AddressBook>,
    pub(crate) instances: Mutex<Instances>,
}

impl Shared {
    pub(crate) fn new(own: NodeId, site: [u8; 32]) -> Self {
        Self {
            own,
            site,
            roster: watch::Sender::default(),
            wanted: watch::Sender::default(),
            book: Mutex::default(),
            instances: Mutex::default(),
        }
    }

    /// Whether a member was seen at an address.
    pub(crate) fn is_members(&self, address: IpAddr) -> bool {
        let members = self.roster.borrow().clone();
        self.book.lock().is_at(&members, address)
    }
}

/// An order to the loop.
pub(crate) enum Command {
    /// Opens a stream, connecting first if need be.
    Open { node: NodeId, lane: Lane, reply: StreamReply },
    /// Gossips a fact.
    Publish { body: Bytes, reply: oneshot::Sender<Result<(), MeshError>> },
    /// The address book has news of that node.
    Learned(NodeId),
    /// A request on that connection was not answered in time.
    Check { node: NodeId, id: ConnectionId },
    /// The result of a check.
    Checked { node: NodeId, id: ConnectionId, answered: bool },
    /// Closes connections of agents that were replaced by a later start.
    Close(Vec<ConnectionId>),
    /// Asks the loop for a sign of life.
    Alive(oneshot::Sender<()>),
}

/// The loop's channels to other tasks.
pub(crate) struct Outlets {
    pub(crate) handler: Arc<dyn Handler>,
    pub(crate) tasks: Tasks,
    pub(crate) peers: watch::Sender<Peers>,
    pub(crate) gossip: mpsc::Sender<Fact>,
    pub(crate) refusals: watch::Sender<Option<Refusal>>,
    /// Back to the loop itself, without keeping it alive.
    pub(crate) orders: mpsc::WeakSender<Command>,
}

/// A member that closed a connection right after the handshake, and its address.
pub(crate) type Refusal = (NodeId, SocketAddr);

/// Owns the swarm.
pub(crate) struct SwarmTask {
    swarm: Swarm<MeshBehaviour>,
    shared: Arc<Shared>,
    out: Outlets,
    commands: mpsc::Receiver<Command>,
    roster: watch::Receiver<Nodes>,
    wanted: watch::Receiver<Nodes>,
    /// The roster that the swarm enforces.
    members: Nodes,
    links: Links,
    dialer: Dialer,
    waiters: BTreeMap<NodeId, Vec<Waiter>>,
    /// Dials of peers that have a connection, just not of this kind: whether for bulk.
    second_dials: HashMap<ConnectionId, (NodeId, bool)>,
    bounds: HashMap<NodeId, Bounds>,
    /// Connections that are being checked.
    checks: HashSet<ConnectionId>,
    started: Instant,
    rtt_changed: bool,
}

impl SwarmTask {
    pub(crate) fn new(
        mut swarm: Swarm<MeshBehaviour>,
        shared: Arc<Shared>,
        out: Outlets,
        commands: mpsc::Receiver<Command>,
    ) -> Self {
        let known = shared.clone();
        swarm
            .behaviour_mut()
            .handshakes
            .reserve_for_members(Box::new(move |address| known.is_members(address)));
        Self {
            swarm,
            roster: shared.roster.subscribe(),
            wanted: shared.wanted.subscribe(),
            shared,
            out,
            commands,
            members: Nodes::default(),
            links: Links::default(),
            dialer: Dialer::default(),
            waiters: BTreeMap::new(),
            second_dials: HashMap::new(),
            bounds: HashMap::new(),
            checks: HashSet::new(),
            started: Instant::now(),
            rtt_changed: false,
        }
    }

    /// Runs until every handle is gone.
    pub(crate) async fn run(mut self) {
        let mut tick = interval(PUBLISH_RTT);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut tidy = interval(TIDY_INTERVAL);
        tidy.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // Set before the loop ran: nothing would say that they changed.
        self.apply_roster();
        self.apply_wanted();
        loop {
            self.dial_due();
            let due = self.dialer.next_due().map(|at| self.started + at);
            // Each arm is cancel safe: channels, a stream, timers.
            tokio::select! {
                changed = self.roster.changed() => if changed.is_ok() { self.apply_roster() },
                changed = self.wanted.changed() => if changed.is_ok() { self.apply_wanted() },
                command = self.commands.recv() => match command {
                    Some(command) => self.on_command(command),
                    None => return,
                },
                event = self.swarm.select_next_some() => self.on_event(event),
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {}
                _ = tick.tick(), if self.rtt_changed => self.publish_peers(),
                _ = tidy.tick() => self.tidy(),
            }
        }
    }

    fn now(&self) -> Duration {
        self.started.elapsed()
    }

    /// Applies a new roster: accepts new members, and closes all connections of former ones.
    fn apply_roster(&mut self) {
        let roster = self.roster.borrow_and_update().clone();
        let change = admission::change(&self.members, &roster, self.shared.own);
        self.members = roster;
        let now = self.now();
        for node in change.admitted {
            self.swarm.behaviour_mut().allowed.allow_peer(peer_of(node));
            self.dialer.nudge(node, now);
        }
        for node in change.removed {
            tracing::info!(%node, "no longer a member: connections closed");
            self.swarm.behaviour_mut().allowed.disallow_peer(peer_of(node));
            self.bounds.remove(&node);
            self.shared.instances.lock().forget(&node);
            self.fail_waiters(node, &"it is not in the roster".to_owned().into());
        }
    }

    fn apply_wanted(&mut self) {
        let wanted = self.wanted.borrow_and_update().clone();
        let (connected, now) = (self.links.connected(), self.now());
        self.dialer.set_wanted(&wanted, &connected, now);
    }

    fn on_command(&mut self, command: Command) {
        // A command may rest on a set that was replaced just before it.
        if self.roster.has_changed().unwrap_or(false) {
            self.apply_roster();
        }
        match command {
            Command::Open { node, lane, reply } => self.open(node, Waiter { lane, reply }),
            Command::Publish { body, reply } => {
                let _ = reply.send(self.publish(body));
            }
            Command::Check { node, id } => self.check(node, id),
            Command::Checked { node, id, answered } => self.on_checked(node, id, answered),
            // Who asked may have stopped waiting.
            Command::Alive(reply) => drop(reply.send(())),
            Command::Close(connections) => {
                for connection in connections {
                    self.swarm.close_connection(connection);
                }
            }
            Command::Learned(node) => {
                let now = self.now();
                self.dialer.nudge(node, now);
            }
        }
    }

    fn publish(&mut self, body: Bytes) -> Result<(), MeshError> {
        match self.swarm.behaviour_mut().gossip.publish(gossip::topic(&self.shared.site), body) {
            Ok(_) => Ok(()),
            // Nobody is there to hear it, or everybody has: the pull serves the rest.
            Err(PublishError::NoPeersSubscribedToTopic | PublishError::Duplicate) => Ok(()),
            Err(error) => Err(MeshError::Publish(error.to_string())),
        }
    }

    fn on_event(&mut self, event: SwarmEvent<MeshBehaviourEvent>) {
        match event {
            SwarmEvent::ConnectionEstablished { peer_id, connection_id, endpoint, .. } => {
                self.on_established(peer_id, connection_id, &endpoint);
            }
            SwarmEvent::ConnectionClosed { peer_id, connection_id, cause, .. } => {
                if let Some(node) = node_of(&peer_id) {
                    tracing::debug!(%node, ?cause, "connection closed");
                    self.on_closed(node, connection_id);
                }
            }
            SwarmEvent::OutgoingConnectionError { peer_id, connection_id, error, .. } => {
                if let Some(node) = peer_id.as_ref().and_then(node_of) {
                    if let DialError::WrongPeerId { obtained, address } = &error
                        && let (Some(other), Some(address)) = (node_of(obtained), to_socket(address))
                    {
                        self.shared.book.lock().reassign(node, address, other);
                    }
                    self.on_dial_failed(node, connection_id, &error);
                }
            }
            SwarmEvent::IncomingConnectionError { send_back_addr, error, .. } => {
                tracing::debug!(from = %send_back_addr, %error, "connection refused");
            }
            SwarmEvent::ListenerClosed { reason, addresses, .. } => {
                tracing::error!(?addresses, ?reason, "the mesh port closed");
            }
            SwarmEvent::Behaviour(MeshBehaviourEvent::Streams(inbound)) => self.on_stream(inbound),
            SwarmEvent::Behaviour(MeshBehaviourEvent::Gossip(event)) => self.on_gossip(event),
            SwarmEvent::Behaviour(MeshBehaviourEvent::Ping(event)) => self.on_ping(event),
            _ => {}
        }
    }

    fn on_established(&mut self, peer: PeerId, id: ConnectionId, endpoint: &ConnectedPoint) {
        let address = to_socket(endpoint.get_remote_address());
        let (Some(node), Some(address)) = (node_of(&peer), address) else {
            self.swarm.close_connection(id);
            return;
        };
        let dialled = endpoint.is_dialer();
        if dialled {
            self.shared.book.lock().confirm(node, address);
        }
        let bulk = self.second_dials.remove(&id).is_some_and(|(_, bulk)| bulk);
        let preferred = dialled == (self.shared.own < node);
        let link =
            Link { connection: InUse::new(id), address, dialled, preferred, bulk, missed: 0, idle: false };
        if self.links.opened(node, link, Instant::now()) {
            let now = self.now();
            self.dialer.connected(node, now);
            tracing::info!(%node, %address, dialled, "peer connected");
        }
        self.publish_peers();
        self.serve_waiters(node);
    }

    fn on_closed(&mut self, node: NodeId, id: ConnectionId) {
        self.checks.remove(&id);
        if self.members.contains(&node)
            && let Some(address) = self.links.young_dial(node, id, SHORT_LIVED)
        {
            self.out.refusals.send_replace(Some((node, address)));
        }
        let last = self.links.closed(node, id);
        self.publish_peers();
        if last {
            let (now, random) = (self.now(), open::random());
            self.dialer.closed(node, now, random);
            tracing::info!(%node, "peer closed");
        }
    }

    fn on_ping(&mut self, event: libp2p::ping::Event) {
        let Some(node) = node_of(&event.peer) else {
            return;
        };
        match event.result {
            Ok(rtt) => {
                self.links.measured(node, event.connection, rtt);
                self.rtt_changed = true;
            }
            Err(Failure::Unsupported) => {
                tracing::warn!(%node, "the peer is not a qb agent: connection closed");
                self.swarm.close_connection(event.connection);
            }
            Err(error) => {
                tracing::debug!(%node, %error, "ping failed");
                self.check(node, event.connection);
            }
        }
    }

    fn publish_peers(&mut self) {
        self.rtt_changed = false;
        self.out.peers.send_replace(Arc::new(self.links.infos()));
    }
}
