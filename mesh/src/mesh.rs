//! The handle to a mesh, and how one is started.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use libp2p::Swarm;
use libp2p::swarm::{NetworkBehaviour, SwarmEvent};
use parking_lot::Mutex;
use qb_model::NodeId;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, timeout, timeout_at};

use crate::behaviour::mesh_swarm;
use crate::config::MeshConfig;
use crate::error::{ConnectFailure, MeshError, RequestError};
use crate::events::{self, Peers};
use crate::frame::{self, Frame, Head};
use crate::handler::{Handler, Lane, PeerInfo, Question};
use crate::identity::{node_of, to_multiaddr, to_socket};
use crate::knock::swarm::{self as knock_swarm, Callers, Knock, KnockTask};
use crate::knock::{KnockStream, Side};
use crate::lane::{LaneClient, LaneRequest};
use crate::limits;
use crate::probe;
use crate::swarm::{Command, Outlets, Refusal, Shared, SwarmTask};
use crate::tasks::{MeshTask, Tasks};

/// A lane's stream to one peer. The lock is held while it is being opened, so that callers who
/// come at once open one stream and not many.
type Slot = Arc<tokio::sync::Mutex<Option<LaneClient>>>;

/// A handle to the mesh. Clones are cheap and mean the same mesh.
#[derive(Clone)]
pub struct Mesh {
    inner: Arc<Inner>,
}

struct Inner {
    shared: Arc<Shared>,
    /// The first frame of every stream.
    hello: Frame,
    commands: mpsc::Sender<Command>,
    knocks: mpsc::Sender<Knock>,
    peers: watch::Receiver<Peers>,
    refusals: watch::Receiver<Option<Refusal>>,
    found: watch::Receiver<Vec<SocketAddr>>,
    slots: Mutex<HashMap<(NodeId, Lane), Slot>>,
    tasks: Tasks,
    listen: SocketAddr,
    knock_listen: Option<SocketAddr>,
}

impl Mesh {
    /// Opens the ports and starts the tasks. The roster is empty at first, so no peer is accepted yet.
    pub async fn start(config: MeshConfig, handler: Arc<dyn Handler>) -> Result<(Self, MeshTask), MeshError> {
        let key = config.secret_key.keypair();
        let mut swarm = mesh_swarm(&key, &config.site_tag)?;
        let own = node_of(swarm.local_peer_id()).ok_or_else(|| MeshError::Setup {
            part: "identity",
            reason: "the key is not an ed25519 key".to_owned(),
        })?;
        let listen = listen(&mut swarm, config.listen).await?;
        let mdns = config.knock_listen.filter(|_| config.mdns);
        let mut knock =
            knock_swarm::build(&key, config.knock_listen.is_some(), mdns.map(|_| config.site_tag))?;
        let knock_listen = match config.knock_listen {
            Some(address) => Some(self::listen(&mut knock, address).await?),
            None => None,
        };

        let tasks = Tasks::here();
        let task = MeshTask::new(tasks.clone());
        let shared = Arc::new(Shared::new(own, config.site_tag));
        let hello = hello(&config)?;
        probe::listen(listen, config.secret_key.signer(), shared.clone(), &tasks).await;
        let (commands, command_queue) = mpsc::channel(limits::COMMANDS_QUEUED);
        let (knocks, knock_queue) = mpsc::channel(limits::COMMANDS_QUEUED);
        let (peers_out, peers) = watch::channel(Peers::default());
        let (gossip, mut facts) = mpsc::channel(limits::GOSSIP_QUEUED);
        let (refusals_out, refusals) = watch::channel(None);
        let (found_out, found) = watch::channel(Vec::new());

        let outlets = Outlets {
            handler: handler.clone(),
            tasks: tasks.clone(),
            peers: peers_out,
            gossip,
            refusals: refusals_out,
            orders: commands.downgrade(),
        };
        tasks.spawn_vital(SwarmTask::new(swarm, shared.clone(), outlets, command_queue).run());
        let callers = Callers { handler: handler.clone(), tasks: tasks.clone(), found: found_out };
        tasks.spawn_vital(KnockTask::new(knock, config.site_tag, knock_queue, callers).run());
        tasks.spawn_vital(events::run(peers.clone(), handler.clone()));
        tasks.spawn_vital(async move {
            while let Some((from, body)) = facts.recv().await {
                handler.gossip(from, body).await;
            }
        });
        let slots = Mutex::default();
        let inner = Inner {
            shared,
            hello,
            commands,
            knocks,
            peers,
            refusals,
            found,
            slots,
            tasks,
            listen,
            knock_listen,
        };
        Ok((Self { inner: Arc::new(inner) }, task))
    }

    /// This node.
    pub fn node_id(&self) -> NodeId {
        self.inner.shared.own
    }

    /// The mesh port, with the port number that the system chose if it was 0.
    pub fn listen_address(&self) -> SocketAddr {
        self.inner.listen
    }

