//! Links to relays: which members hold them, and what is sent over them.
//!
//! ```text
//!  trust state: relays ──> mod.rs ── holders.rs: does this node hold one? ──> link.rs ──> qb-link
//!  reports: who holds one ───┘                                                   │
//!                     the site's API (AgentSite) <── requests of the relay ───────┤
//!                     receipts.rs ── signed outcomes of intents ─────────────────>│
//!                     source.rs ──── trust log, roster, addresses, knocks ───────>│
//!                     source.rs <─── "this node was admitted", verified here ─────┘
//! ```
//!
//! A node that waits for its admission dials every relay that it knows and knocks there. Once admitted, two
//! members hold a link to each relay: a gateway and a standby.
//!
//! | file | what it does |
//! |---|---|
//! | `holders` | decides whether this node holds a link |
//! | `link` | runs one link |
//! | `source` | provides what a link sends, verifies admissions and revocations that arrive |
//! | `receipts` | signs the outcomes of intents that came over a link |
//! | `table` | the state of all links, also those of other members |
//! | `route` | proxy and TLS settings for connections to relays |

mod holders;
mod link;
pub mod receipts;
pub(crate) mod route;
mod source;
pub mod table;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use qb_model::{NodeId, PublicKey};
use tokio::time::Instant;

use crate::api::services::Services;
use receipts::Receipts;
pub use route::{RelayRoute, RouteError};
use table::{MAX_RELAYS, Uplinks};

use crate::context::node::Node;
use crate::membership::roster::SMALL_SITE;
use holders::View;
use link::Link;

/// How often this node checks whether it must hold a link.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long an admitted node may be without the site's state before it asks relays again for the addresses of
/// members.
const JOIN_DELAY: Duration = Duration::from_secs(5);
/// How long a member may be cut off from the leader before it asks relays for the addresses of members, and asks again.
const SEARCH_EVERY: Duration = Duration::from_secs(20);
/// Added to that for each member, so that a large site does not flood its relay.
const SEARCH_PER_MEMBER: Duration = Duration::from_millis(100);

/// Manages this node's links to relays.
pub struct Uplink {
    /// The node.
    pub node: Arc<Node>,
    /// The state of the links.
    pub table: Arc<Uplinks>,
    /// Proxy and TLS settings for connections to relays.
    pub way: RelayRoute,
    /// Answers the requests that arrive over a link.
    pub services: Arc<Services>,
}

/// This node's part towards relays.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Role {
    /// It waits for its admission, or was admitted and reaches no member.
    Waits,
    /// It is a member.
    Member,
    /// It uses no relay.
    Inactive,
}

/// Manages the links for as long as the agent runs.
pub async fn run(uplink: Arc<Uplink>) {
    let node = uplink.node.clone();
    let mut state = node.state.clone();
    let mut admitted = node.admission.admitted.subscribe();
    let mut manager =
        LinkManager { uplink, relays: BTreeMap::new(), settled: Instant::now(), searched: Instant::now() };
    loop {
        manager.update();
        tokio::select! {
            changed = state.changed() => if changed.is_err() { return },
            changed = admitted.changed() => if changed.is_err() { return },
            () = node.next_round(CHECK_INTERVAL) => {}
            () = node.cancel.cancelled() => return,
        }
    }
}

/// One relay, and this node's link to it, if it holds one.
struct RelayLink {
    url: String,
    receipts: Arc<Receipts>,
    link: Option<(Role, Link)>,
    /// Since when fewer than two others have held a link.
    vacant: Option<Instant>,
    /// Since when there have been too many links.
    crowded: Option<Instant>,
}

/// Opens and closes this node's links.
struct LinkManager {
    uplink: Arc<Uplink>,
    relays: BTreeMap<PublicKey, RelayLink>,
    /// When this node last was a member or waited for its admission.
    settled: Instant,
    /// When it last asked relays for addresses, or had no need to.
    searched: Instant,
}

impl LinkManager {
    fn role(&mut self) -> Role {
        let node = &self.uplink.node;
        let state = node.site();
        if *node.revoked.borrow() {
            return Role::Inactive;
        }
        if state.founded() && state.node(&node.id()).is_some() {
            self.settled = Instant::now();
            return Role::Member;
        }
        if !*node.admission.admitted.borrow() {
            self.settled = Instant::now();
            return Role::Waits;
        }
        // Right after its admission or a start, the node still reads the log. If that takes too long, it asks
        // relays again.
        if self.settled.elapsed() < JOIN_DELAY { Role::Inactive } else { Role::Waits }
    }

