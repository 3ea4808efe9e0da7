//! The behaviour of the mesh port, and how its swarm is built. The order of the fields matters:
//! a connection that an earlier one denies is never shown to a later one.

#![expect(unreachable_code, reason = "libp2p's derive passes on events of type `Infallible`")]

use std::convert::identity;
use std::error::Error as _;
use std::io;

use libp2p::allow_block_list::{self, AllowedPeers};
use libp2p::connection_limits::{self, ConnectionLimits};
use libp2p::core::muxing::StreamMuxerBox;
use libp2p::core::transport::timeout::TransportTimeout;
use libp2p::core::upgrade::Version;
use libp2p::identity::Keypair;
use libp2p::swarm::{Config, DialError, NetworkBehaviour};
use libp2p::{Swarm, Transport as _, TransportError, noise, ping, tcp, yamux};

use crate::error::MeshError;
use crate::gossip::{self, Gossip};
use crate::handler::Lane;
use crate::handshakes::Handshakes;
use crate::limits;
use crate::streams::Streams;

/// What the mesh port speaks.
#[derive(NetworkBehaviour)]
pub(crate) struct MeshBehaviour {
    pub(crate) handshakes: Handshakes,
    pub(crate) limits: connection_limits::Behaviour,
    pub(crate) allowed: allow_block_list::Behaviour<AllowedPeers>,
    pub(crate) ping: ping::Behaviour,
    pub(crate) streams: Streams,
    pub(crate) gossip: Gossip,
}

impl MeshBehaviour {
    fn new(key: &Keypair, site: &[u8; 32]) -> Result<Self, MeshError> {
        let bounds = ConnectionLimits::default()
            .with_max_pending_incoming(Some(limits::PENDING_INBOUND))
            .with_max_pending_outgoing(Some(limits::PENDING_OUTBOUND))
            .with_max_established(Some(limits::CONNECTIONS))
            .with_max_established_per_peer(Some(limits::CONNECTIONS_PER_PEER));
        let ping =
            ping::Config::new().with_interval(limits::PING_INTERVAL).with_timeout(limits::PING_TIMEOUT);
        let lanes = Lane::ALL.into_iter().flat_map(Lane::protocols);
        Ok(Self {
            handshakes: Handshakes::default(),
            limits: connection_limits::Behaviour::new(bounds),
            allowed: allow_block_list::Behaviour::default(),
            ping: ping::Behaviour::new(ping),
            streams: Streams::new(lanes),
            gossip: gossip::build(key, site)?,
        })
    }
}

/// The swarm of the mesh port, not yet listening.
pub(crate) fn mesh_swarm(key: &Keypair, site: &[u8; 32]) -> Result<Swarm<MeshBehaviour>, MeshError> {
    let behaviour = MeshBehaviour::new(key, site)?;
    swarm(key, behaviour, limits::YAMUX_STREAMS, limits::CONNECTION_IDLE)
}

/// A swarm over TCP, Noise and Yamux.
pub(crate) fn swarm<B: NetworkBehaviour>(
    key: &Keypair,
    behaviour: B,
    streams: usize,
    idle: std::time::Duration,
) -> Result<Swarm<B>, MeshError> {
    let mut multiplexer = yamux::Config::default();
    multiplexer.set_max_num_streams(streams);
    let security = noise::Config::new(key)
        .map_err(|error| MeshError::Setup { part: "noise", reason: error.to_string() })?;
    let transport = tcp::tokio::Transport::new(tcp::Config::default().nodelay(true))
        .upgrade(Version::V1Lazy)
        .authenticate(security)
        .multiplex(multiplexer)
        // Each upgrade wraps TCP's error in an `Either`, whose `source` skips it. `is_refused` needs it in the chain, which
        // is why `SwarmBuilder` is not used.
        .map_err(|error| error.either(|inner| inner.either(identity, io::Error::other), io::Error::other))
        .map(|(peer, muxer), _| (peer, StreamMuxerBox::new(muxer)));
    let transport = TransportTimeout::new(transport, limits::HANDSHAKE).boxed();
    let config = Config::with_tokio_executor()
        .with_idle_connection_timeout(idle)
        .with_max_negotiating_inbound_streams(streams);
    Ok(Swarm::new(transport, behaviour, key.public().to_peer_id(), config))
}

/// Whether one of the addresses that a [`swarm`] dialled refused the TCP connection.
pub(crate) fn is_refused(error: &DialError) -> bool {
    let DialError::Transport(attempts) = error else { return false };
    attempts.iter().any(|(_, error)| {
        let TransportError::Other(error) = error else { return false };
        let cause = error.source().and_then(|cause| cause.downcast_ref::<io::Error>());
        cause.is_some_and(|cause| cause.kind() == io::ErrorKind::ConnectionRefused)
    })
}
