//! Finds out whether a machine answers at all. Its kernel accepts or refuses a connection, whatever its programs do.

use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::try_join_all;
use futures::stream::FuturesUnordered;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

/// The default port of the mesh and that of the kubelet, which firewalls between nodes let through. They are tried in turn,
/// since a frozen program whose queue is full answers no more. The kubelet is second: it logs each such connection.
const PORTS: [u16; 2] = [7443, 10250];
/// Connections that must all go unanswered. The kernel would repeat a lost packet only after a second.
const ATTEMPTS: u32 = 8;
/// Time from one attempt to the next.
const PACE: Duration = Duration::from_millis(100);
/// Time from the first attempt to the end of all.
const LIMIT: Duration = Duration::from_secs(1);

/// Those of the machines that answer no attempt to connect. Nothing is sent on a connection.
///
/// # Errors
/// This machine cannot try, for example without a route or a free socket. That says nothing about the others.
pub(crate) async fn silent_among(machines: &[Ipv4Addr]) -> io::Result<Vec<Ipv4Addr>> {
    let checks: Vec<_> = machines.iter().copied().map(|address| has_answered(address, PORTS)).collect();
    let answers = try_join_all(checks).await?;
    Ok(machines.iter().zip(answers).filter(|(_, answered)| !answered).map(|(address, _)| *address).collect())
}

async fn has_answered(address: Ipv4Addr, ports: [u16; 2]) -> io::Result<bool> {
    let mut attempts = FuturesUnordered::new();
    for (number, port) in (0..ATTEMPTS).zip(ports.into_iter().cycle()) {
        attempts.push(attempt(SocketAddr::from((address, port)), PACE * number));
    }
    while let Some(answered) = attempts.next().await {
        if answered? {
            return Ok(true);
        }
    }
    Ok(false)
}

async fn attempt(to: SocketAddr, after: Duration) -> io::Result<bool> {
    sleep(after).await;
    match timeout(LIMIT.saturating_sub(after), TcpStream::connect(to)).await {
        Ok(connected) => is_answer(connected.map(drop)),
        Err(_) => Ok(false),
    }
}

fn is_answer(connected: io::Result<()>) -> io::Result<bool> {
    let Err(error) = connected else { return Ok(true) };
    match error.kind() {
        ErrorKind::ConnectionRefused | ErrorKind::ConnectionReset => Ok(true),
        // Nobody answers ARP for the address.
        ErrorKind::HostUnreachable => Ok(false),
        _ => Err(error),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use rustix::io::Errno;
    use tokio::net::TcpSocket;

    use super::*;

    #[test]
    fn an_error_of_this_machine_is_not_silence() {
        for (errno, answered) in [
            (Errno::CONNREFUSED, Some(true)),
            (Errno::CONNRESET, Some(true)),
            (Errno::HOSTUNREACH, Some(false)),
            (Errno::NETUNREACH, None),
            (Errno::MFILE, None),
            (Errno::PERM, None),
        ] {
            let error = io::Error::from_raw_os_error(errno.raw_os_error());
            assert_eq!(is_answer(Err(error)).ok(), answered, "{errno:?}");
        }
    }

    #[tokio::test]
    async fn a_closed_port_and_a_program_that_accepts_nothing_are_answers() {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0))).unwrap();
        let ports = [socket.local_addr().unwrap().port(); 2];
        assert!(has_answered(Ipv4Addr::LOCALHOST, ports).await.unwrap());
        let _frozen = socket.listen(16).unwrap();
        assert!(has_answered(Ipv4Addr::LOCALHOST, ports).await.unwrap());
    }
}
