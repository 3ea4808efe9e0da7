//! Shows a process without capabilities that somebody may have changed links, routes or firewall rules.
//!
//! The kernel sends events about links and routes to anybody. Its count of the changes of nftables needs `CAP_NET_ADMIN`, so
//! `qb-network.service` writes that to a file in memory. Events about rules would slow down each large update of kube-proxy.

use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;

use rustix::io::Errno;
use rustix::net::netlink::{NETFILTER, SocketAddrNetlink};
use rustix::net::{
    AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, bind, recv, send, socket_with,
};

use super::plan::DEVICE;
use crate::host::programs::{SYSTEM_DIRS, SystemProgram};

/// The file with that count, below `/`. The service may be of another release than the executor.
const GENERATION: &str = "run/qb/network/firewall";
/// The messages `NFT_MSG_GETGEN` and `NFT_MSG_NEWGEN` of nftables, and the attribute `NFTA_GEN_ID`.
const GET_GENERATION: u16 = 0x0a10;
const NEW_GENERATION: u16 = 0x0a0f;
const GENERATION_ID: u16 = 1;
/// The flag `NLM_F_REQUEST`.
const REQUEST: u16 = 1;
/// The groups `RTMGRP_LINK`, `RTMGRP_NEIGH`, `RTMGRP_IPV4_IFADDR` and `RTMGRP_IPV4_ROUTE`, and the bit of
/// `RTNLGRP_IPV4_NETCONF`, which has each link's `forwarding` and `rp_filter`.
const GROUPS: u32 = 0x01 | 0x04 | 0x10 | 0x40 | (1 << 23);
/// The messages `RTM_NEWNEIGH`, `RTM_DELNEIGH` and `RTM_GETNEIGH`.
const NEIGHBOURS: [u16; 3] = [28, 29, 30];
/// Bytes that are read of a message. The kernel drops the rest.
const HEAD: usize = 32;
/// Most events that are read at once: more than a socket holds.
const EVENTS: usize = 4_096;

fn field<const BYTES: usize>(message: &[u8], at: usize) -> Option<[u8; BYTES]> {
    message.get(at..at + BYTES)?.try_into().ok()
}

fn kind(message: &[u8]) -> Option<u16> {
    field(message, 4).map(u16::from_ne_bytes)
}

/// Whether this host's `iptables` keeps its rules in nftables. The legacy kind counts no changes.
fn uses_nftables(root: &Path) -> bool {
    let name = SystemProgram::IptablesSave.of().0;
    let program = SYSTEM_DIRS.iter().find_map(|dir| root.join(dir).join(name).canonicalize().ok());
    program.is_some_and(|program| program.ends_with("xtables-nft-multi"))
}

/// The count in the kernel's answer; none in a refusal.
fn parse_generation(answer: &[u8]) -> Option<u32> {
    let attribute = field(answer, 22).map(u16::from_ne_bytes);
    let is_generation = kind(answer) == Some(NEW_GENERATION) && attribute == Some(GENERATION_ID);
    field(answer, 24).map(u32::from_be_bytes).filter(|_| is_generation)
}

fn ask_generation() -> io::Result<u32> {
    let socket = socket_with(AddressFamily::NETLINK, SocketType::RAW, SocketFlags::CLOEXEC, Some(NETFILTER))?;
    // A `struct nlmsghdr` and an empty `struct nfgenmsg`.
    let mut request = [0_u8; 20];
    request[..4].copy_from_slice(&20_u32.to_ne_bytes());
    request[4..6].copy_from_slice(&GET_GENERATION.to_ne_bytes());
    request[6..8].copy_from_slice(&REQUEST.to_ne_bytes());
    send(&socket, &request, SendFlags::empty())?;
    // The kernel has answered before `send` returns.
    let mut answer = [0_u8; HEAD];
    let (read, _) = recv(&socket, &mut answer, RecvFlags::DONTWAIT)?;
    parse_generation(&answer[..read]).ok_or_else(|| io::Error::other("the kernel refuses"))
}

/// Writes how often the firewall's rules have changed. Where that cannot be known, there is no file.
pub(super) fn publish_firewall_generation(root: &Path) {
    let file = root.join(GENERATION);
    // Asking would load the module of nftables on a host that does not use it.
    let written = match uses_nftables(root) {
        // A reader may find the file empty while it is written, and takes that for a change.
        true => ask_generation().and_then(|now| match firewall_generation(root) == Some(now) {
            true => Ok(()),
            false => std::fs::write(&file, now.to_string()),
        }),
        false => Err(io::Error::other("iptables does not use nftables")),
    };
    if let Err(error) = written {
        tracing::debug!("cannot count the changes of the firewall: {error}");
        // Usually there is none.
        let _ = std::fs::remove_file(&file);
    }
}

