//! What the relay counts while it runs. Labels come from fixed sets, never from a request or a site, so their number is
//! bounded and they reveal nothing about a customer.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::http::Method;
use parking_lot::{Mutex, MutexGuard};

/// Upper bounds of the buckets of response times, in seconds. The last ones are for requests that wait for an outcome.
pub(crate) const BUCKETS: [f64; 9] = [0.005, 0.025, 0.1, 0.25, 1.0, 5.0, 15.0, 60.0, f64::INFINITY];

/// A limit that refused something.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Limit {
    AddressRequests,
    AddressHandshakes,
    AddressSignups,
    AddressDownloads,
    Handshakes,
    OrgRequests,
    OrgSites,
    OrgTunnels,
    OrgEventStreams,
    OrgDownloads,
    WaitingIntents,
}

impl Limit {
    /// All limits with their labels.
    pub(crate) const ALL: [(Self, &str); 11] = [
        (Self::AddressRequests, "address_requests"),
        (Self::AddressHandshakes, "address_handshakes"),
        (Self::AddressSignups, "address_signups"),
        (Self::AddressDownloads, "address_downloads"),
        (Self::Handshakes, "handshakes"),
        (Self::OrgRequests, "org_requests"),
        (Self::OrgSites, "org_sites"),
        (Self::OrgTunnels, "org_tunnels"),
        (Self::OrgEventStreams, "org_event_streams"),
        (Self::OrgDownloads, "org_downloads"),
        (Self::WaitingIntents, "waiting_intents"),
    ];
}

/// The requests of one route.
#[derive(Debug, Clone, Default)]
pub(crate) struct RouteCounts {
    /// By method and status.
    pub(crate) responses: BTreeMap<(&'static str, u16), u64>,
    /// For each of [`BUCKETS`], the responses between the previous bound and this one.
    pub(crate) buckets: [u64; BUCKETS.len()],
    /// The sum of all response times.
    pub(crate) time: Duration,
}

/// All counts since the start.
#[derive(Debug, Clone, Default)]
pub(crate) struct Counts {
    /// By the route's pattern, such as `/v1/sites/{site}`.
    pub(crate) routes: BTreeMap<String, RouteCounts>,
    pub(crate) refused: BTreeMap<Limit, u64>,
    /// By the code that the agent is told.
    pub(crate) links_ended: BTreeMap<&'static str, u64>,
    pub(crate) intents: u64,
    pub(crate) deliveries: u64,
    pub(crate) receipts: u64,
    /// Whether the last reload of the configuration failed.
    pub(crate) reload_failed: bool,
    /// Why the last attempt to get a certificate failed.
    pub(crate) acme_failure: Option<String>,
    /// Messages about the relay's own alerts that a server accepted, and attempts that failed.
    pub(crate) messages: u64,
    pub(crate) failed_messages: u64,
}

/// [`Counts`] that all tasks share.
#[derive(Default)]
pub(crate) struct Counters(Mutex<Counts>);

impl Counters {
    /// The counts, to read or change them. Do not hold them while waiting.
    pub(crate) fn lock(&self) -> MutexGuard<'_, Counts> {
        self.0.lock()
    }

    /// Counts a refusal.
    pub(crate) fn refused(&self, limit: Limit) {
        *self.lock().refused.entry(limit).or_default() += 1;
    }

    /// Counts a response whose head was ready after `took`.
    pub(crate) fn response(&self, route: &str, method: &Method, status: u16, took: Duration) {
        // Clients can invent methods.
        let known = ["GET", "HEAD", "POST", "DELETE", "CONNECT"];
        let method = known.into_iter().find(|known| *known == method.as_str()).unwrap_or("other");
        let mut counts = self.lock();
        let route = counts.routes.entry(route.to_owned()).or_default();
        *route.responses.entry((method, status)).or_default() += 1;
        route.time += took;
        route.buckets[BUCKETS.partition_point(|bound| *bound < took.as_secs_f64())] += 1;
    }
}