    /// The relays that this node uses: those that the owners trust and, before its admission, those of the
    /// enrolment file.
    fn relays_to_use(&self, role: Role) -> BTreeMap<PublicKey, String> {
        let state = self.uplink.node.site();
        let mut all: BTreeMap<PublicKey, String> =
            state.trust().relays().iter().map(|(key, relay)| (*key, relay.url.clone())).collect();
        if role == Role::Waits {
            for relay in &self.uplink.node.enrolment.relays {
                all.entry(relay.key).or_insert_with(|| relay.url.clone());
            }
        }
        all.into_iter().take(if role == Role::Inactive { 0 } else { MAX_RELAYS }).collect()
    }

    /// Asks the relays where the other members are, if this one is cut off: all addresses may have changed.
    fn search(&mut self, role: Role, relays: &BTreeMap<PublicKey, String>) {
        let node = &self.uplink.node;
        let members = u32::try_from(node.site().nodes().len()).unwrap_or(u32::MAX);
        if role != Role::Member || members < 2 || (node.is_led() && !node.connected().is_empty()) {
            self.searched = Instant::now();
        } else if self.searched.elapsed() >= SEARCH_EVERY + SEARCH_PER_MEMBER * members {
            self.searched = Instant::now();
            node.search.record_relays_asked();
            for (key, url) in relays {
                if let Err(why) = link::search(&self.uplink, (*key, url)) {
                    tracing::warn!(relay = %url, "cannot ask the relay for the addresses of members: {why}");
                }
            }
        }
    }

    fn update(&mut self) {
        let role = self.role();
        let relays = self.relays_to_use(role);
        self.relays.retain(|key, relay| relays.get(key) == Some(&relay.url));
        self.uplink.table.set_relays(&relays);
        self.search(role, &relays);
        for (key, url) in relays {
            let relay = self.relays.entry(key).or_insert_with(|| RelayLink {
                url,
                receipts: Arc::default(),
                link: None,
                vacant: None,
                crowded: None,
            });
            let holds = match role {
                Role::Waits => true,
                // Until this node knows who holds links, it would always choose itself.
                Role::Member => self.uplink.table.knows_holders() && relay.is_chosen(&self.uplink, &key),
                Role::Inactive => false,
            };
            relay.link.take_if(|(held_as, _)| !holds || *held_as != role);
            if holds && relay.link.is_none() {
                match Link::start(&self.uplink, (key, &relay.url), role == Role::Waits, &relay.receipts) {
                    Ok(link) => relay.link = Some((role, link)),
                    Err(why) => {
                        tracing::warn!(relay = %relay.url, "cannot create a link to the relay: {why}");
                    }
                }
            }
        }
    }
}

impl RelayLink {
    /// Whether this node must hold a link as a member.
    fn is_chosen(&mut self, uplink: &Uplink, relay: &PublicKey) -> bool {
        let (node, me) = (&uplink.node, uplink.node.id());
        let holders = uplink.table.others(relay, &me);
        let up = self.link.as_ref().is_some_and(|(_, link)| link.is_up());
        let now = Instant::now();
        let since = |start: &mut Option<Instant>, so: bool| {
            *start = so.then(|| start.unwrap_or(now));
            start.map_or(Duration::ZERO, |since| now - since)
        };
        let vacant = since(&mut self.vacant, holders.len() < holders::LINKS);
        let crowded = since(&mut self.crowded, up && holders.len() >= holders::LINKS);
        // They matter only while a place is free, and a large site has many.
        let alive = if holders.len() < holders::LINKS { alive(node) } else { BTreeSet::new() };
        holders::holds(&View { me, up, alive: &alive, holders: &holders, vacant, crowded })
    }
}

/// The members that could hold a link. In a small site these are the connected ones. In a larger one nobody
/// is connected to all, so every member counts.
fn alive(node: &Node) -> BTreeSet<NodeId> {
    let mut members = node.members();
    if members.len() <= SMALL_SITE {
        let connected = node.connected();
        members.retain(|member| connected.contains(member));
    }
    members.insert(node.id());
    members
}
