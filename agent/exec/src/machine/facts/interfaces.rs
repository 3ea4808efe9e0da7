//! The machine's addresses with their links. Listing them makes the kernel describe every link, one for each pod among them.
//! So a process that runs for long keeps the list until the kernel reports a change.

use std::io;
use std::os::fd::OwnedFd;

use if_addrs::Interface;
use parking_lot::Mutex;
use rustix::io::Errno;
use rustix::net::netlink::SocketAddrNetlink;
use rustix::net::{AddressFamily, RecvFlags, SocketFlags, SocketType, bind, recv, socket_with};

/// The groups `RTMGRP_LINK`, `RTMGRP_IPV4_IFADDR` and `RTMGRP_IPV6_IFADDR`.
const GROUPS: u32 = 0x01 | 0x10 | 0x100;
/// Most events that are read at once: more than a socket holds.
const EVENTS: usize = 4_096;

/// None in a process that has not called [`follow_addresses`].
static FOLLOWED: Mutex<Option<Followed>> = Mutex::new(None);

struct Followed {
    /// The kernel's events wait in this socket, and wake nobody.
    events: OwnedFd,
    /// How often events were found.
    changes: u64,
    /// None until it is read after the last change.
    list: Option<Vec<Interface>>,
}

impl Followed {
    fn subscribe() -> io::Result<Self> {
        let events = socket_with(AddressFamily::NETLINK, SocketType::RAW, SocketFlags::CLOEXEC, None)?;
        bind(&events, &SocketAddrNetlink::new(0, GROUPS))?;
        Ok(Self { events, changes: 0, list: None })
    }

    /// Reads the events that have come. The error for lost ones counts as one.
    fn catch_up(&mut self) -> u64 {
        let is_event =
            || !matches!(recv(&self.events, &mut [0_u8; 1], RecvFlags::DONTWAIT), Err(Errno::AGAIN));
        if (0..EVENTS).take_while(|_| is_event()).count() > 0 {
            (self.changes, self.list) = (self.changes + 1, None);
        }
        self.changes
    }

    fn list(&mut self) -> Vec<Interface> {
        self.catch_up();
        if self.list.is_none() {
            self.list = if_addrs::get_if_addrs().ok();
        }
        self.list.clone().unwrap_or_default()
    }
}

/// Has this process list the machine's addresses only after they have changed. It must stay in its network namespace.
///
/// # Errors
/// The kernel refuses the socket. They are then listed each time.
pub fn follow_addresses() -> io::Result<()> {
    *FOLLOWED.lock() = Some(Followed::subscribe()?);
    Ok(())
}

/// A number that stays the same while no link or address changes; none if this process does not follow them.
pub(crate) fn changes() -> Option<u64> {
    FOLLOWED.lock().as_mut().map(Followed::catch_up)
}

/// All addresses; empty if they cannot be read.
pub(super) fn list() -> Vec<Interface> {
    let followed = FOLLOWED.lock().as_mut().map(Followed::list);
    followed.unwrap_or_else(|| if_addrs::get_if_addrs().unwrap_or_default())
}

#[cfg(all(test, feature = "lab"))]
#[path = "interfaces_tests.rs"]
mod as_root;
