//! Pings many addresses at once.

use std::collections::BTreeSet;
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::time::Instant;

use rustix::net::sockopt::{Timeout, set_socket_recv_buffer_size_force, set_socket_timeout};
use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketType, ipproto, recv, sendto, socket};

use super::LIMIT;
use super::packets::{PACKET, ping, who_answers};

/// Most packets that are read after each ping, so that a flood of them cannot hold up the other pings.
const READS_PER_PING: usize = 16;
/// Bytes that a socket may hold: full answers of all pods in the largest cluster.
const BUFFER: usize = 2 << 20;

/// Pings all of them at once, with packets of at least `bytes`, and returns who answered in time.
pub(super) fn answering(
    mut waits: BTreeSet<Ipv4Addr>,
    bytes: impl Fn(Ipv4Addr) -> usize,
) -> io::Result<BTreeSet<Ipv4Addr>> {
    let mut answering = BTreeSet::new();
    if waits.is_empty() {
        return Ok(answering);
    }
    // Two helpers never run at once, but somebody else on this host may ping, too.
    let id = std::process::id() as u16;
    let socket = socket(AddressFamily::INET, SocketType::RAW, Some(ipproto::ICMP))?;
    // A host that is a container may not; the reads between the pings help then.
    let _ = set_socket_recv_buffer_size_force(&socket, BUFFER);
    let mut packet = [0_u8; PACKET];
    // Returns whether a packet came.
    let mut receive = |flags: RecvFlags, waits: &mut BTreeSet<Ipv4Addr>| {
        let Ok((read, _)) = recv(&socket, &mut packet, flags) else { return false };
        answering.extend(who_answers(id, &packet[..read]).filter(|from| waits.remove(from)));
        true
    };
    for address in waits.clone() {
        // Without a route, nobody answers.
        let _ =
            sendto(&socket, &ping(id, bytes(address)), SendFlags::empty(), &SocketAddrV4::new(address, 0));
        // A socket holds about 250 answers and drops the rest, so they are read in between.
        for _ in 0..READS_PER_PING {
            if !receive(RecvFlags::DONTWAIT, &mut waits) {
                break;
            }
        }
    }
    let end = Instant::now() + LIMIT;
    while !waits.is_empty() {
        let left = end.saturating_duration_since(Instant::now());
        if left.is_zero() {
            break;
        }
        set_socket_timeout(&socket, Timeout::Recv, Some(left))?;
        if !receive(RecvFlags::empty(), &mut waits) {
            break;
        }
    }
    Ok(answering)
}
