//! What the relay's operator sees and does. None of it is served at the relay's public address.
//!
//! | file | holds |
//! |---|---|
//! | `socket` | the unix socket in the state directory, which `qb-relay` commands talk to |
//! | `views` | load and trouble of orgs and sites, and nothing of what is in a site |
//! | `changes` | orgs, invitations, removal of sites, end of sessions, reload |
//! | `metrics` | the metrics for Prometheus |

mod changes;
mod metrics;
mod socket;
mod views;

use std::sync::Arc;

use axum::Router;
use axum::routing::{delete, get, post, put};

use crate::config::Flags;
use crate::readiness;
use crate::relay::Relay;

pub use socket::{OperatorSocket, connect};

/// The routes of `metrics_listen`. They change nothing, name no customer, and answer whichever `Host` a probe sends.
pub fn monitoring(relay: &Arc<Relay>) -> Router {
    readiness::routes()
        .route("/healthz", get(async || "ok\n"))
        .route("/metrics", get(metrics::scrape))
        .with_state(Arc::clone(relay))
}

/// The routes of the operator's socket. Whoever may open it may do everything. `flags` are those that the relay was started
/// with.
pub fn routes(relay: &Arc<Relay>, flags: Flags) -> Router {
    Router::new()
        .route("/status", get(views::status))
        .route("/reload", post(changes::reload))
        .route("/orgs", get(views::orgs))
        .route("/orgs/{org}", delete(changes::remove_org))
        .route("/orgs/{org}/keys/{key}", put(changes::add_key).delete(changes::remove_key))
        .route("/invitations", get(views::invitations))
        .route("/invitations/{org}", post(changes::invite).delete(changes::uninvite))
        .route("/sites", get(views::sites))
        .route("/sites/{site}", delete(changes::remove_site))
        .route("/fleets", get(views::fleets))
        .route("/fleets/{fleet}", delete(changes::remove_fleet))
        .route("/sessions", get(views::sessions))
        .route("/sessions/{id}", delete(changes::end_sessions))
        .layer(axum::Extension(flags))
        .with_state(Arc::clone(relay))
}
