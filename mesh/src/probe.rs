//! Probes: one UDP datagram each way, on the number of the mesh port, that shows whether a member's process runs.
//!
//! ```text
//!   probe    "qb-alive/1?"  16 bytes nonce  zeros       64 bytes
//!   answer   signature of site and nonce                64 bytes, by the node's key
//! ```
//! A lost packet holds back everything behind it on a TCP connection, for 200 ms or much longer. Probes are lost one by one,
//! so a few of them tell a lossy network from a node that is gone. A thread of its own answers them, so that a busy agent
//! does not look like a stopped one. Only addresses of members get an answer.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use qb_model::NodeId;
use qb_model::dsse::{Purpose, SecretKey, Signer as _, verify};
use tokio::net::UdpSocket;

use crate::limits::PROBE_PAUSE;
use crate::swarm::Shared;
use crate::tasks::Tasks;

/// Begins a probe.
const PREFIX: &[u8] = b"qb-alive/1?";
/// Bytes of a probe and of an answer: a forged sender address gains nothing.
const SIZE: usize = 64;
/// Bytes of a nonce.
const NONCE: usize = 16;

type Nonce = [u8; NONCE];

fn encode(nonce: &Nonce) -> Vec<u8> {
    let mut probe = [PREFIX, nonce.as_slice()].concat();
    probe.resize(SIZE, 0);
    probe
}

/// The nonce of a probe; `None` if the bytes are no probe.
fn decode(probe: &[u8]) -> Option<Nonce> {
    let nonce = probe.strip_prefix(PREFIX)?.first_chunk::<NONCE>()?;
    (probe.len() >= SIZE).then_some(*nonce)
}

fn signed(site: &[u8; 32], nonce: &Nonce) -> Vec<u8> {
    [site.as_slice(), nonce.as_slice()].concat()
}

fn is_answer(answer: &[u8], node: NodeId, site: &[u8; 32], nonce: &Nonce) -> bool {
    let Ok(signature) = <[u8; SIZE]>::try_from(answer) else { return false };
    verify(Purpose::Alive, &signed(site, nonce), &node.public_key(), &signature)
}

/// Sends one probe from the address `from` to `node` at `to`, and waits without a deadline. Returns whether the answer is
/// that node's.
///
/// # Errors
/// The probe cannot be sent, or the other machine says that nothing listens there.
pub(crate) async fn ask(from: IpAddr, node: NodeId, to: SocketAddr, site: &[u8; 32]) -> io::Result<bool> {
    let mut nonce = Nonce::default();
    getrandom::fill(&mut nonce).map_err(|error| io::Error::other(error.to_string()))?;
    let from = match (from, to) {
        (IpAddr::V6(_), SocketAddr::V4(_)) => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
        (IpAddr::V4(_), SocketAddr::V6(_)) => IpAddr::V6(Ipv6Addr::UNSPECIFIED),
        _ => from,
    };
    let socket = UdpSocket::bind(SocketAddr::new(from, 0)).await?;
    socket.connect(to).await?;
    socket.send(&encode(&nonce)).await?;
    let mut answer = [0; SIZE];
    let length = socket.recv(&mut answer).await?;
    Ok(is_answer(&answer[..length], node, site, &nonce))
}

/// Opens the port and answers probes until the mesh stops. The thread starts with the first datagram, since most nodes
/// never get one. Without the port the mesh works all the same, so a failure is only logged.
pub(crate) async fn listen(address: SocketAddr, key: SecretKey, shared: Arc<Shared>, tasks: &Tasks) {
    let socket = match UdpSocket::bind(address).await {
        Ok(socket) => socket,
        Err(error) => return warn(address, &error),
    };
    let threads = tasks.clone();
    let start = async move {
        socket.readable().await?;
        let socket = socket.into_std()?;
        threads.spawn_thread("qb-probes", async move {
            match UdpSocket::from_std(socket) {
                Ok(socket) => answer(&socket, &key, &shared).await,
                Err(error) => warn(address, &error),
            }
        })
    };
    tasks.spawn(async move {
        if let Err(error) = start.await {
            warn(address, &error);
        }
    });
}

fn warn(address: SocketAddr, error: &io::Error) {
    tracing::warn!(%address, %error, "cannot answer UDP probes: if this node leads and fails, it is replaced more slowly");
}

async fn answer(socket: &UdpSocket, key: &SecretKey, shared: &Shared) {
    let mut probe = [0; SIZE];
    loop {
        if let Ok((length, from)) = socket.recv_from(&mut probe).await
            && let Some(nonce) = decode(&probe[..length])
            && shared.is_members(from.ip().to_canonical())
        {
            let signature = key.sign(Purpose::Alive, &signed(&shared.site, &nonce));
            // An answer that cannot be sent is a lost one.
            let _ = socket.send_to(&signature, from).await;
        }
        // Nothing else runs on this thread, and the runtime's timers are too coarse.
        std::thread::sleep(PROBE_PAUSE);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_probes_are_read() {
        let probe = encode(&[7; 16]);
        assert_eq!(decode(&probe), Some([7; 16]));
        assert!((0..SIZE).all(|length| decode(&probe[..length]).is_none()));
        assert_eq!(decode(&[7; SIZE]), None);
    }

    #[test]
    fn an_answer_is_of_one_node_site_and_probe() {
        let key = |seed: u8| SecretKey::from_bytes(&[seed; 32]);
        let node = |seed: u8| NodeId(key(seed).public_key().0);
        let (site, nonce) = ([3; 32], [4; 16]);
        let answer = key(1).sign(Purpose::Alive, &signed(&site, &nonce));
        assert!(is_answer(&answer, node(1), &site, &nonce));
        assert!(!is_answer(&answer, node(2), &site, &nonce));
        assert!(!is_answer(&answer, node(1), &[5; 32], &nonce));
        assert!(!is_answer(&answer, node(1), &site, &[5; 16]));
        assert!(!is_answer(&answer[1..], node(1), &site, &nonce));
    }
}
