//! Limits on connections: one for the door, and one for each address, so that a client that opens thousands of
//! connections cannot keep others out.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Counts the connections of a door.
pub struct ConnectionLimits {
    all: Arc<Semaphore>,
    per_address: usize,
    open: Arc<Mutex<HashMap<IpAddr, usize>>>,
}

/// The place of one connection. Dropping it frees the place.
pub struct ConnectionSlot {
    // None only if the semaphore were closed, which never happens; the connection would not be counted then.
    _all: Option<OwnedSemaphorePermit>,
    address: Option<AddressSlot>,
}

/// One connection of an address.
struct AddressSlot {
    address: IpAddr,
    open: Arc<Mutex<HashMap<IpAddr, usize>>>,
}

/// The address under which connections are counted. A client with one IPv6 address has its whole /64 network.
pub fn counted_address(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(v6) => {
            let [a, b, c, d, ..] = v6.segments();
            IpAddr::from([a, b, c, d, 0, 0, 0, 0])
        }
        v4 => v4,
    }
}

impl ConnectionLimits {
    /// Allows `all` connections, and `per_address` of them for one address.
    pub fn new(all: usize, per_address: usize) -> Self {
        Self { all: Arc::new(Semaphore::new(all)), per_address, open: Arc::default() }
    }

    /// Waits until another connection may be accepted. Cancel-safe.
    pub async fn reserve(&self) -> ConnectionSlot {
        ConnectionSlot { _all: Arc::clone(&self.all).acquire_owned().await.ok(), address: None }
    }

    /// Counts an accepted connection for its address. None if that address has as many as it may have.
    pub fn admit(&self, mut slot: ConnectionSlot, from: Option<IpAddr>) -> Option<ConnectionSlot> {
        let Some(address) = from.map(counted_address) else { return Some(slot) };
        let mut open = self.open.lock();
        let count = open.entry(address).or_default();
        if *count >= self.per_address {
            return None;
        }
        *count += 1;
        drop(open);
        slot.address = Some(AddressSlot { address, open: Arc::clone(&self.open) });
        Some(slot)
    }
}

impl Drop for AddressSlot {
    fn drop(&mut self) {
        let mut open = self.open.lock();
        if let Some(count) = open.get_mut(&self.address) {
            *count -= 1;
            if *count == 0 {
                open.remove(&self.address);
            }
        }
    }
}
