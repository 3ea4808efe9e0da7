//! Tries the ways that Kubernetes uses, by TCP and with full packets, and concludes what blocks them.
//!
//! | way | used by | tried with |
//! |---|---|---|
//! | pod to a pod on another node | workloads | a ping, a ping of the full size, and a connection to a closed port |
//! | host to a pod on another node | API servers, for webhooks | the same |
//! | pod or host through a Service | workloads; a node port, once it has taken a connection | a long question to the DNS, by TCP |
//!
//! A closed port answers with a reset, which proves TCP in both directions and disturbs no application.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpStream, UdpSocket};
use std::time::Instant;

use mio::{Events, Interest, Poll, Token};
use qb_model::board::PathFault;

use super::LIMIT;
use super::answers::OtherPod;
use super::packets::long_dns_question;
use super::pings::answering;

/// The port of the discard service, which pods do not run.
const CLOSED_PORT: u16 = 9;
/// Connections to the DNS of which one has to work: the Service may lead to a pod that has just gone.
const TRIES: usize = 8;

/// How much gets through to a target. Of several pods of a node, the best one counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reach {
    /// Nothing that tells about the way.
    Nothing,
    /// A firewall has answered "no route to host".
    Rejected,
    NoTcp,
    SmallPackets,
    Everything,
}

/// The fault that explains what a pod and its host reach of one target. `from_pod` is none on a host without pods.
pub(super) fn fault(from_pod: Option<Reach>, from_host: Reach) -> Option<PathFault> {
    let of = |reach| match reach {
        Reach::Nothing | Reach::Everything => None,
        Reach::Rejected => Some(PathFault::Firewall),
        Reach::NoTcp => Some(PathFault::Tcp),
        Reach::SmallPackets => Some(PathFault::FullPackets),
    };
    match from_pod {
        // Both take the same overlay, so only a rule about addresses can treat them differently.
        Some(Reach::Everything) if from_host < Reach::SmallPackets => Some(PathFault::Firewall),
        Some(Reach::Everything) | None => of(from_host),
        Some(from_pod) => of(from_pod),
    }
}

/// The same for a Service. A host without a default route has no way to one at all, and no firewall is to blame for that.
pub(super) fn service_fault(from_pod: Option<Reach>, from_host: Reach) -> Option<PathFault> {
    fault(from_pod, if from_host == Reach::Nothing { Reach::Everything } else { from_host })
}

/// What this thread's network namespace reaches of the pods of each node.
pub(super) fn to_pods(others: &[OtherPod]) -> io::Result<BTreeMap<String, Reach>> {
    let all: BTreeSet<Ipv4Addr> = others.iter().map(|pod| pod.address).collect();
    let connections = connect(&all)?;
    let small = answering(all, |_| 0)?;
    let full = answering(small.clone(), packet_size)?;
    let mut nodes = BTreeMap::new();
    for OtherPod { node, address } in others {
        let reach = match connections.get(address) {
            Some(Err(ErrorKind::HostUnreachable)) => Reach::Rejected,
            _ if !small.contains(address) => Reach::Nothing,
            Some(Ok(()) | Err(ErrorKind::ConnectionRefused)) if full.contains(address) => Reach::Everything,
            Some(Ok(()) | Err(ErrorKind::ConnectionRefused)) => Reach::SmallPackets,
            _ => Reach::NoTcp,
        };
        let best = nodes.entry(node.clone()).or_insert(reach);
        *best = reach.max(*best);
    }
    Ok(nodes)
}

/// Bytes of the largest packet that the kernel would send to an address; 0 if it has no route.
fn packet_size(to: Ipv4Addr) -> usize {
    let size = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).and_then(|socket| {
        socket.connect((to, CLOSED_PORT))?;
        Ok(rustix::net::sockopt::ip_mtu(&socket)?)
    });
    size.map_or(0, |bytes| bytes as usize)
}

/// Connects to all of them at once. Those that have not answered in time are left out.
fn connect(all: &BTreeSet<Ipv4Addr>) -> io::Result<BTreeMap<Ipv4Addr, Result<(), ErrorKind>>> {
    let (mut poll, mut waits, mut ended) = (Poll::new()?, BTreeMap::new(), BTreeMap::new());
    for (number, address) in all.iter().enumerate() {
        match mio::net::TcpStream::connect((*address, CLOSED_PORT).into()) {
            Ok(mut stream) => {
                poll.registry().register(&mut stream, Token(number), Interest::WRITABLE)?;
                waits.insert(Token(number), (*address, stream));
            }
            Err(error) => drop(ended.insert(*address, Err(error.kind()))),
        }
    }
    let (mut events, end) = (Events::with_capacity(all.len().max(1)), Instant::now() + LIMIT);
    while !waits.is_empty() {
        poll.poll(&mut events, Some(end.saturating_duration_since(Instant::now())))?;
        if events.is_empty() {
            break;
        }
        for (address, stream) in events.iter().filter_map(|event| waits.remove(&event.token())) {
            ended.insert(address, stream.take_error()?.map_or(Ok(()), |error| Err(error.kind())));
        }
    }
    Ok(ended)
}

/// What this thread's network namespace reaches of a DNS server by TCP.
pub(super) fn to_dns(server: Ipv4Addr) -> Reach {
    let ask = |mut stream: TcpStream| {
        stream.set_read_timeout(Some(LIMIT))?;
        stream.set_write_timeout(Some(LIMIT))?;
        stream.write_all(&long_dns_question())?;
        stream.read_exact(&mut [0; 2])
    };
    let once = || match TcpStream::connect_timeout(&SocketAddr::from((server, 53)), LIMIT).map(ask) {
        Ok(Err(error)) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
            Reach::SmallPackets
        }
        // A server that closes the connection instead of answering is no fault of the way.
        Ok(_) => Reach::Everything,
        Err(error) => match error.kind() {
            ErrorKind::HostUnreachable => Reach::Rejected,
            ErrorKind::TimedOut => Reach::NoTcp,
            _ => Reach::Nothing,
        },
    };
    (0..TRIES).fold(Reach::Nothing, |best, _| if best == Reach::Everything { best } else { best.max(once()) })
}

#[cfg(test)]
mod tests {
    use super::Reach::{Everything, NoTcp, Nothing, Rejected, SmallPackets};
    use super::*;

    #[test]
    fn what_pod_and_host_reach_gives_the_cause() {
        for (from_pod, from_host, expected) in [
            (Some(Everything), Everything, None),
            // firewalld rejects; ufw drops, and lets ping pass.
            (Some(Everything), Rejected, Some(PathFault::Firewall)),
            (Some(Everything), NoTcp, Some(PathFault::Firewall)),
            (Some(Everything), Nothing, Some(PathFault::Firewall)),
            (None, Rejected, Some(PathFault::Firewall)),
            (Some(NoTcp), Nothing, Some(PathFault::Tcp)),
            (None, NoTcp, Some(PathFault::Tcp)),
            (Some(SmallPackets), Nothing, Some(PathFault::FullPackets)),
            // Pods that do not answer at all have a report of their own.
            (Some(Nothing), Nothing, None),
            (None, Nothing, None),
        ] {
            assert_eq!(fault(from_pod, from_host), expected, "{from_pod:?} {from_host:?}");
        }
        assert_eq!(service_fault(Some(Everything), Nothing), None);
        assert_eq!(service_fault(Some(Everything), Rejected), Some(PathFault::Firewall));
    }
}