    /// The knock port, likewise.
    pub fn knock_address(&self) -> Option<SocketAddr> {
        self.inner.knock_listen
    }

    /// Replaces the set of nodes that may speak on the mesh port. Connections of a node that is
    /// no longer in it close at once.
    pub fn set_roster(&self, members: BTreeSet<NodeId>) {
        self.inner.slots.lock().retain(|(node, _), _| members.contains(node));
        self.inner.shared.roster.send_replace(Arc::new(members));
    }

    /// Adds addresses of a node, best first. They are hints: a failed dial removes none, and their number is bounded.
    /// Addresses where the node proved its key come first.
    pub fn learn_addresses(&self, node: NodeId, addresses: Vec<SocketAddr>) {
        let new = self.inner.shared.book.lock().learn(node, &addresses);
        if new {
            // If the queue is full, the dialer comes to it within its backoff.
            let _ = self.inner.commands.try_send(Command::Learned(node));
        }
    }

    /// The address book, best address first.
    pub fn addresses(&self) -> BTreeMap<NodeId, Vec<SocketAddr>> {
        self.inner.shared.book.lock().all()
    }

    /// Replaces the set of peers to which connections are kept up. The node itself is left out.
    pub fn set_wanted(&self, mut peers: BTreeSet<NodeId>) {
        peers.remove(&self.node_id());
        self.inner.shared.wanted.send_replace(Arc::new(peers));
    }

    /// The peers that are connected now, wanted or not.
    pub fn connected(&self) -> BTreeSet<NodeId> {
        self.inner.peers.borrow().keys().copied().collect()
    }

    /// The connected peers, as they change. Round trip times are refreshed once a second.
    pub fn watch_peers(&self) -> watch::Receiver<Arc<BTreeMap<NodeId, PeerInfo>>> {
        self.inner.peers.clone()
    }

    /// The last member that closed a connection right after the handshake, with its address. It does not accept this node as
    /// a member. The reason can be requested at its knock port.
    pub fn watch_refusals(&self) -> watch::Receiver<Option<(NodeId, SocketAddr)>> {
        self.inner.refusals.clone()
    }

    /// Knock ports of this site found by mDNS, the newest first. Any machine on the network can announce some; the
    /// handshake proves who answers.
    pub fn watch_found(&self) -> watch::Receiver<Vec<SocketAddr>> {
        self.inner.found.clone()
    }

    /// Asks a peer and waits for its answer, at most for `deadline` in all. Connects first if need
    /// be. Dropping the future cancels the request at the peer.
    pub async fn request(
        &self,
        to: NodeId,
        lane: Lane,
        kind: u8,
        question: Question<'_>,
        deadline: Duration,
    ) -> Result<Bytes, RequestError> {
        let deadline = deadline.min(limits::REQUEST_DEADLINE);
        let request = LaneRequest { kind, question, deadline, until: Instant::now() + deadline };
        let client = timeout_at(request.until, self.lane(to, lane))
            .await
            .map_err(|_| RequestError::Deadline(deadline))??;
        let answer = client.request(&request, lane).await;
        if matches!(answer, Err(RequestError::Deadline(_))) {
            // If the queue is full, the loop is busy and the next request in vain asks again.
            let _ = self.inner.commands.try_send(Command::Check { node: to, id: client.connection() });
        }
        answer
    }

    /// Sends one UDP datagram to a peer's mesh port, and returns whether its process answered within a second. Agents
    /// before 0.3.0 never answer, and a firewall may drop it: no answer means something only of a peer that has answered before.
    pub async fn probe(&self, to: NodeId) -> bool {
        let connected = self.inner.peers.borrow().get(&to).map(|peer| peer.address.ip());
        let known = self.inner.shared.book.lock().of(to);
        let best = known.iter().find(|address| Some(address.ip()) == connected).or(known.first());
        let Some(address) = best.copied() else { return false };
        let asked = probe::ask(self.inner.listen.ip(), to, address, &self.inner.shared.site);
        matches!(timeout(limits::PROBE_DEADLINE, asked).await, Ok(Ok(true)))
    }

    /// Publishes a small fact to every member, signed by this node. Succeeds also if no peer is connected. The same bytes
    /// are sent only once in 15 seconds: add an epoch or a time to a fact that has to be sent again.
    pub async fn publish(&self, body: Bytes) -> Result<(), MeshError> {
        let (size, limit) = (body.len(), limits::GOSSIP_BODY);
        if size > limit {
            return Err(MeshError::Publish(format!("{size} bytes are over the limit of {limit}")));
        }
        let (reply, answer) = oneshot::channel();
        let command = Command::Publish { body, reply };
        self.inner.commands.send(command).await.map_err(|_| MeshError::Stopped)?;
        answer.await.map_err(|_| MeshError::Stopped)?
    }

