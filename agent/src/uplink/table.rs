//! The state of all links to relays: this node's own, and which other members hold one. Used for reports, for
//! the decision who holds a link, and for the API.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use qb_link::LinkState;
use qb_model::waiting::WaitingOn;
use qb_model::{Millis, NodeId, PublicKey};

use crate::context::events;
use crate::context::node::Node;

/// Most relays of a site: up to four trusted ones, and as many that are being added or removed.
pub const MAX_RELAYS: usize = qb_model::limits::ENROLMENT_RELAYS;
/// Maximum age of a report that counts for links, in milliseconds. Nodes report every second.
const FRESH_MS: u64 = 3_000;

/// How long a relay may be without any link before the API shows it, unless the reason is known, in
/// milliseconds.
const QUIET_MS: u64 = 10_000;

/// How long a voter's list of link holders is valid: three reports.
const FRESH: Duration = Duration::from_secs(3);

/// Nodes that hold links, each with the relays to which it is connected.
pub(super) type Holders = Vec<(NodeId, Vec<PublicKey>)>;

/// The nodes that hold links: this one, and connected ones with a recent report.
pub fn holders(node: &Node, uplinks: &Uplinks) -> Holders {
    let (me, now) = (node.id(), node.site_now());
    let mut all: Holders = Vec::new();
    for entry in node.board().iter() {
        let report = &entry.report;
        if report.node != me && !report.uplinks.is_empty() && now.since(entry.at) <= FRESH_MS {
            all.push((report.node, report.uplinks.clone()));
        }
    }
    let peers = node.mesh().map(qb_mesh::Mesh::watch_peers);
    all.retain(|(holder, _)| peers.as_ref().is_some_and(|peers| peers.borrow().contains_key(holder)));
    let own = uplinks.up();
    if !own.is_empty() {
        all.push((me, own));
    }
    all
}

/// The state of one relay from this node's view.
struct RelayState {
    url: String,
    /// Since when the state is unchanged.
    since: Millis,
    /// The state of this node's link; none if it holds none.
    own: Option<LinkState>,
    /// Whether this node holds the link as a member, not to wait for its admission.
    member: bool,
    /// The number of that link. Later messages from an older link are ignored.
    number: u64,
}

#[derive(Default)]
struct Inner {
    relays: BTreeMap<PublicKey, RelayState>,
    /// The latest list of link holders from each voter, and when it came.
    statements: BTreeMap<NodeId, (Instant, Holders)>,
    /// The link holders according to all voters.
    holders: BTreeMap<NodeId, BTreeSet<PublicKey>>,
    /// Since when no voter has reported.
    quiet: Option<Instant>,
    /// Whether the holders are known: from a voter, or because no voter answers.
    known: bool,
    /// The number of the latest link.
    numbers: u64,
}

/// The state of all links to relays.
#[derive(Default)]
pub struct Uplinks {
    inner: Mutex<Inner>,
}

impl Uplinks {
    /// The relays to which this node holds a link as a member.
    pub fn up(&self) -> Vec<PublicKey> {
        let inner = self.inner.lock();
        let up = |relay: &RelayState| relay.member && matches!(relay.own, Some(LinkState::Up { .. }));
        inner.relays.iter().filter(|(_, relay)| up(relay)).map(|(key, _)| *key).collect()
    }

    /// Records the list of link holders from a voter.
    pub fn record_holders(&self, voter: NodeId, holders: Holders, now: Instant) {
        let mut inner = self.inner.lock();
        inner.statements.insert(voter, (now, holders));
        inner.statements.retain(|_, (at, _)| now.duration_since(*at) <= FRESH);
        let mut all: BTreeMap<NodeId, BTreeSet<PublicKey>> = BTreeMap::new();
        for (node, relays) in inner.statements.values().flat_map(|(_, holders)| holders) {
            all.entry(*node).or_default().extend(relays);
        }
        (inner.holders, inner.known, inner.quiet) = (all, true, None);
    }

    /// Removes outdated lists. If no voter reports any more, only connected nodes still count as holders.
    pub fn expire(&self, connected: &BTreeSet<NodeId>, now: Instant) {
        let mut inner = self.inner.lock();
        inner.statements.retain(|_, (at, _)| now.duration_since(*at) <= FRESH);
        if !inner.statements.is_empty() {
            return;
        }
        let since = *inner.quiet.get_or_insert(now);
        if now.duration_since(since) >= FRESH {
            inner.holders.retain(|node, _| connected.contains(node));
            inner.known = true;
        }
    }

