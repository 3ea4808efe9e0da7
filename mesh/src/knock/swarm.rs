//! The loop of the knock swarm: accepts one conversation of each stranger, and knocks at other nodes.

#![expect(unreachable_code, reason = "libp2p's derive passes on events of type `Infallible`")]

use std::collections::{HashMap, HashSet, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;

use futures::StreamExt;
use libp2p::core::ConnectedPoint;
use libp2p::core::transport::ListenerId;
use libp2p::identity::Keypair;
use libp2p::swarm::behaviour::toggle::Toggle;
use libp2p::swarm::behaviour::{FromSwarm, NewListenAddr};
use libp2p::swarm::dial_opts::{DialOpts, PeerCondition};
use libp2p::swarm::{ConnectionId, NetworkBehaviour, SwarmEvent};
use libp2p::{Multiaddr, PeerId, Swarm, mdns};
use qb_model::NodeId;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep_until};

use super::gate::Gate;
use super::{KnockStream, PROTOCOLS, Side};
use crate::behaviour::swarm;
use crate::error::MeshError;
use crate::handler::Handler;
use crate::identity::{announced, announces, node_of, peer_of, to_multiaddr, to_socket};
use crate::limits::{ANNOUNCED, FOUND, KNOCK_IDLE, KNOCK_LIFE, KNOCK_YAMUX_STREAMS};
use crate::streams::{InUse, Inbound, NotOpened, Open, Opened, Streams};
use crate::tasks::Tasks;

/// What the knock port speaks: nothing but the knock.
#[derive(NetworkBehaviour)]
pub(crate) struct KnockBehaviour {
    gate: Gate,
    streams: Streams,
    mdns: Toggle<mdns::tokio::Behaviour>,
}

/// The receivers of knocks and of discovered knock ports.
pub(crate) struct Callers {
    pub(crate) handler: Arc<dyn Handler>,
    pub(crate) tasks: Tasks,
    pub(crate) found: watch::Sender<Vec<SocketAddr>>,
}

/// The node that answered, and the receiver of its stream.
pub(crate) type Answered = (NodeId, oneshot::Receiver<Result<Opened, NotOpened>>);

/// The order to knock somewhere.
pub(crate) struct Knock {
    pub(crate) address: SocketAddr,
    pub(crate) expect: Option<NodeId>,
    pub(crate) reply: oneshot::Sender<Result<Answered, String>>,
}

/// Owns the knock swarm.
pub(crate) struct KnockTask {
    swarm: Swarm<KnockBehaviour>,
    site: [u8; 32],
    orders: mpsc::Receiver<Knock>,
    out: Callers,
    /// Dials in progress.
    dials: HashMap<ConnectionId, Knock>,
    /// Strangers that have not opened their stream yet.
    silent: HashSet<ConnectionId>,
    addresses: HashMap<ConnectionId, SocketAddr>,
    /// When each connection is closed, in order, since all live equally long.
    ends: VecDeque<(Instant, ConnectionId)>,
}

/// Builds the swarm. Without a listener it still knocks elsewhere. With a site it announces that by mDNS.
pub(crate) fn build(
    key: &Keypair,
    listens: bool,
    announce: Option<[u8; 32]>,
) -> Result<Swarm<KnockBehaviour>, MeshError> {
    let accepts = PROTOCOLS.into_iter().filter(|_| listens);
    let mdns = announce.and_then(|site| discovery(&site)).into();
    let behaviour = KnockBehaviour { gate: Gate::new(), streams: Streams::new(accepts), mdns };
    swarm(key, behaviour, KNOCK_YAMUX_STREAMS, KNOCK_IDLE)
}

/// mDNS under the site's name. Where the system has no multicast the other ways must do.
fn discovery(site: &[u8; 32]) -> Option<mdns::tokio::Behaviour> {
    let name = announced(site, getrandom::u64().unwrap_or_default());
    mdns::tokio::Behaviour::new(mdns::Config::default(), name)
        .inspect_err(|error| tracing::warn!(%error, "mDNS does not work on this machine: only configured addresses and relays are used to find the site"))
        .ok()
}

/// Adds discovered addresses to a list: the newest first, each once, bounded.
fn add_found(found: &mut Vec<SocketAddr>, named: Vec<SocketAddr>) -> bool {
    let before = found.clone();
    for address in named {
        found.retain(|held| *held != address);
        found.insert(0, address);
    }
    found.truncate(FOUND);
    *found != before
}

impl KnockTask {
    pub(crate) fn new(
        swarm: Swarm<KnockBehaviour>,
        site: [u8; 32],
        orders: mpsc::Receiver<Knock>,
        out: Callers,
    ) -> Self {
        Self {
            swarm,
            site,
            orders,
            out,
            dials: HashMap::new(),
            silent: HashSet::new(),
            addresses: HashMap::new(),
            ends: VecDeque::new(),
        }
    }

    /// Runs until every handle is gone.
    pub(crate) async fn run(mut self) {
        loop {
            let end = self.ends.front().map(|(at, _)| *at);
            // Each arm is cancel safe: a channel, a stream, a timer.
            tokio::select! {
                order = self.orders.recv() => match order {
                    Some(order) => self.knock(order),
                    None => return,
                },
                event = self.swarm.select_next_some() => self.on_event(event),
                () = sleep_until(end.unwrap_or_else(Instant::now)), if end.is_some() => {
                    if let Some((_, connection)) = self.ends.pop_front() {
                        self.swarm.close_connection(connection);
                    }
                }
            }
        }
    }