    /// Returns when the loop of the mesh has processed this command. For a watchdog.
    ///
    /// # Errors
    /// The mesh has stopped.
    pub async fn alive(&self) -> Result<(), MeshError> {
        let (reply, answer) = oneshot::channel();
        self.inner.commands.send(Command::Alive(reply)).await.map_err(|_| MeshError::Stopped)?;
        answer.await.map_err(|_| MeshError::Stopped)
    }

    /// Knocks at another node's knock port. Returns the node that answered, proved by the handshake, and the conversation.
    /// If `expect` is given and another node answers, that is an error.
    pub async fn knock(
        &self,
        address: SocketAddr,
        expect: Option<NodeId>,
    ) -> Result<(NodeId, KnockStream), MeshError> {
        let failed = |reason: String| MeshError::Knock { address, reason };
        let (reply, answer) = oneshot::channel();
        let order = Knock { address, expect, reply };
        self.inner.knocks.send(order).await.map_err(|_| MeshError::Stopped)?;
        let talk = async {
            let (node, stream) = answer.await.map_err(|_| MeshError::Stopped)?.map_err(failed)?;
            let closed = || failed("it closed the connection; it may be busy".to_owned());
            let opened = stream.await.map_err(|_| closed())?.map_err(|none| failed(none.reason))?;
            Ok((node, KnockStream::new((opened.protocol, opened.stream), Side::Knocker)))
        };
        let late = || failed(format!("no answer within {:?}", limits::KNOCK_LIFE));
        timeout(limits::KNOCK_LIFE, talk).await.map_err(|_| late())?
    }

    /// The lane's stream to a peer, opened if there is none.
    async fn lane(&self, node: NodeId, lane: Lane) -> Result<LaneClient, RequestError> {
        let absent = |reason: &str| RequestError::NotConnected {
            node,
            cause: ConnectFailure::Other,
            reason: reason.to_owned(),
        };
        if self.inner.tasks.stopped() {
            return Err(RequestError::Stopped);
        }
        if node == self.node_id() {
            return Err(absent("it is this node"));
        }
        if !self.inner.shared.roster.borrow().contains(&node) {
            return Err(absent("it is not in the roster"));
        }
        let slot = self.inner.slots.lock().entry((node, lane)).or_default().clone();
        let mut slot = slot.lock().await;
        if let Some(client) =
            slot.as_ref().filter(|client| client.is_open() && self.rides(node, lane, client))
        {
            return Ok(client.clone());
        }
        let (reply, answer) = oneshot::channel();
        let command = Command::Open { node, lane, reply };
        self.inner.commands.send(command).await.map_err(|_| RequestError::Stopped)?;
        let opened =
            answer.await.map_err(|_| absent("the connection closed while the stream was opened"))?.map_err(
                |none| RequestError::NotConnected { node, cause: none.cause, reason: none.reason },
            )?;
        let client = LaneClient::start(opened, self.inner.hello.clone(), lane, &self.inner.tasks);
        *slot = Some(client.clone());
        Ok(client)
    }

    /// Whether a lane is on the connection where it belongs. Of two dials that crossed, both nodes settle on one, and the
    /// other is closed once no lane is on it.
    fn rides(&self, node: NodeId, lane: Lane, client: &LaneClient) -> bool {
        let peers = self.inner.peers.borrow();
        lane.is_bulk() || peers.get(&node).is_none_or(|peer| peer.main == client.connection())
    }
}

/// The first frame of every stream that this node opens.
fn hello(config: &MeshConfig) -> Result<Frame, MeshError> {
    let body = postcard::to_vec(&config.instance).unwrap_or_default();
    if body.is_empty() || body.len() > limits::HELLO_BODY {
        let reason = format!("a host name of {} bytes is too long", config.instance.host.len());
        return Err(MeshError::Setup { part: "hello", reason });
    }
    let head = Head::Hello { version: frame::VERSION, site: config.site_tag };
    Ok(Frame { head, body: body.into() })
}

/// Opens a port and returns it with its number.
async fn listen<B: NetworkBehaviour>(
    swarm: &mut Swarm<B>,
    address: SocketAddr,
) -> Result<SocketAddr, MeshError> {
    let failed = |reason: String| MeshError::Listen { address, reason };
    if address.port() != 0 {
        drop(crate::port::probe(address).map_err(|error| failed(error.to_string()))?);
    }
    let listener =
        swarm.listen_on(to_multiaddr(address)).map_err(|error| failed(crate::port::reason(&error)))?;
    let opened = async {
        loop {
            match swarm.select_next_some().await {
                SwarmEvent::NewListenAddr { listener_id, address: opened } if listener_id == listener => {
                    let port = to_socket(&opened).map_or(address.port(), |opened| opened.port());
                    return Ok(SocketAddr::new(address.ip(), port));
                }
                SwarmEvent::ListenerClosed { listener_id, reason, .. } if listener_id == listener => {
                    return Err(failed(format!("{reason:?}")));
                }
                _ => {}
            }
        }
    };
    let late = |_| failed("the port did not open in time".to_owned());
    timeout(limits::HANDSHAKE, opened).await.map_err(late)?
}
