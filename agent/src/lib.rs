//! The agent of a node: a daemon that combines mesh, consensus, executor and API.
//!
//! ```text
//!   qb, portal ──> api ──────────────┐        other members <── mesh ──> api/peers
//!   relays <─────> uplink ──> api ───┤
//!                                    v
//!              site/proposals ──> leader: site/screening ──> consensus ──> site/state_machine ──> state
//!                                    ^                                                              │
//!                                    ├── site/leader, site/seats (only on the leader) <─────────────┤
//!                                    └── site/node_commands <── cluster/reconcile (own orders) <────┘
//!                                                                    │
//!   board of the voters <── monitor/reports                          └──> qb-exec, which changes the machine
//! ```
//!
//! | module | content |
//! |---|---|
//! | `daemon` | builds all parts, starts them, ends them: begin reading here |
//! | `process` | what happens before the agent runs; systemd's status and watchdog; crash loops |
//! | `context` | what almost every part works with: the node, configuration, identity, files, events, the executor |
//! | `membership` | how a machine becomes a member, by knocking or by founding the site; whom members connect to |
//! | `site` | the replicated state: proposing, applying, leading, voting, signed checkpoints, epochs |
//! | `cluster` | this node's Kubernetes cluster: its orders, join secrets, draining, the way to the API servers |
//! | `monitor` | reports, failure detection, alerts, history, preflight |
//! | `software` | storage and exchange of bundles; the upgrade of the agent itself |
//! | `fleet` | runs the orders of the site's fleet |
//! | `uplink` | links to relays |
//! | `api` | the API for people and relays, and the answers to requests of other members |
//! | `messages` | the messages between members |
//! | `host` | facts about the machine, its addresses and its clock |
//!
//! Invariants:
//! - No business rule is here; `qb-model` decides.
//! - Only entries of the log change the desired state.
//! - Every task ends with the daemon.
//! - Text from other machines is cleaned before it is shown, and everything that they send has a size limit.

pub mod api;
pub mod cluster;
pub mod context;
pub mod daemon;
pub mod fleet;
pub mod host;
pub mod membership;
pub mod messages;
pub mod monitor;
pub mod process;
#[cfg(test)]
#[path = "released_tests.rs"]
mod released;
pub mod site;
pub mod software;
pub mod uplink;
