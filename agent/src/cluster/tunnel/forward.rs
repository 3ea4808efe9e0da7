//! Carries a tunnel over the mesh, from the door where it was opened to the node where it ends. Requests use
//! the bulk lane, which has a connection of its own. One loop sends bytes and one polls for bytes. Each waits
//! for the answer before its next request, so that a slow receiver slows the sender down.
//!
//! ```text
//!  door                                      member
//!    TUNNEL_OPEN cluster          >            creates a pipe that ends in a tunnel
//!                                 <  id
//!    TUNNEL_SEND id, bytes        >            into the pipe; no bytes: the end
//!    TUNNEL_TAKE id               >
//!                                 <  bytes, none so far, or the end
//! ```

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use qb_mesh::Lane;
use qb_model::{Name, NodeId};
use serde::{Deserialize, Serialize};
use tokio::io::{
    AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, DuplexStream, ReadHalf, WriteHalf,
};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use super::end;
use crate::cluster::tunnel::Tunnels;
use crate::context::node::Node;
use crate::messages::kind;

/// Bytes of one request: two of them fill a pipe.
const PIECE: usize = 64 * 1024;
/// Capacity of a pipe in bytes.
const PIPE: usize = 2 * PIECE;
/// Most tunnels that one door carries to this node: each occupies two of the lane's 32 requests.
const FROM_ONE: usize = 8;
/// Deadline for opening a tunnel at a member.
const OPEN: Duration = Duration::from_secs(3);
/// How long a poll waits for bytes.
const POLL: Duration = Duration::from_secs(10);
/// Deadline of a request: it covers a poll, or the wait for room in a full pipe.
const REQUEST: Duration = Duration::from_secs(60);
/// After this time without a poll, the door is considered lost.
const LOST: Duration = Duration::from_secs(30);

/// Bytes for a tunnel. No bytes mean the end.
#[derive(Debug, Serialize, Deserialize)]
pub struct TunnelBytes {
    /// The tunnel.
    pub id: u64,
    /// The bytes.
    #[serde(with = "serde_bytes")]
    pub bytes: Vec<u8>,
}