    /// Whether the holders of links are known since the start.
    pub(super) fn knows_holders(&self) -> bool {
        self.inner.lock().known
    }

    /// A number for a new link.
    pub(super) fn next_number(&self) -> u64 {
        let mut inner = self.inner.lock();
        inner.numbers += 1;
        inner.numbers
    }

    /// The other nodes that hold a link to a relay.
    pub(crate) fn others(&self, relay: &PublicKey, me: &NodeId) -> BTreeSet<NodeId> {
        let inner = self.inner.lock();
        let holds = inner.holders.iter().filter(|(node, relays)| *node != me && relays.contains(relay));
        holds.map(|(node, _)| *node).collect()
    }

    /// Replaces the list of relays.
    pub(super) fn set_relays(&self, relays: &BTreeMap<PublicKey, String>) {
        let mut inner = self.inner.lock();
        inner.relays.retain(|key, relay| relays.get(key) == Some(&relay.url));
        for (key, url) in relays {
            let fresh =
                || RelayState { url: url.clone(), since: events::now(), own: None, member: false, number: 0 };
            inner.relays.entry(*key).or_insert_with(fresh);
        }
    }

    /// Records the state of this node's link with that number; none if the link ended.
    pub(super) fn record_link(&self, relay: &PublicKey, number: u64, own: Option<LinkState>, member: bool) {
        let mut inner = self.inner.lock();
        if let Some(relay) = inner.relays.get_mut(relay).filter(|relay| relay.number <= number) {
            let up = |state: &Option<LinkState>| matches!(state, Some(LinkState::Up { .. }));
            if up(&relay.own) != up(&own) {
                relay.since = events::now();
            }
            (relay.own, relay.member, relay.number) = (own, member, number);
        }
    }

    /// The relays to which no node of the site has a link, with reason and remedy.
    pub fn waiting_on(&self) -> Vec<WaitingOn> {
        let inner = self.inner.lock();
        let now = events::now();
        let has_link = |key: &PublicKey| inner.holders.values().any(|relays| relays.contains(key));
        let without = inner.relays.iter().filter(|(key, _)| !has_link(key));
        without
            .filter_map(|(_, relay)| {
                let text = match &relay.own {
                    Some(LinkState::Up { .. }) => return None,
                    Some(LinkState::Down { why, .. }) => {
                        format!("has no link to its relay: {why}; the agents try again")
                    }
                    _ if now.since(relay.since) < QUIET_MS => return None,
                    _ => "has no link to its relay: no node reaches it; the agents try again".to_owned(),
                };
                Some(WaitingOn::itself("relay.link", &relay.url, text, relay.since))
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RELAY: PublicKey = PublicKey([7; 32]);

    fn table() -> Uplinks {
        let table = Uplinks::default();
        table.set_relays(&BTreeMap::from([(RELAY, "https://relay.example".to_owned())]));
        table
    }

    #[test]
    fn a_link_that_is_down_is_told_unless_another_node_holds_one() {
        let table = table();
        assert!(table.waiting_on().is_empty(), "it is only just known");
        let down = LinkState::Down { why: "refused".into(), pause: Duration::from_secs(1) };
        table.record_link(&RELAY, 1, Some(down), true);
        let waiting = table.waiting_on();
        assert!(
            waiting[0].text.contains("refused") && waiting[0].subject == "https://relay.example",
            "{waiting:?}"
        );
        let begun = Instant::now();
        table.record_holders(NodeId([9; 32]), vec![(NodeId([1; 32]), vec![RELAY])], begun);
        // One voter that knows of the link is enough, even if another one does not.
        table.record_holders(NodeId([8; 32]), Vec::new(), begun);
        assert!(table.waiting_on().is_empty());
        table.expire(&BTreeSet::new(), begun + FRESH * 2);
        assert!(table.waiting_on().is_empty(), "only just quiet");
        table.expire(&BTreeSet::new(), begun + FRESH * 3);
        assert_eq!(table.waiting_on().len(), 1);
    }

    #[test]
    fn only_a_members_link_is_reported() {
        let table = table();
        let up = LinkState::Up { relay: RELAY };
        table.record_link(&RELAY, 1, Some(up.clone()), false);
        assert!(table.up().is_empty());
        table.record_link(&RELAY, 2, Some(up), true);
        // The end of the previous link arrives late.
        table.record_link(&RELAY, 1, None, false);
        assert_eq!(table.up(), [RELAY]);
        table.set_relays(&BTreeMap::new());
        assert!(table.up().is_empty());
    }
}
