//! The links of one site: gateway, standby, and nodes that are not proven or authorized yet. Other instances may hold
//! some of them.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use qb_link::hello::NoiseKey;
use qb_link::{AgentPeer, Mux};
use qb_model::{NodeId, SiteId, Version};
use qb_portal::tunnel::Duplex;
use serde::{Deserialize, Serialize};
use tokio_util::sync::CancellationToken;

use crate::clock::now;
use crate::limits::{LINKS_SITE, UNPROVEN_SITE, WAITING_SITE};
use crate::site::trust::Roster;
use crate::this_instance::{Instance, open_stream};

/// How the streams of a link are opened.
enum Route {
    Here(Mux),
    /// Through the instance at this address.
    Elsewhere(Arc<Instance>, SocketAddr, SiteId),
}

/// An open link.
pub(crate) struct Link {
    /// Tells it from the site's other links, at all instances.
    pub(crate) serial: u64,
    pub(crate) node: NodeId,
    /// The Noise key of the agent's process, and how often the agent was started.
    pub(crate) process: (NoiseKey, u64),
    route: Route,
    /// Ends the link, if this instance holds it.
    pub(crate) close: CancellationToken,
    /// The version of the agent, once it reported a valid one.
    agent: OnceLock<Version>,
}

/// A link as its holder describes it to other instances.
#[derive(Serialize, Deserialize)]
pub(crate) struct LinkRecord {
    serial: u64,
    node: NodeId,
    process: (NoiseKey, u64),
    agent: Option<String>,
    /// Its place in the order of gateway and standby; none for a node that waits.
    rank: Option<u64>,
}

impl Link {
    pub(crate) fn new(peer: &AgentPeer, mux: Mux, close: CancellationToken) -> Arc<Self> {
        // The hash of the handshake is different for every connection.
        let serial = peer.channel.0.iter().take(8).fold(0, |serial, byte| (serial << 8) | u64::from(*byte));
        let (node, process) = (peer.node, (peer.noise, peer.incarnation));
        Arc::new(Self { serial, node, process, route: Route::Here(mux), close, agent: OnceLock::new() })
    }

    /// Opens a stream to the agent.
    pub(crate) async fn open(&self) -> io::Result<Box<dyn Duplex>> {
        Ok(match &self.route {
            Route::Here(mux) => Box::new(mux.open().await?),
            Route::Elsewhere(own, address, site) => {
                Box::new(Box::pin(open_stream(own, *address, *site, self.serial)).await?)
            }
        })
    }

    /// Whether this instance holds it.
    pub(crate) fn is_here(&self) -> bool {
        matches!(self.route, Route::Here(_))
    }

    fn is_gone(&self) -> bool {
        matches!(&self.route, Route::Here(mux) if mux.is_gone())
    }

    /// Stores the version that the agent reports. Only the first is stored, because a link belongs to one process.
    pub(crate) fn set_agent_version(&self, agent: &str) {
        if let Ok(version) = agent.parse() {
            let _ = self.agent.set(version);
        }
    }

    /// The version of the agent; none if it did not report one.
    pub(crate) fn agent(&self) -> Option<String> {
        self.agent.get().map(ToString::to_string)
    }
}

/// Whether a link becomes gateway or standby.
pub(crate) enum Place {
    /// It does.
    Taken,
    /// The site already has both.
    Full,
    /// The node already has another link, of the same process or of another one.
    Duplicate(Arc<Link>),
}

#[derive(Default)]
struct Table {
    /// With their ranks, sorted: the gateway first. A node has one.
    proven: Vec<(u64, Arc<Link>)>,
    unproven: usize,
    /// Links of nodes that wait to be authorized.
    waiting: BTreeMap<NodeId, Arc<Link>>,
    /// When the last proven link ended, or when views were last read before the start of the relay.
    last_seen: u64,
}

impl Table {
    /// Proven links with their ranks, and those of waiting nodes.
    fn all(&self) -> impl Iterator<Item = (Option<u64>, &Arc<Link>)> {
        let proven = self.proven.iter().map(|(rank, link)| (Some(*rank), link));
        proven.chain(self.waiting.values().map(|link| (None, link)))
    }
}

/// The links of a site.
pub(crate) struct Links {
    table: Mutex<Table>,
}

impl Links {
    pub(crate) fn new(last_seen: u64) -> Self {
        Self { table: Mutex::new(Table { last_seen, ..Table::default() }) }
    }

    /// The gateway first, then the standby.
    pub(crate) fn live(&self) -> Vec<Arc<Link>> {
        self.table
            .lock()
            .proven
            .iter()
            .map(|(_, link)| link)
            .filter(|link| !link.is_gone())
            .cloned()
            .collect()
    }

    pub(crate) fn gateway(&self) -> Option<Arc<Link>> {
        self.live().into_iter().next()
    }

    /// The gateway, if this instance holds its link. That instance delivers intents and reads views.
    pub(crate) fn own_gateway(&self) -> Option<Arc<Link>> {
        self.gateway().filter(|link| link.is_here())
    }

