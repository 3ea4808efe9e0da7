//! Checks connections that may be dead. A machine without power closes none, and a firewall that forgot a connection drops
//! its packets without a word. Whoever waits in vain for an answer therefore has the connection checked; pings, which are
//! rare, find those that nobody uses.

use libp2p::swarm::{ConnectionId, StreamProtocol};
use qb_model::NodeId;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::{Command, SwarmTask};
use crate::error::ConnectFailure;
use crate::identity::peer_of;
use crate::limits::CHECK_TIMEOUT;
use crate::streams::{NotOpened, Open};

/// No agent knows this protocol. To say so, a peer has to answer.
const UNKNOWN: &str = "/qb/check/1";

impl SwarmTask {
    /// Asks the peer for any answer on that connection, unless that is under way.
    pub(super) fn check(&mut self, node: NodeId, id: ConnectionId) {
        let Some(connection) = self.links.connection(node, id).filter(|_| self.checks.insert(id)) else {
            return;
        };
        let (reply, answer) = oneshot::channel();
        let open = Open { protocols: vec![StreamProtocol::new(UNKNOWN)], connection, reply };
        self.swarm.behaviour_mut().streams.open(peer_of(node), open);
        let orders = self.out.orders.clone();
        self.out.tasks.spawn(async move {
            let answered = match timeout(CHECK_TIMEOUT, answer).await {
                Ok(Ok(Ok(_) | Err(NotOpened { cause: ConnectFailure::Incompatible, .. }))) => true,
                Ok(_) | Err(_) => false,
            };
            if let Some(orders) = orders.upgrade() {
                // Fails only when the mesh stops.
                let _ = orders.send(Command::Checked { node, id, answered }).await;
            }
        });
    }

    /// Closes a connection that did not answer, or checks it again.
    pub(super) fn on_checked(&mut self, node: NodeId, id: ConnectionId, answered: bool) {
        self.checks.remove(&id);
        if answered {
            self.links.answered(node, id);
        } else if self.links.missed(node, id) {
            tracing::warn!(%node, "the peer does not answer: connection closed");
            self.swarm.close_connection(id);
        } else {
            self.check(node, id);
        }
    }

    /// Closes connections that nobody needs: the second one of two dials that crossed, and those for bulk that carry
    /// nothing any more.
    pub(super) fn tidy(&mut self) {
        let tidied = self.links.tidy();
        for id in tidied.idle {
            self.swarm.close_connection(id);
        }
        if tidied.reordered {
            self.publish_peers();
        }
    }
}
