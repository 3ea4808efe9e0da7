//! qb-relay: a server on the internet that shows sites and forwards signed intents. It cannot give orders.
//!
//! ```text
//!  browser, qb ──> qb-portal ──> door ──┬── site/views ── last known views <── link/refresh ──┐
//!                                       ├── outbox ── queued > delivered > receipt ───────────┤
//!                                       └── link/request ─────────────────────────────────────┤
//!  owner ──> door/register ── site/trust (verifies)                                           v
//!  agent ──> link/accept ── link/session ── gateway, standby (site/links) <───────────────────┘
//! ```
//!
//! | path | contents |
//! |---|---|
//! | `server` | [`Relay::open`], all routes, [`serve`] |
//! | `listener` | makes the connections of a proxy wait instead of closing them |
//! | `relay` | [`Relay`]: what all parts share |
//! | `config` `limits` `key` `tls` `clock` | options, limits, the relay's key, certificates, time |
//! | `store` | the database: SQLite or PostgreSQL |
//! | `this_instance` `instances` `peer_address` | several instances over PostgreSQL |
//! | `acme` `notify` | gets the certificate; sends the alerts that only a relay can raise |
//! | `site` | one site: verified trust log and roster, links, views, events, alerts |
//! | `link` | the connections of gateways: handshake, messages, requests, receipts |
//! | `signed_copies` | audit records and manifests, kept for the time when a site is offline |
//! | `state_copy` | the signed state, which takes the place of the audit records that a site has dropped |
//! | `outbox` | delivers intents until the site signs a receipt |
//! | `fleet` | fleet logs: delivery to sites, results, reports, alerts, metrics |
//! | `door` | the API for a session; registration, tunnels, downloads |
//! | `packages` | the agent packages, with the site's enrolment file in them |
//! | `claims` | an owner's request to register their sites when these connect |
//! | `scope` | a site and the org that it belongs to |
//! | `sites` `reload` | starts and removes sites; applies a changed configuration |
//! | `sso` `sso_clients` | which sites accept a login by single sign-on; which sites trust each client of a provider |
//! | `limiter` `sessions` | rates and places of addresses, keys and orgs; the list of sessions |
//! | `counters` `request_id` `readiness` | what metrics count; the id of a request; `/readyz` |
//! | `operator` | the operator's socket with its views and changes; metrics |
//! | `maintenance` | check, backup and import |
//! | `cli` | the program: the running relay, and the operator's commands |
//!
//! # Invariants
//! - This crate does not depend on mesh, consensus or drivers, has no administrator's key, and makes no decision about a
//!   site.
//! - Signed intents are passed on byte by byte. Nothing else changes a site.
//! - An intent is done when a node of the verified roster signed its receipt. Everything else is shown as "the relay says".
//! - Each request is limited to the sites of its session. Sites of others are answered like sites that do not exist.
//! - A site's trust log only grows. A log that does not extend the verified one is rejected and raises an alert.
//! - The operator is shown names of orgs and sites, keys, addresses and numbers, and nothing of what is in a site. Metrics
//!   name nobody.
//! - Every table, queue, body and wait has a limit in `limits`.

mod acme;
mod claims;
pub mod clock;
pub mod config;
mod counters;
mod door;
mod fleet;
mod instances;
pub mod key;
mod limiter;
pub mod limits;
mod link;
mod listener;
pub mod maintenance;
mod notify;
pub mod operator;
mod outbox;
mod packages;
mod peer_address;
mod readiness;
mod relay;
mod reload;
mod request_id;
mod scope;
mod server;
mod sessions;
mod signed_copies;
mod site;
mod sites;
mod sso;
mod sso_clients;
mod state_copy;
mod store;
mod this_instance;
mod tls;

pub use config::{Config, OrgConfig, Settings, Timing};
pub use qb_portal::view::Registration;
pub use relay::Relay;
pub use server::serve;
pub use store::StoreError;

#[cfg(test)]
#[path = "released_tests.rs"]
mod released;
#[cfg(test)]
mod tests;
