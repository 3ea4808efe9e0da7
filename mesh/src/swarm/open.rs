//! Dials peers and opens lanes to them.

use libp2p::swarm::dial_opts::{DialOpts, PeerCondition};
use libp2p::swarm::{ConnectionId, DialError};
use qb_model::NodeId;

use super::SwarmTask;
use crate::behaviour::is_refused;
use crate::error::ConnectFailure;
use crate::handler::Lane;
use crate::identity::{peer_of, to_multiaddr};
use crate::streams::{NotOpened, Open, StreamReply};

/// A caller that waits for a connection. Each lane of a peer has one at most.
pub(super) struct Waiter {
    pub(super) lane: Lane,
    pub(super) reply: StreamReply,
}

/// Spreads delays. Without randomness they are merely not spread.
pub(super) fn random() -> u64 {
    getrandom::u64().unwrap_or(0)
}

impl SwarmTask {
    /// Dials the wanted peers that are due.
    pub(super) fn dial_due(&mut self) {
        let now = self.now();
        for node in self.dialer.take_due(now) {
            if let Err(reason) = self.dial(node, PeerCondition::DisconnectedAndNotDialing) {
                tracing::debug!(%node, reason, "cannot dial");
                self.dialer.failed(node, now, random());
            }
        }
    }

    /// Opens a lane, now or once there is a connection.
    pub(super) fn open(&mut self, node: NodeId, waiter: Waiter) {
        let waiting = self.waiters.entry(node).or_default();
        waiting.retain(|waiter| !waiter.reply.is_closed());
        waiting.push(waiter);
        if self.links.primary(node).is_some() {
            self.serve_waiters(node);
        } else if let Some(rest) = self.dialer.resting(&node, self.now()) {
            let reason = format!("the last dials failed; the next is in {} ms", rest.as_millis());
            self.fail_waiters(node, &reason.into());
        } else if let Err(reason) = self.dial(node, PeerCondition::DisconnectedAndNotDialing) {
            self.fail_waiters(node, &reason.into());
        }
    }

    /// Opens the lanes that waited for a connection to that peer.
    pub(super) fn serve_waiters(&mut self, node: NodeId) {
        let Some(primary) = self.links.primary(node) else {
            return;
        };
        let waiting = self.waiters.remove(&node).unwrap_or_default();
        let mut later = Vec::new();
        for waiter in waiting {
            match self.connection_for(node, primary, waiter.lane.is_bulk()) {
                Some(connection) => self.open_on(node, connection, waiter),
                None => later.push(waiter),
            }
        }
        if !later.is_empty() {
            self.waiters.insert(node, later);
        }
    }

    /// The connection for bulk, or for the other lanes: the own one if it is open, none while it is being dialled, and the
    /// peer's only one if it cannot be dialled. So urgent lanes do not stay on the bulk connection after their own broke.
    fn connection_for(&mut self, node: NodeId, primary: ConnectionId, bulk: bool) -> Option<ConnectionId> {
        if let Some(own) = self.links.of_kind(node, bulk) {
            return Some(own);
        }
        if self.second_dials.values().any(|dialled| *dialled == (node, bulk)) {
            return None;
        }
        match self.dial(node, PeerCondition::Always) {
            Ok(Some(connection)) => {
                self.second_dials.insert(connection, (node, bulk));
                None
            }
            Ok(None) | Err(_) => Some(primary),
        }
    }

    fn open_on(&mut self, node: NodeId, connection: ConnectionId, waiter: Waiter) {
        let Some(connection) = self.links.connection(node, connection) else {
            let _ = waiter.reply.send(Err("the connection closed".to_owned().into()));
            return;
        };
        let open = Open { protocols: waiter.lane.protocols().into(), connection, reply: waiter.reply };
        self.swarm.behaviour_mut().streams.open(peer_of(node), open);
    }

    pub(super) fn fail_waiters(&mut self, node: NodeId, why: &NotOpened) {
        for waiter in self.waiters.remove(&node).unwrap_or_default() {
            let _ = waiter.reply.send(Err(why.clone()));
        }
    }