/// The answer to a poll for a tunnel's bytes.
#[derive(Debug, Serialize, Deserialize)]
pub enum PollAnswer {
    /// Bytes; empty if none arrived during the poll.
    Bytes(#[serde(with = "serde_bytes")] Vec<u8>),
    /// The tunnel has ended.
    End,
}

/// The tunnels that other doors carry to this node, by id.
pub type Table = BTreeMap<u64, Arc<Pipe>>;

/// One of these tunnels.
pub struct Pipe {
    door: NodeId,
    read: tokio::sync::Mutex<ReadHalf<DuplexStream>>,
    write: tokio::sync::Mutex<WriteHalf<DuplexStream>>,
    last_poll: parking_lot::Mutex<Instant>,
    /// Signals that the door has closed the tunnel and does not poll any more.
    closed: Notify,
}

/// At the door: opens a tunnel at the first of these nodes that accepts it.
///
/// # Errors
/// No node accepts it: the error of the last one.
pub async fn open(tunnels: &Tunnels, cluster: &Name, ends: &[NodeId]) -> Result<(NodeId, u64), String> {
    let mut why = String::new();
    for member in ends {
        match tunnels.node.request_on::<_, u64>(Lane::Bulk, *member, kind::TUNNEL_OPEN, cluster, OPEN).await {
            Ok(id) => return Ok((*member, id)),
            Err(error) => why = error.to_string(),
        }
    }
    Err(why)
}

/// At the door: copies bytes in both directions until either side ends.
pub async fn carry<S: AsyncRead + AsyncWrite + Unpin>(node: &Node, member: NodeId, id: u64, io: S) {
    let (mut from, mut to) = tokio::io::split(io);
    let up = async {
        let mut piece = vec![0; PIECE];
        loop {
            // A lost client counts as the end of the stream.
            let read = from.read(&mut piece).await.unwrap_or(0);
            let sent = TunnelBytes { id, bytes: piece[..read].to_vec() };
            let answer =
                node.request_on::<_, ()>(Lane::Bulk, member, kind::TUNNEL_SEND, &sent, REQUEST).await;
            if read == 0 || answer.is_err() {
                return answer.err();
            }
        }
    };
    let down = async {
        loop {
            match node.request_on::<_, PollAnswer>(Lane::Bulk, member, kind::TUNNEL_TAKE, &id, REQUEST).await
            {
                Ok(PollAnswer::Bytes(bytes)) => {
                    if to.write_all(&bytes).await.is_err() || to.flush().await.is_err() {
                        return None;
                    }
                }
                Ok(PollAnswer::End) => {
                    let _ = to.shutdown().await;
                    return None;
                }
                Err(error) => return Some(error),
            }
        }
    };
    let ended = tokio::select! {
        error = up => error,
        error = down => error,
        () = node.cancel.cancelled() => None,
    };
    if let Some(error) = ended {
        tracing::debug!(%member, "cannot forward a tunnel to another node: {error}");
    }
    close(node, member, id).await;
}

/// At the door: closes the tunnel at the member. If the message is lost, the member notices that polls stop.
pub async fn close(node: &Node, member: NodeId, id: u64) {
    let sent = TunnelBytes { id, bytes: Vec::new() };
    let _ = node.request_on::<_, ()>(Lane::Bulk, member, kind::TUNNEL_SEND, &sent, OPEN).await;
}

/// At the member: accepts a tunnel that a door carries, and returns its id.
///
/// # Errors
/// The tunnel does not end at this node, or there are too many.
pub fn accept(tunnels: &Arc<Tunnels>, door: NodeId, cluster: Name) -> Result<u64, String> {
    if super::ends(&tunnels.node.site(), &cluster, tunnels.node.id()).first() != Some(&tunnels.node.id()) {
        return Err(format!("this node does not serve the API of cluster {cluster}"));
    }
    let mut table = tunnels.carried.lock();
    if table.values().filter(|pipe| pipe.door == door).count() >= FROM_ONE {
        return Err(format!("{FROM_ONE} tunnels come from this door, which is the limit: use another door"));
    }
    let room = tunnels.reserve().ok_or("this node has too many tunnels: use another door")?;
    let mut bytes = [0; 8];
    getrandom::fill(&mut bytes).map_err(|e| e.to_string())?;
    let id = u64::from_le_bytes(bytes);
    let (ours, theirs) = tokio::io::duplex(PIPE);
    let (read, write) = tokio::io::split(ours);
    let pipe = Pipe {
        door,
        read: read.into(),
        write: write.into(),
        last_poll: Instant::now().into(),
        closed: Notify::new(),
    };
    let pipe = Arc::new(pipe);
    table.insert(id, Arc::clone(&pipe));
    let here = Arc::clone(tunnels);
    tunnels.node.tasks.spawn(async move {
        tokio::select! {
            () = end::serve(&here, &cluster, theirs, room) => {}
            () = until_polls_stop(&pipe) => tracing::debug!(%door, "closed a tunnel: its door stopped polling"),
        }
        // The door may still fetch the bytes that are left in the pipe.
        tokio::select! {
            () = until_polls_stop(&pipe) => {}
            () = pipe.closed.notified() => {}
            () = here.node.cancel.cancelled() => {}
        }
        here.carried.lock().remove(&id);
    });
    Ok(id)
}

/// Returns when the door has stopped polling.
async fn until_polls_stop(pipe: &Pipe) {
    loop {
        let until = *pipe.last_poll.lock() + LOST;
        if until <= Instant::now() {
            return;
        }
        tokio::time::sleep_until(until).await;
    }
}

fn pipe(tunnels: &Tunnels, door: NodeId, id: u64) -> Result<Arc<Pipe>, String> {
    let table = tunnels.carried.lock();
    table
        .get(&id)
        .filter(|pipe| pipe.door == door)
        .cloned()
        .ok_or_else(|| "this node has no such tunnel: it was closed".to_owned())
}

/// At the member: writes bytes from the door into the tunnel.
///
/// # Errors
/// There is no such tunnel, or it is closed.
pub async fn write(tunnels: &Tunnels, door: NodeId, sent: TunnelBytes) -> Result<(), String> {
    let pipe = pipe(tunnels, door, sent.id)?;
    let mut write = pipe.write.lock().await;
    if sent.bytes.is_empty() {
        pipe.closed.notify_one();
        return write.shutdown().await.map_err(|e| e.to_string());
    }
    write.write_all(&sent.bytes).await.map_err(|e| e.to_string())
}

/// At the member: returns bytes for the door; waits until there are some.
///
/// # Errors
/// There is no such tunnel.
pub async fn poll(tunnels: &Tunnels, door: NodeId, id: u64) -> Result<PollAnswer, String> {
    let pipe = pipe(tunnels, door, id)?;
    let mut read = pipe.read.lock().await;
    *pipe.last_poll.lock() = Instant::now();
    let mut piece = vec![0; PIECE];
    // Ending the wait loses nothing: a read from a pipe is atomic.
    let taken = match timeout(POLL, read.read(&mut piece)).await {
        Err(_) => PollAnswer::Bytes(Vec::new()),
        Ok(Ok(count @ 1..)) => PollAnswer::Bytes(piece[..count].to_vec()),
        Ok(Ok(0) | Err(_)) => PollAnswer::End,
    };
    *pipe.last_poll.lock() = Instant::now();
    Ok(taken)
}
