//! The authenticated mesh of a site's nodes, over libp2p (TCP, Noise, Yamux).
//!
//! It carries opaque request bytes and small gossiped facts between members, and lets machines that are no members
//! knock on a port of its own. It decides nothing about the site: its user sets the roster, the addresses and the peers
//! to stay connected to, and handles what arrives.
//!
//! ```text
//!   Mesh (handle) --- sets, commands ---> SwarmTask --- owns ---> mesh swarm   members only
//!     |   ^                                 |   |                   limits, allow list, ping,
//!     |   '------- watch: who is there -----'   |                   streams, gossip
//!     |                     |                   |
//!     |                events task         Server, one per inbound stream
//!     |                     '------> Handler <--'--- one task per request
//!     |                                 ^
//!     '------- knock orders ------> KnockTask --- owns ---> knock swarm   strangers
//!     |                                                       rate gate, /qb/knock/1, mDNS
//!     '--- LaneClient, one per peer and lane: many requests on one stream
//! ```
//!
//! # Tasks
//! | task | input | output |
//! |---|---|---|
//! | `SwarmTask` | commands, roster, wanted, swarm events | streams, watch of peers, facts |
//! | `KnockTask` | knock orders, swarm events | knock streams |
//! | events | watch of peers | `Handler::peer` |
//! | facts | bounded queue | `Handler::gossip` |
//! | `LaneClient` | bounded queue of requests, a stream | answers |
//! | `Server` | a stream | `Handler::request`, answers |
//! | probes, on a thread of their own | UDP datagrams | signed answers |
//!
//! # Files
//! Pure: `address_book` addresses of nodes; `backoff` and `dialer` which peers to dial and when;
//! `admission` which peers are accepted; `instance` detects two machines with one key; `links` which connection carries
//! what; `knock/limiter` how often a stranger may knock; `limits` every bound. Wire: `frame` lengths and heads; `gossip`
//! its topic and settings; `identity` conversions between node ids and libp2p's. Shell: `mesh` the handle; `swarm` the
//! loop, with `swarm/open` and `swarm/inbound`; `behaviour` the protocols of the port; `handshakes` limits those in
//! progress; `streams` opens and accepts streams; `lane` sends requests, `serve` answers them; `events` connected and
//! disconnected peers; `knock` the conversation, `knock/gate` and `knock/swarm` its port; `probe` whether a member's
//! process runs, by UDP; `tasks` all tasks.
//!
//! # Invariants
//! - A byte of an unadmitted peer on the mesh's TCP port is parsed by the Noise handshake and by nothing
//!   after it. Admission is checked per connection, per stream and per gossiped fact.
//! - Each node has one running agent. A second one with the same key is refused and reported.
//! - Removal from the roster closes every connection of the node, and with it what it asked for.
//! - The swarm's loop awaits nothing but its inputs. No handler runs on it.
//! - No task outlives the [`MeshTask`].
//! - A request is sent at most once. [`RequestError::Closed`] and [`RequestError::Deadline`] leave
//!   open whether the peer acted.
//! - Each lane has bounds of its own, so that bulk takes no place of control's. A new stream of a lane is
//!   never refused: it ends the peer's oldest one of that lane.
//! - Raft and control stay on the bulk connection only while no other can be dialled.
//! - An address is a hint: a failed dial removes none, and only the handshake proves who answers.
//! - What a length announces is checked against a limit, and memory grows with what arrives.
//!
//! Deliberately absent: identify, Kademlia, relays and QUIC; retries of requests; knowledge
//! of Raft, of intents and of what a request's kind means.

mod address_book;
mod admission;
mod backoff;
mod behaviour;
mod config;
mod dialer;
mod error;
mod events;
mod frame;
mod gossip;
mod handler;
mod handshakes;
#[cfg(test)]
mod hostile;
mod identity;
mod instance;
mod knock;
mod lane;
pub mod limits;
mod links;
mod mesh;
mod port;
mod probe;
mod serve;
mod streams;
mod swarm;
mod tasks;

pub use config::{MeshConfig, SecretKey};
pub use error::{ConnectFailure, KnockError, MeshError, RequestError};
#[cfg(any(test, fuzzing))]
pub use frame::reads;
pub use handler::{Handler, Lane, PeerEvent, PeerInfo, Question};
pub use instance::{DuplicateAgent, Instance, Speaker};
pub use knock::KnockStream;
pub use mesh::Mesh;
pub use tasks::MeshTask;
