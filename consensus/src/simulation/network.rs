//! The network between simulated machines: slow, lossy, cut in one direction or both, out of order, and with
//! requests that arrive twice.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use qb_model::NodeId;
use qb_model::wire::Form;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::world::{World, lock};
use super::{chance, mesh};
use crate::wire::{RaftAnswer, RaftFrame, RaftRequest, decode};
use crate::{Consensus, PeerTransport, Question, RpcKind, TransportError};

/// A message on a healthy LAN.
const QUICK: (Duration, Duration) = (Duration::from_micros(80), Duration::from_millis(2));
/// One that was sent again underneath, or waits behind others.
const LATE: (Duration, Duration) = (Duration::from_millis(20), Duration::from_millis(700));

/// How bad it is.
#[derive(Debug, Clone, Default)]
pub(super) struct Weather {
    /// Directed pairs of which the second does not hear the first.
    pub(super) cut: BTreeSet<(NodeId, NodeId)>,
    /// One of so many messages is lost; 0 is none.
    pub(super) lost: u64,
    /// One of so many is late, so that others overtake it; 0 is none.
    pub(super) late: u64,
    /// Every message takes so much longer.
    pub(super) delay: Duration,
    /// One of so many requests arrives twice; 0 is none.
    pub(super) twice: u64,
    /// A node whose connections carry nothing, while probes pass.
    pub(super) stalled: Option<NodeId>,
    /// A firewall drops probes.
    pub(super) no_probes: bool,
}

/// Who is there.
#[derive(Default)]
pub(super) struct Network {
    pub(super) weather: Mutex<Weather>,
    peers: Mutex<BTreeMap<NodeId, Peer>>,
}

/// A process that listens.
#[derive(Clone)]
pub(super) struct Peer {
    pub(super) consensus: Consensus,
    /// Cancelled when it is dead.
    pub(super) over: CancellationToken,
}

impl Network {
    pub(super) fn join(&self, node: NodeId, peer: Peer) {
        lock(&self.peers).insert(node, peer);
    }

    pub(super) fn leave(&self, node: &NodeId) {
        lock(&self.peers).remove(node);
    }

    pub(super) fn peer(&self, node: &NodeId) -> Option<Peer> {
        lock(&self.peers).get(node).cloned()
    }

    /// Whether both hear each other.
    pub(super) fn connected(&self, a: NodeId, b: NodeId) -> bool {
        let cut = &lock(&self.weather).cut;
        self.peer(&a).is_some() && self.peer(&b).is_some() && !cut.contains(&(a, b)) && !cut.contains(&(b, a))
    }

    /// A message goes from one to the other. Returns whether it arrives.
    async fn travel(&self, from: NodeId, to: NodeId) -> bool {
        let one_of = |n: u64| n != 0 && chance::one_in(n);
        let (lost, late, delay) = {
            let weather = lock(&self.weather);
            (weather.cut.contains(&(from, to)) || one_of(weather.lost), one_of(weather.late), weather.delay)
        };
        let (least, most) = if late { LATE } else { QUICK };
        sleep(delay + chance::between(least, most)).await;
        !lost
    }
}

/// The newest form that a node speaks: every site has agents of the release before.
fn speaks(node: NodeId) -> Form {
    if node.0[0].is_multiple_of(2) { Form::First } else { Form::Sized }
}

/// The transport of one process.
pub(super) struct Wire {
    pub(super) world: Arc<World>,
    pub(super) me: NodeId,
    pub(super) over: CancellationToken,
}

impl Wire {
    /// What the peer does with a request that arrived.
    async fn serve(world: &World, from: NodeId, to: NodeId, kind: RpcKind, body: Bytes) -> Option<Answer> {
        let peer = world.network.peer(&to)?;
        let answer = tokio::select! {
            biased;
            () = peer.over.cancelled() => return None,
            answer = peer.consensus.handle_rpc(from, kind, body.clone()) => answer,
        };
        if kind == RpcKind::Raft
            && let Ok(answer) = &answer
        {
            note_vote(world, &body, answer);
        }
        Some(answer)
    }
}

type Answer = Result<Bytes, String>;

/// Tells what a voter granted, and with it whom the candidate voted for: itself.
fn note_vote(world: &World, request: &[u8], answer: &[u8]) {
    let (Ok(frame), Ok(answer)) = (decode::<RaftFrame>(request), decode::<RaftAnswer>(answer)) else {
        return;
    };
    if let (RaftRequest::Vote { vote, .. }, RaftAnswer::Vote { granted: true, .. }) = (frame.request, answer)
    {
        world.observe(|seen| seen.granted(frame.to_seat, &frame.to_store, &vote));
    }
}

#[async_trait]
impl PeerTransport for Wire {
    async fn request(
        &self,
        to: NodeId,
        kind: RpcKind,
        question: Question<'_>,
        deadline: Duration,
    ) -> Result<Bytes, TransportError> {
        let body =
            question(speaks(self.me).min(speaks(to))).map_err(|e| TransportError::Refused(e.to_string()))?;
        let (sender, answer) = tokio::sync::oneshot::channel();
        let (world, from, over) = (self.world.clone(), self.me, self.over.clone());
        // Whoever asks may give up; what it sent is under way all the same.
        tokio::spawn(async move {
            // Nothing listens there any more; a machine without power says nothing.
            let refused = world.network.peer(&to).is_none() && !lock(&world.links).are_up(from, to);
            let stalled = lock(&world.network.weather).stalled.is_some_and(|node| node == from || node == to);
            if stalled || over.is_cancelled() || !world.network.travel(from, to).await {
                return sleep(deadline).await;
            }
            if refused {
                drop(sender.send(Err(TransportError::ConnectionRefused)));
                return;
            }
            if !mesh::reaches(&world, from, to) {
                drop(sender.send(Err(TransportError::Unreachable("not connected".into()))));
                return;
            }
            let twice = lock(&world.network.weather).twice;
            if twice != 0 && chance::one_in(twice) {
                let (world, body) = (world.clone(), body.clone());
                tokio::spawn(async move {
                    sleep(chance::between(LATE.0, LATE.1)).await;
                    drop(Wire::serve(&world, from, to, kind, body).await);
                });
            }
            let Some(answer) = Wire::serve(&world, from, to, kind, body).await else {
                drop(sender.send(Err(TransportError::Unreachable("connection reset".into()))));
                return;
            };
            if world.network.travel(to, from).await && !over.is_cancelled() {
                drop(sender.send(answer.map_err(TransportError::Refused)));
            } else {
                sleep(deadline).await;
            }
        });
        match tokio::time::timeout(deadline, answer).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(_)) | Err(_) => Err(TransportError::Timeout),
        }
    }

    async fn probe(&self, to: NodeId) -> bool {
        let network = &self.world.network;
        let dropped = lock(&network.weather).no_probes || self.over.is_cancelled();
        !dropped
            && network.travel(self.me, to).await
            && network.peer(&to).is_some()
            && network.travel(to, self.me).await
    }
}
