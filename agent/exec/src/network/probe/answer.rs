//! Answers probes.

use std::io;
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::time::Duration;

use qb_model::ids::NodeId;
use qb_model::preflight::{Port, Proto};
use rustix::net::SendFlags;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::net::{TcpListener, TcpSocket, UdpSocket};
use tokio::task::JoinSet;

use super::{Answer, NONCE, PACKET, decode_request, encode_answer};
use crate::host::clock;

/// Length of the queue of new connections: all nodes of a site probe at the same time.
const BACKLOG: u32 = 4_096;
/// Most connections that are answered before other tasks get their turn.
const ACCEPTS: usize = 64;
/// Pause when the process has no free file descriptors.
const PAUSE: Duration = Duration::from_millis(50);

/// Answers probes on ports, until it is dropped.
#[derive(Debug)]
pub struct Responders {
    _tasks: JoinSet<()>,
}

impl Responders {
    /// Opens and answers on every port. Returns the ports that cannot be opened, with the reason.
    pub async fn open(address: IpAddr, ports: &[Port], node: NodeId) -> (Self, Vec<(Port, String)>) {
        let (mut tasks, mut busy) = (JoinSet::new(), Vec::new());
        for port in ports {
            let at = SocketAddr::new(address, port.port);
            let bound = match port.proto {
                Proto::Tcp => bind_tcp(at).map(|listener| {
                    tasks.spawn(serve_tcp(listener, node));
                }),
                Proto::Udp => UdpSocket::bind(at).await.map(|socket| {
                    tasks.spawn(serve_udp(socket, node));
                }),
            };
            if let Err(error) = bound {
                busy.push((port.clone(), error.to_string()));
            }
        }
        (Self { _tasks: tasks }, busy)
    }
}

/// Opens a listener. The port may have connections in TIME-WAIT, but no other listener.
pub(crate) fn bind_tcp(at: SocketAddr) -> io::Result<TcpListener> {
    let socket = if at.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    socket.set_reuseaddr(true)?;
    socket.bind(at)?;
    socket.listen(BACKLOG)
}

fn answer(nonce: [u8; NONCE], node: NodeId) -> [u8; super::ANSWER_BYTES] {
    encode_answer(&Answer { nonce, node, clock_us: clock::now_us() })
}

/// A listener that reports new connections. The runtime does not watch the connections themselves.
#[expect(
    deprecated,
    reason = "its successor is unsafe, for types that may lie about their descriptor: this one does not"
)]
fn watched(listener: std::net::TcpListener) -> io::Result<AsyncFd<std::net::TcpListener>> {
    AsyncFd::with_interest(listener, Interest::READABLE)
}

/// Answers probes on a listener, for ever. Each connection costs three system calls and is never waited for.
pub(crate) async fn serve_tcp(listener: TcpListener, node: NodeId) {
    let Ok(listener) = listener.into_std().and_then(watched) else { return };
    loop {
        let Ok(mut ready) = listener.readable().await else { return };
        for _ in 0..ACCEPTS {
            match ready.get_inner().accept() {
                Ok((stream, _)) => send_answer(&stream, node),
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => {
                    ready.clear_ready();
                    break;
                }
                Err(e) if e.kind() == io::ErrorKind::ConnectionAborted => {}
                Err(_) => {
                    // Probably no file descriptor is free: others must close theirs first.
                    tokio::time::sleep(PAUSE).await;
                    break;
                }
            }
        }
        tokio::task::yield_now().await;
    }
}

/// Sends the answer in one packet with the end of the connection. The socket's buffer is empty, so that sending never
/// blocks. Errors are reported by the node that probes.
fn send_answer(stream: &TcpStream, node: NodeId) {
    let flags = SendFlags::DONTWAIT | SendFlags::NOSIGNAL | SendFlags::MORE;
    let _ = rustix::net::send(stream, &answer([0; NONCE], node), flags);
}

/// Answers probes on a socket, for ever.
pub(crate) async fn serve_udp(socket: UdpSocket, node: NodeId) {
    // All nodes of a site probe at the same time. The system may grant less.
    let _ = rustix::net::sockopt::set_socket_recv_buffer_size(&socket, 1 << 20);
    let mut bytes = [0; PACKET];
    loop {
        // The error belongs to an earlier answer that nobody received.
        let Ok((length, from)) = socket.recv_from(&mut bytes).await else {
            continue;
        };
        if let Some(nonce) = bytes.get(..length).and_then(decode_request) {
            let _ = socket.send_to(&answer(nonce, node), from).await;
        }
    }
}
