//! Follows a door whose machine has a new address.
//!
//! Another door, or a relay of the site, says where the machine is now. That is only a hint: the new door is stored once the
//! node that answered at the old one has proved its key there.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use futures::future::join_all;
use qb_model::NodeId;
use qb_model::trust::TrustState;
use qb_portal::view::{NodeState, NodeView};

use crate::client::Client;
use crate::client::api::Api;
use crate::client::connect::{CONNECT_TIMEOUT, Target, connect};
use crate::door::{Door, RelayUrl};
use crate::error::Error;
use crate::local::config;
use crate::local::memory::Memory;
use crate::proof::verified::cached_trust;

use super::{Context, CurrentSite, Key};

/// How long a new door may take to answer if the command has a connection already. Away from the site, it never answers.
const BRIEF_TIMEOUT: Duration = Duration::from_secs(1);

/// A door that is said to have another address.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Move {
    old: SocketAddr,
    new: SocketAddr,
    /// The node that answered at the old address.
    node: NodeId,
}

impl Move {
    /// None if the door's address is still among the `addresses` of its machine. The agent listens on the first.
    fn of(old: SocketAddr, node: NodeId, addresses: &[String]) -> Option<Self> {
        let all: Vec<IpAddr> = addresses.iter().filter_map(|address| address.parse().ok()).collect();
        let first = all.first().filter(|_| !all.contains(&old.ip()))?;
        Some(Self { old, new: SocketAddr::new(*first, old.port()), node })
    }

    /// Whether the old door may be a forwarded port, which works again from another network or with its tunnel.
    fn keeps_old(&self) -> bool {
        match self.old.ip() {
            IpAddr::V4(ip) => ip == Ipv4Addr::LOCALHOST || !(ip.is_private() || ip.is_loopback()),
            IpAddr::V6(_) => true,
        }
    }
}

/// The doors with each new one in the place of its old one, without duplicates.
fn after(doors: &[Door], moves: &[Move]) -> Vec<Door> {
    let mut all = Vec::new();
    for door in doors {
        let moved = moves.iter().find(|one| Door::Https(one.old) == *door);
        let kept = moved.is_none_or(Move::keeps_old).then(|| door.clone());
        for door in moved.map(|one| Door::Https(one.new)).into_iter().chain(kept) {
            if !all.contains(&door) {
                all.push(door);
            }
        }
    }
    all
}

/// The move, if its node proves its key at the new address. No request is sent.
async fn verified(current: &CurrentSite, claimed: Move, limit: Duration) -> Option<Move> {
    let (door, mut memory) = (Door::Https(claimed.new), Memory::default());
    memory.doors.insert(door.to_string(), claimed.node);
    let target = Target { door, site: current.config.id, memory };
    let (node, _) = tokio::time::timeout(limit, connect(&target)).await.ok()?.ok()?.node?;
    (node == claimed.node).then_some(claimed)
}

impl Context {
    /// Whether `doors` are the site's configured ones, which may be followed. One that the command line names is not.
    pub(super) fn follows(&self, current: &CurrentSite, doors: &[Door]) -> bool {
        !self.hides_notices && self.door.is_none() && *doors == *current.config.doors
    }

    /// Follows the configured doors that come before the one of `client`, and so did not answer.
    pub(super) async fn follow_skipped(&self, current: &CurrentSite, client: &Client) {
        let doors = &current.config.doors;
        let at = doors.iter().position(|door| door == client.door()).unwrap_or_default();
        let silent = self.remembered(current, &doors[..at]);
        if !silent.is_empty() {
            self.follow(current, client.with_same_login(), &silent, BRIEF_TIMEOUT).await;
        }
    }

    /// After no configured door has answered: asks the other relays that the site trusts where the machines are. Returns the
    /// new doors, if any has moved.
    pub(super) async fn follow_by_relay(
        &self,
        current: &CurrentSite,
        key: &mut Option<Key>,
    ) -> Option<Vec<Door>> {
        let silent = self.remembered(current, &current.config.doors);
        if silent.is_empty() {
            return None;
        }
        let charter = self.charter(current).ok()?;
        let trust = cached_trust(self, current).unwrap_or_else(|| TrustState::from_charter(&charter));
        for (server, relay) in trust.relays() {
            let Ok(door) = relay.url.parse::<RelayUrl>().map(Door::Relay) else { continue };
            if current.config.doors.contains(&door) {
                continue;
            }
            let target = Target { door, site: current.config.id, memory: Memory::default() };
            let Ok(connection) = connect(&target).await else { continue };
            let client = Client::new(target, connection, self.observer.clone());
            match self.log_in(current, client, *server, key).await {
                Ok(client) => {
                    if let Some(doors) = self.follow(current, client, &silent, CONNECT_TIMEOUT).await {
                        return Some(doors);
                    }
                }
                Err(error) => {
                    self.observer.trace(&format!("cannot ask a relay for addresses: {}", error.text));
                }
            }
        }
        None
    }