    /// Dials a node at every address in the book. `Ok(None)`: a dial is under way already.
    fn dial(&mut self, node: NodeId, condition: PeerCondition) -> Result<Option<ConnectionId>, String> {
        let addresses = self.shared.book.lock().of(node);
        if addresses.is_empty() {
            return Err("no address of it is known yet".to_owned());
        }
        let dial = DialOpts::peer_id(peer_of(node))
            .addresses(addresses.into_iter().map(to_multiaddr).collect())
            .condition(condition)
            .allocate_new_port()
            .build();
        let connection = dial.connection_id();
        match self.swarm.dial(dial) {
            Ok(()) => Ok(Some(connection)),
            Err(DialError::DialPeerConditionFalse(_)) => Ok(None),
            Err(error) => Err(error.to_string()),
        }
    }

    pub(super) fn on_dial_failed(&mut self, node: NodeId, id: ConnectionId, error: &DialError) {
        let reason = error.to_string();
        tracing::debug!(%node, reason, "dial failed");
        // A second dial too: if the peer came due meanwhile, no other one was begun, and the dialer waits for
        // the end of this one. It passes over peers that are connected.
        let now = self.now();
        self.dialer.failed(node, now, random());
        if let Some((_, bulk)) = self.second_dials.remove(&id) {
            self.open_on_any(node, bulk);
            return;
        }
        if self.links.primary(node).is_none() {
            let cause = if is_refused(error) { ConnectFailure::Refused } else { ConnectFailure::Other };
            self.fail_waiters(node, &NotOpened { reason, cause });
        }
    }

    /// Opens waiting lanes on the connection of the other kind, because their own could not be dialled.
    fn open_on_any(&mut self, node: NodeId, bulk: bool) {
        let Some(primary) = self.links.primary(node) else {
            self.fail_waiters(node, &"the connection closed".to_owned().into());
            return;
        };
        let waiting = self.waiters.remove(&node).unwrap_or_default();
        let (now, later): (Vec<_>, Vec<_>) = waiting.into_iter().partition(|w| w.lane.is_bulk() == bulk);
        if !later.is_empty() {
            self.waiters.insert(node, later);
        }
        for waiter in now {
            self.open_on(node, primary, waiter);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::Arc;

    use tokio::sync::{mpsc, watch};

    use super::*;
    use crate::behaviour::mesh_swarm;
    use crate::config::SecretKey;
    use crate::hostile::Echo;
    use crate::identity::node_of;
    use crate::swarm::{Outlets, Shared};
    use crate::tasks::Tasks;

    /// A loop that nobody runs.
    fn idle() -> SwarmTask {
        let site = [1; 32];
        let swarm = mesh_swarm(&SecretKey::new([1; 32]).keypair(), &site).expect("a swarm");
        let own = node_of(swarm.local_peer_id()).expect("an ed25519 key");
        let (orders, commands) = mpsc::channel(1);
        let outlets = Outlets {
            handler: Arc::new(Echo),
            tasks: Tasks::here(),
            peers: watch::Sender::default(),
            gossip: mpsc::channel(1).0,
            refusals: watch::Sender::default(),
            orders: orders.downgrade(),
        };
        SwarmTask::new(swarm, Arc::new(Shared::new(own, site)), outlets, commands)
    }

    #[tokio::test]
    async fn a_peer_is_dialled_again_after_a_second_dial_failed() {
        let (mut task, node) = (idle(), NodeId([2; 32]));
        let now = task.now();
        task.dialer.set_wanted(&[node].into(), &BTreeSet::new(), now);
        // The connection was lost while a second one was dialled: that dial stands for the one that was due.
        let second = ConnectionId::new_unchecked(1);
        task.second_dials.insert(second, (node, true));
        assert_eq!(task.dialer.take_due(now), [node]);
        assert_eq!(task.dialer.next_due(), None);
        task.on_dial_failed(node, second, &DialError::Aborted);
        assert!(task.dialer.next_due().is_some());
    }
}
