//! Checks that a port is free, and says why it cannot be opened.

use std::io;
use std::net::SocketAddr;

use libp2p::TransportError;
use tokio::net::TcpSocket;

/// Binds `address` without listening on it.
///
/// The swarm's sockets share ports (`SO_REUSEPORT`), so without this check a second agent on the same address would
/// start and take half of the connections. The socket must not listen: a child process that another thread is starting
/// holds a copy until its `exec`, and a listening copy would keep the swarm from the port.
///
/// # Errors
/// Another socket listens there, or this process may not use the address.
pub(crate) fn probe(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok(socket)
}

/// The cause of a failure to listen. libp2p displays an error of the system as empty text.
pub(crate) fn reason(error: &TransportError<io::Error>) -> String {
    match error {
        TransportError::Other(cause) => cause.to_string(),
        TransportError::MultiaddrNotSupported(_) => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_open_probe_does_not_block_the_port_but_a_listener_fails_the_probe() {
        let inherited = probe("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = inherited.local_addr().unwrap();
        let shared = TcpSocket::new_v4().unwrap();
        shared.set_reuseaddr(true).unwrap();
        shared.set_reuseport(true).unwrap();
        shared.bind(address).unwrap();
        let _listener = shared.listen(1).unwrap();
        assert_eq!(probe(address).unwrap_err().kind(), io::ErrorKind::AddrInUse);
    }

    #[test]
    fn the_reason_is_the_error_of_the_system() {
        assert_eq!(reason(&TransportError::Other(io::Error::other("address in use"))), "address in use");
    }
}