    /// Those of the doors at which a node has answered before, with that node.
    fn remembered(&self, current: &CurrentSite, doors: &[Door]) -> Vec<(SocketAddr, NodeId)> {
        if doors.is_empty() {
            return Vec::new();
        }
        // The attempt to connect reports a damaged file.
        let memory = Memory::load(&self.paths.memory(&current.name)).unwrap_or_default();
        let with_node = |door: &Door| match door {
            Door::Https(address) => Some((*address, *memory.doors.get(&door.to_string())?)),
            Door::Unix(_) | Door::Relay(_) => None,
        };
        doors.iter().filter_map(with_node).collect()
    }

    /// Asks `client` where the nodes of the `silent` doors are, and stores what proves true. Returns the new doors, if any has moved.
    async fn follow(
        &self,
        current: &CurrentSite,
        client: Client,
        silent: &[(SocketAddr, NodeId)],
        limit: Duration,
    ) -> Option<Vec<Door>> {
        let api = Api::new(client, current.config.id);
        let nodes: Vec<NodeView> = match tokio::time::timeout(CONNECT_TIMEOUT, api.nodes()).await.ok()? {
            Ok(nodes) => nodes,
            Err(error) => {
                self.observer.trace(&format!("cannot ask for the machines' addresses: {}", error.text));
                return None;
            }
        };
        let mut checks = Vec::new();
        for &(old, node) in silent {
            let view = nodes.iter().find(|view| view.id == node && view.state != NodeState::Revoked);
            let claimed = view.and_then(|view| Move::of(old, node, &view.facts.as_ref()?.addresses));
            checks.extend(claimed.map(|claimed| verified(current, claimed, limit)));
        }
        let moves: Vec<Move> = join_all(checks).await.into_iter().flatten().collect();
        if moves.is_empty() {
            return None;
        }
        let outcome = match self.store(current, &moves) {
            Ok(()) => "It is remembered.".to_owned(),
            Err(error) => error.text,
        };
        for Move { old, new, node } in &moves {
            let node = qb_model::words::fingerprint(&node.0);
            self.observer
                .notice(&format!("Node {node} answers at https://{new} instead of https://{old}. {outcome}"));
        }
        Some(after(&current.config.doors, &moves))
    }

    /// Stores the nodes before their doors, so that no new door is ever trusted on first use.
    fn store(&self, current: &CurrentSite, moves: &[Move]) -> Result<(), Error> {
        let (name, path) = (&current.name, &self.paths.config);
        Memory::update(&self.paths.memory(name), |memory| {
            memory.doors.extend(moves.iter().map(|one| (Door::Https(one.new).to_string(), one.node)));
        })?;
        let edited = config::edit(path, |text| {
            // The file may have changed since this command read it.
            let stored = config::parse(path, text)?;
            let site = stored.site.get(name).filter(|site| site.id == current.config.id);
            site.and_then(|site| config::with_doors(text, name, &after(&site.doors, moves))).ok_or_else(
                || Error::failed(format!("Cannot change the doors in {}: edit it yourself.", path.display())),
            )
        });
        edited.map(drop)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_new_door_takes_the_place_of_the_old_one() {
        let address = |ip: &str| SocketAddr::new(ip.parse().unwrap(), 8443);
        let doors = |text: &str| Vec::from_iter(text.split(' ').map(|ip| Door::Https(address(ip))));
        // (the doors, each with the addresses of its machine; the doors afterwards)
        for (before, expected) in [
            ("10.0.0.1=10.1.0.1,10.2.0.1 10.0.0.2=10.0.0.2", "10.1.0.1 10.0.0.2"),
            ("10.0.0.1=10.1.0.1,10.0.0.1 10.0.0.2=", "10.0.0.1 10.0.0.2"),
            ("10.0.0.1=10.0.0.2 10.0.0.2=10.0.0.1", "10.0.0.2 10.0.0.1"),
            ("10.0.0.1=10.1.0.1 10.1.0.1=10.1.0.1", "10.1.0.1"),
            ("203.0.113.9=10.0.0.1 127.0.0.1=10.0.0.2", "10.0.0.1 203.0.113.9 10.0.0.2 127.0.0.1"),
        ] {
            let (mut all, mut moves) = (Vec::new(), Vec::new());
            for (old, now) in before.split(' ').map(|one| one.split_once('=').unwrap()) {
                let addresses = Vec::from_iter(now.split(',').map(str::to_owned));
                all.push(Door::Https(address(old)));
                moves.extend(Move::of(address(old), NodeId([1; 32]), &addresses));
            }
            assert_eq!(after(&all, &moves), doors(expected), "{before}");
        }
    }
}