    fn knock(&mut self, order: Knock) {
        let address = to_multiaddr(order.address);
        let dial: DialOpts = match order.expect {
            Some(node) => DialOpts::peer_id(peer_of(node))
                .addresses(vec![address])
                .condition(PeerCondition::Always)
                .allocate_new_port()
                .build(),
            None => DialOpts::unknown_peer_id().address(address).allocate_new_port().build(),
        };
        let connection = dial.connection_id();
        match self.swarm.dial(dial) {
            Ok(()) => {
                self.dials.insert(connection, order);
            }
            Err(error) => {
                let _ = order.reply.send(Err(error.to_string()));
            }
        }
    }

    fn on_event(&mut self, event: SwarmEvent<KnockBehaviourEvent>) {
        match event {
            SwarmEvent::ConnectionEstablished { peer_id, connection_id, endpoint, .. } => {
                self.on_established(peer_id, connection_id, &endpoint);
            }
            SwarmEvent::ConnectionClosed { connection_id, .. } => {
                self.silent.remove(&connection_id);
                self.addresses.remove(&connection_id);
                self.ends.retain(|(_, id)| *id != connection_id);
            }
            SwarmEvent::OutgoingConnectionError { connection_id, error, .. } => {
                if let Some(order) = self.dials.remove(&connection_id) {
                    let _ = order.reply.send(Err(error.to_string()));
                }
            }
            SwarmEvent::IncomingConnectionError { send_back_addr, error, .. } => {
                tracing::debug!(from = %send_back_addr, %error, "knock refused");
            }
            SwarmEvent::Behaviour(KnockBehaviourEvent::Streams(inbound)) => {
                self.on_inbound(inbound);
            }
            SwarmEvent::Behaviour(KnockBehaviourEvent::Mdns(event)) => self.on_mdns(event),
            _ => {}
        }
    }

    fn on_established(&mut self, peer: PeerId, id: ConnectionId, endpoint: &ConnectedPoint) {
        self.ends.push_back((Instant::now() + KNOCK_LIFE, id));
        let (Some(node), Some(address)) = (node_of(&peer), to_socket(endpoint.get_remote_address())) else {
            self.swarm.close_connection(id);
            return;
        };
        match self.dials.remove(&id) {
            Some(order) => {
                let (reply, stream) = oneshot::channel();
                if order.reply.send(Ok((node, stream))).is_err() {
                    self.swarm.close_connection(id); // Whoever knocked gave up.
                    return;
                }
                let open = Open { protocols: PROTOCOLS.into(), connection: InUse::new(id), reply };
                self.swarm.behaviour_mut().streams.open(peer, open);
            }
            None => {
                self.silent.insert(id);
                self.addresses.insert(id, address);
            }
        }
    }

    fn on_mdns(&mut self, event: mdns::Event) {
        let ours = |named: Vec<(PeerId, Multiaddr)>| -> Vec<SocketAddr> {
            let ours = named.into_iter().filter(|(name, _)| announces(name, &self.site));
            ours.filter_map(|(_, address)| to_socket(&address)).collect()
        };
        match event {
            mdns::Event::Discovered(named) => {
                let named = ours(named);
                self.out.found.send_if_modified(|found| add_found(found, named));
            }
            mdns::Event::Expired(named) => {
                let gone = ours(named);
                self.out.found.send_if_modified(|found| {
                    let before = found.len();
                    found.retain(|held| !gone.contains(held));
                    found.len() < before
                });
            }
        }
        let held = self.swarm.behaviour().mdns.as_ref().map_or(0, |mdns| mdns.discovered_nodes().len());
        if held > ANNOUNCED {
            tracing::warn!("mDNS announced more than {ANNOUNCED} peers: only those of this site are kept");
            let addresses: Vec<Multiaddr> = self.swarm.listeners().cloned().collect();
            let mut fresh = discovery(&self.site);
            if let Some(mdns) = &mut fresh {
                for addr in &addresses {
                    let listener_id = ListenerId::next();
                    mdns.on_swarm_event(FromSwarm::NewListenAddr(NewListenAddr { listener_id, addr }));
                }
            }
            self.swarm.behaviour_mut().mdns = fresh.into();
        }
    }

    fn on_inbound(&mut self, inbound: Inbound) {
        // The second stream of a connection, or one on a connection that this node dialled.
        if !self.silent.remove(&inbound.connection) {
            return;
        }
        let address = self.addresses.get(&inbound.connection).copied();
        if let (Some(node), Some(address)) = (node_of(&inbound.peer), address) {
            tracing::debug!(%node, %address, "knock");
            let handler = self.out.handler.clone();
            let stream = KnockStream::new((inbound.protocol, inbound.stream), Side::Member);
            self.out.tasks.spawn(async move { handler.knock(node, address, stream).await });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_named_is_kept_once_and_bounded() {
        let at = |port: u16| SocketAddr::from(([10, 0, 0, 1], port));
        let mut found = Vec::new();
        assert!(add_found(&mut found, vec![at(1), at(2)]));
        assert!(!add_found(&mut found, vec![at(2)]), "nothing new");
        assert!(add_found(&mut found, vec![at(1)]), "it was named again");
        assert_eq!(found, [at(1), at(2)]);
        add_found(&mut found, (10..1_000).map(at).collect());
        assert_eq!((found.len(), found[0]), (FOUND, at(999)));
    }
}
