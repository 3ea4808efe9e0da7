//! Access to a cluster's API server: a certificate for one hour, a tunnel, a kubeconfig.
//!
//! ```text
//!  kubectl ── exec plugin: qb cluster credential ── cache ── tunnel.rs: grant, Noise ── certificate
//!  kubectl ── 127.0.0.1:PORT ── proxy.rs ── tunnel.rs: grant, Noise, yamux ── agent ── API server
//! ```
//! Private keys never leave this computer: it sends a certificate request. The answer is trusted since it comes
//! from a node that the signed log names, over an encrypted connection. People who may not read that log verify the
//! intent that authorized the node instead (`target.rs`, `admissions.rs`).

mod admissions;
pub mod credential;
pub(crate) mod https;
pub mod kubeconfig;
pub mod kubectl;
pub mod proxy;
pub mod question;
pub mod shell;
pub mod target;
pub mod tunnel;