/// How often the firewall's rules have changed, as of ten seconds ago at most; none if that is not known.
pub(crate) fn firewall_generation(root: &Path) -> Option<u32> {
    std::fs::read_to_string(root.join(GENERATION)).ok()?.parse().ok()
}

/// Whether an event can concern the pod network. `overlay` is the index of its device. Neighbours on other links come and go
/// all the time.
fn concerns_pods(event: &[u8], overlay: Option<u32>) -> bool {
    let is_neighbour = kind(event).is_some_and(|kind| NEIGHBOURS.contains(&kind));
    !is_neighbour || field(event, 20).map(u32::from_ne_bytes) == overlay
}

/// The kernel's events about links, addresses, routes and neighbours. They wait in the socket, and wake nobody.
pub(crate) struct LinkEvents(OwnedFd);

impl LinkEvents {
    /// Begins to collect them.
    ///
    /// # Errors
    /// The kernel refuses the socket.
    pub(crate) fn subscribe() -> io::Result<Self> {
        let socket = socket_with(AddressFamily::NETLINK, SocketType::RAW, SocketFlags::CLOEXEC, None)?;
        bind(&socket, &SocketAddrNetlink::new(0, GROUPS))?;
        Ok(Self(socket))
    }

    /// Reads all that have come, and returns whether one can concern the pod network. Lost events count, too.
    pub(crate) fn take(&self, root: &Path) -> bool {
        let index = std::fs::read_to_string(root.join("sys/class/net").join(DEVICE).join("ifindex"));
        let overlay: Option<u32> = index.ok().and_then(|index| index.trim().parse().ok());
        let (mut has_any, mut event) = (false, [0_u8; HEAD]);
        for _ in 0..EVENTS {
            match recv(&self.0, &mut event, RecvFlags::DONTWAIT) {
                Ok((read, _)) => has_any |= concerns_pods(&event[..read], overlay),
                Err(Errno::AGAIN) => return has_any,
                Err(_) => has_any = true,
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// A message of this kind, with these bytes from the twentieth on.
    fn message(kind: u16, rest: &[&[u8]]) -> Vec<u8> {
        let mut message = vec![0_u8; 20];
        message[4..6].copy_from_slice(&kind.to_ne_bytes());
        message.extend(rest.concat());
        message
    }

    #[test]
    fn the_generation_is_read_from_an_answer_and_not_from_a_refusal() {
        let (length, id, value) = (8_u16.to_ne_bytes(), GENERATION_ID.to_ne_bytes(), 258_u32.to_be_bytes());
        let attribute = [length.as_slice(), id.as_slice(), value.as_slice()];
        let answer = message(NEW_GENERATION, &attribute);
        assert_eq!(parse_generation(&answer), Some(258));
        assert_eq!(parse_generation(&answer[..27]), None);
        assert_eq!(parse_generation(&message(2, &attribute)), None);
    }

    #[test]
    fn neighbours_count_only_on_the_overlay() {
        for (kind, link, overlay, expected) in [
            (29, 7_u32, Some(7), true),
            (28, 2, Some(7), false),
            (28, 2, None, false),
            // A link and a route that were deleted.
            (17, 2, Some(7), true),
            (25, 0, None, true),
        ] {
            let event = message(kind, &[link.to_ne_bytes().as_slice()]);
            assert_eq!(concerns_pods(&event, overlay), expected, "{kind} on {link}");
        }
    }

    #[test]
    fn a_host_with_legacy_iptables_has_no_generation() {
        let temp = tempfile::tempdir().unwrap();
        let (root, programs) = (temp.path(), temp.path().join("usr/sbin"));
        std::fs::create_dir_all(&programs).unwrap();
        std::fs::create_dir_all(root.join("run/qb/network")).unwrap();
        std::fs::write(programs.join("xtables-legacy-multi"), "").unwrap();
        std::os::unix::fs::symlink("xtables-legacy-multi", programs.join("iptables-save")).unwrap();
        std::fs::write(root.join(GENERATION), "5").unwrap();
        assert_eq!(firewall_generation(root), Some(5));
        publish_firewall_generation(root);
        assert_eq!(firewall_generation(root), None);
    }
}
