//! qb-link: the link between a site's gateway and a relay, both ends.
//!
//! ```text
//!  agent                                                              relay
//!  Uplink ── dial.rs: TCP, [CONNECT], TLS ── WebSocket (ws.rs) ──────── accept
//!    │                                                                    │
//!    └────────── handshake.rs: preface, Noise XX, signed hellos ──────────┘
//!                noise.rs: frames of at most 16 KiB
//!                mux.rs: yamux
//!                  relay > agent   one stream per API request, HTTP/1.1
//!                  agent > relay   one stream, the first: push.rs
//! ```
//!
//! | file | holds |
//! |---|---|
//! | [`limits`] | all limits, with their reasons |
//! | [`hello`] | what both ends sign: `link-agent.v1`, `link-relay.v1` |
//! | [`handshake`] | preface, Noise XX, hellos, verdict: [`handshake::connect`], [`handshake::accept`] |
//! | [`signed`] | verifying statements by keys that are known already |
//! | [`noise`] | keys, and the encrypted stream |
//! | [`mux`] | streams inside one connection |
//! | `gather` | sends the small writes of those streams together |
//! | [`tunnel`] | an administrator's tunnel to an agent: Noise between `qb` and the node |
//! | [`push`] | messages of the push stream, both directions |
//! | [`fleet`] | the request that delivers a fleet log and collects reports |
//! | [`fleet_archive`] | the files of a fleet's archive that travel with that request |
//! | [`ws`] | a WebSocket as a stream of bytes |
//! | [`dial`] | connecting to a relay: address, proxy, TLS |
//! | [`tcp`] | connecting to a host that has several addresses |
//! | [`certificate`] | a server's certificate, from files that are renewed |
//! | [`uplink`] | the agent's end: connects, serves requests, sends news, connects again |
//! | [`backoff`] | the pause before the next connection attempt |
//!
//! # Invariants
//! - This crate does not depend on mesh, consensus or drivers, and makes no decision about a site.
//! - The relay is authenticated by its ed25519 key. TLS around the link only hides metadata, and a proxy may decrypt it.
//! - A hello is rejected if its Noise key, host, versions or partner differ from those of the handshake.
//! - Every length is checked before it is read. Every wait has a deadline, and every queue a limit.
//! - No task outlives its handle.

pub mod backoff;
pub mod certificate;
pub mod dial;
pub mod fleet;
pub mod fleet_archive;
mod gather;
pub mod handshake;
pub mod hello;
pub mod limits;
pub mod mux;
pub mod noise;
pub mod push;
pub mod signed;
pub mod tcp;
pub mod tunnel;
pub mod uplink;
pub mod ws;

pub use dial::{DialConfig, OuterTls, Proxy};
pub use handshake::{AgentEnd, AgentPeer, LinkError, RelayEnd, RelayPeer, Verdict};
pub use mux::{Mux, MuxEnd, Stream};
pub use push::{Admission, Hints, NextRecord, Push, RelayMessage, RosterEntry};
pub use uplink::{LinkState, Source, Uplink, UplinkConfig, UplinkHandle};