    /// A link that this instance holds, by its number.
    pub(crate) fn own(&self, serial: u64) -> Option<Arc<Link>> {
        self.table
            .lock()
            .all()
            .map(|(_, link)| link)
            .find(|link| link.serial == serial && link.is_here())
            .cloned()
    }

    /// The links that this instance holds.
    pub(crate) fn records(&self) -> Vec<LinkRecord> {
        let record = |(rank, link): (Option<u64>, &Arc<Link>)| LinkRecord {
            serial: link.serial,
            node: link.node,
            process: link.process,
            agent: link.agent(),
            rank,
        };
        self.table.lock().all().filter(|(_, link)| link.is_here()).map(record).collect()
    }

    /// Replaces the links that other instances hold. Of two proven links of one node the later counts, and the other ends.
    pub(crate) fn set_elsewhere(
        &self,
        own: &Arc<Instance>,
        site: SiteId,
        records: Vec<(SocketAddr, LinkRecord)>,
    ) {
        let mut table = self.table.lock();
        let had_any = !table.proven.is_empty();
        table.proven.retain(|(_, link)| link.is_here());
        table.waiting.retain(|_, link| link.is_here());
        for (address, LinkRecord { serial, node, process, agent, rank }) in records {
            let route = Route::Elsewhere(Arc::clone(own), address, site);
            let link = Arc::new(Link {
                serial,
                node,
                process,
                route,
                close: CancellationToken::new(),
                agent: OnceLock::new(),
            });
            link.set_agent_version(&agent.unwrap_or_default());
            match rank {
                Some(rank) => table.proven.push((rank, link)),
                None => drop(table.waiting.entry(node).or_insert(link)),
            }
        }
        table.proven.sort_by_key(|(rank, link)| (*rank, link.serial));
        let last: BTreeMap<NodeId, u64> =
            table.proven.iter().map(|(_, link)| (link.node, link.serial)).collect();
        let replaced = table.proven.extract_if(.., |(_, link)| last.get(&link.node) != Some(&link.serial));
        replaced.for_each(|(_, link)| link.close.cancel());
        if had_any && table.proven.is_empty() {
            table.last_seen = now();
        }
    }

    /// Since when there is no link; none while there is one.
    pub(crate) fn down_since(&self) -> Option<u64> {
        let table = self.table.lock();
        table.proven.is_empty().then_some(table.last_seen)
    }

    /// Adds the link of a node of the roster as gateway or standby.
    pub(crate) fn add_proven(&self, link: &Arc<Link>) -> Place {
        let mut table = self.table.lock();
        if let Some((_, other)) = table.proven.iter().find(|(_, other)| other.node == link.node) {
            return Place::Duplicate(Arc::clone(other));
        }
        if table.proven.len() >= LINKS_SITE {
            return Place::Full;
        }
        // After all that are known, whatever the clocks of their holders say.
        let rank = table.proven.last().map_or(0, |(rank, _)| rank + 1).max(now());
        table.proven.push((rank, Arc::clone(link)));
        Place::Taken
    }

    /// Adds the link of a waiting node and ends its earlier one. False if too many nodes wait.
    pub(crate) fn add_waiting(&self, link: &Arc<Link>) -> bool {
        let mut table = self.table.lock();
        let room = table.waiting.len() < WAITING_SITE || table.waiting.contains_key(&link.node);
        if room
            && let Some(before) = table.waiting.insert(link.node, Arc::clone(link))
            && before.serial != link.serial
        {
            before.close.cancel();
        }
        room
    }

    /// The link of a waiting node.
    pub(crate) fn waiting(&self, node: &NodeId) -> Option<Arc<Link>> {
        self.table.lock().waiting.get(node).filter(|link| !link.is_gone()).cloned()
    }

    /// Removes a link.
    pub(crate) fn remove(&self, link: &Link) {
        let mut table = self.table.lock();
        let before = table.proven.len();
        table.proven.retain(|(_, other)| other.serial != link.serial);
        table.waiting.retain(|_, other| other.serial != link.serial);
        if before > 0 && table.proven.is_empty() {
            table.last_seen = now();
        }
    }

    /// Reserves a place for an unproven link. Dropping it frees the place.
    pub(crate) fn unproven(&self) -> Option<Unproven<'_>> {
        let mut table = self.table.lock();
        if table.unproven >= UNPROVEN_SITE {
            return None;
        }
        table.unproven += 1;
        Some(Unproven { links: self })
    }

    pub(crate) fn close_revoked(&self, roster: &Roster) {
        self.table
            .lock()
            .proven
            .iter()
            .filter(|(_, link)| roster.is_revoked(&link.node))
            .for_each(|(_, link)| link.close.cancel());
    }

    pub(crate) fn close_all(&self) {
        self.table.lock().proven.iter().for_each(|(_, link)| link.close.cancel());
    }
}

/// The place of an unproven link.
pub(crate) struct Unproven<'a> {
    links: &'a Links,
}

impl Drop for Unproven<'_> {
    fn drop(&mut self) {
        self.links.table.lock().unproven -= 1;
    }
}
