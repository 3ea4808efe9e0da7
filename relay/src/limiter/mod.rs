//! Limits for each address, key and org, so that one of them cannot use up what all share.

mod rate;
mod slots;
mod turns;

use std::net::IpAddr;
use std::time::Duration;

use axum::http::StatusCode;
use qb_model::{Digest, Name, SiteId};
use qb_portal::serve::counted_address;
use qb_portal::view::Problem;

pub(crate) use rate::{Rate, RateLimiter};
pub(crate) use slots::{Full, Slot, Slots};
use turns::Turns;

/// Everything that is counted against a limit.
#[derive(Default)]
pub(crate) struct Limiters {
    pub(crate) address_requests: RateLimiter<IpAddr>,
    pub(crate) org_requests: RateLimiter<Name>,
    pub(crate) signups: RateLimiter<IpAddr>,
    pub(crate) downloads: RateLimiter<IpAddr>,
    /// Links whose handshake is not finished, by [`limited_address`].
    pub(crate) handshakes: Slots<Option<IpAddr>>,
    /// Those of them that run.
    pub(crate) turns: Turns,
    /// Registrations that are being received, by [`limited_address`].
    pub(crate) registrations: Slots<Option<IpAddr>>,
    /// Large fleet entries that are being received, by org.
    pub(crate) fleet_uploads: Slots<Name>,
    /// By the key or person that holds the session.
    pub(crate) key_tunnels: Slots<Digest>,
    pub(crate) org_tunnels: Slots<Name>,
    pub(crate) org_event_streams: Slots<Name>,
    /// Tunnels through which nodes download releases.
    pub(crate) org_downloads: Slots<Name>,
    /// Logins that wait for a provider's new key.
    pub(crate) sso_logins: Slots<()>,
    /// Orders that do.
    pub(crate) sso_orders: Slots<SiteId>,
    /// Requests to fetch a provider's keys for which nobody waits.
    pub(crate) sso_refreshes: RateLimiter<SiteId>,
}

/// The address under which a client is limited. None for the relay's own machine: a proxy there that is not in
/// `trusted_proxies` stands for all clients, which must not share the limits of one.
pub(crate) fn limited_address(client: Option<IpAddr>) -> Option<IpAddr> {
    client.filter(|address| !address.to_canonical().is_loopback()).map(counted_address)
}

/// The error 429 for a rate that was exceeded. `wait` is the time until the next request is allowed.
pub(crate) fn too_many(detail: String, wait: Duration) -> Problem {
    let remedy = format!("try again in {} s", wait.as_secs() + 1);
    Problem::new("busy", StatusCode::TOO_MANY_REQUESTS, "Too many requests", detail, remedy)
}

/// The error for an org that has as many of `what` as its quota allows.
pub(crate) fn over_quota(org: &Name, what: &str, quota: usize) -> Problem {
    let mut problem = Problem::busy(what, quota);
    problem.detail = format!("The org {org} has used up its quota of {quota} {what} at this relay.");
    problem.remedy = Some(format!("use fewer {what}, or ask the relay's operator for a higher quota"));
    problem
}
