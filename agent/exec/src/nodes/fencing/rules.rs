//! When a node may run its protected pods, and when others may take them over. Pure.
//!
//! Times are whole seconds of one machine's uptime, and never leave that machine. Nodes of different releases rely on the
//! same three constants, so a change needs a new annotation for the record.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};

/// How long a lease lasts, from the moment at which its renewal was sent.
pub(super) const LEASE_S: u64 = 15;
/// The timeout of the watchdog.
pub(super) const WATCHDOG_S: u64 = 10;
/// The silence before a takeover. The watchdog counts twice, since the service may stall between its check of the lease and
/// the feeding. The rest covers [`QUERY_S`], rounding, and clocks that run at different rates.
pub(super) const SILENCE_S: u64 = LEASE_S + 2 * WATCHDOG_S + 5;
/// All answers to a query must come within this time, so that the witnesses speak of the same period.
const QUERY_S: u64 = 2;

/// Control plane nodes, by address.
pub(super) type Witnesses = BTreeSet<Ipv4Addr>;

/// What a node has to do, for all of its records that the API may hold. A write without an answer may still succeed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Promise {
    /// The key of its datagrams.
    pub(super) key: String,
    /// The witnesses of each record.
    pub(super) witnesses: BTreeSet<Witnesses>,
    /// The pods that it stops, as `NAMESPACE_NAME_UID`.
    pub(super) pods: BTreeSet<String>,
    /// Whether no volume may stay mounted either.
    pub(super) volumes: bool,
}

impl Promise {
    /// A promise that covers this one and the `next`.
    pub(super) fn and(&self, next: &Self) -> Self {
        Self {
            key: next.key.clone(),
            witnesses: &self.witnesses | &next.witnesses,
            pods: &self.pods | &next.pods,
            volumes: self.volumes || next.volumes,
        }
    }

    /// Whether so many witnesses have `answered` that the others are no majority.
    pub(super) fn has_quorum(&self, answered: &Witnesses) -> bool {
        let is_half = |all: &Witnesses| all.intersection(answered).count() * 2 >= all.len();
        !answered.is_empty() && self.witnesses.iter().all(is_half)
    }
}

/// A node's permission to run its protected pods.
#[derive(Debug, Clone, Default)]
pub(super) struct Lease {
    pub(super) promise: Promise,
    /// When it expires; 0 if it was never held since the boot.
    pub(super) until: u64,
}

impl Lease {
    pub(super) fn is_valid(&self, now: u64) -> bool {
        now < self.until
    }

    /// Takes the witnesses' answers to a renewal. They cannot revive an expired lease: only the API knows of a takeover.
    pub(super) fn witnessed(&mut self, sent: u64, answered: &Witnesses, now: u64) {
        if self.is_valid(now) && self.promise.has_quorum(answered) {
            self.until = self.until.max(sent + LEASE_S);
        }
    }

    /// The API has accepted a record. Earlier writes name older versions of the Node, so they can no longer succeed.
    pub(super) fn written(&mut self, sent: u64, promise: Promise) {
        (self.promise, self.until) = (promise, self.until.max(sent + LEASE_S));
    }

    pub(super) fn expire(&mut self, now: u64) {
        self.until = self.until.min(now);
    }
}

/// When a witness last had a sign of each node. It stores nothing: after its restart, every silence begins again.
#[derive(Debug, Default)]
pub(super) struct Silences(BTreeMap<String, (String, u64)>);

impl Silences {
    /// Takes all nodes' names with the serials of their records, as read before `now`. A new serial is a renewal.
    pub(super) fn observe<'a>(&mut self, serials: impl IntoIterator<Item = (&'a str, &'a str)>, now: u64) {
        let mut before = std::mem::take(&mut self.0);
        for (node, serial) in serials {
            let same = before.remove(node).filter(|(known, _)| known == serial);
            self.0.insert(node.to_owned(), same.unwrap_or_else(|| (serial.to_owned(), now)));
        }
    }

    /// Notes a renewal. Returns whether it may be answered.
    pub(super) fn renew(&mut self, node: &str, now: u64) -> bool {
        self.0.get_mut(node).map(|(_, last)| *last = now).is_some()
    }

    pub(super) fn is_silent(&self, node: &str, now: u64) -> bool {
        self.0.get(node).is_some_and(|(_, last)| now >= last + SILENCE_S)
    }
}

/// Whether the answers to a query prove that a lease has expired. The asking node must have found the node silent itself
/// when it `sent` the query, and may act only if the record has not changed since.
pub(super) fn has_expired(all: &Witnesses, silent: &Witnesses, sent: u64, now: u64) -> bool {
    now <= sent + QUERY_S && all.intersection(silent).count() * 2 > all.len()
}
