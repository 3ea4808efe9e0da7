//! Reads and changes the pod network in the kernel, over netlink.

mod messages;

use std::collections::BTreeSet;
use std::future::ready;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use futures::{Stream, StreamExt as _, TryStreamExt as _};
use rtnetlink::packet_route::AddressFamily;
use rtnetlink::packet_route::address::AddressAttribute;
use rtnetlink::packet_route::neighbour::{NeighbourMessage, NeighbourState};
use rtnetlink::packet_route::route::RouteMessage;
use rtnetlink::proto::NetlinkProtoError;
use rtnetlink::{Error, Handle, LinkUnspec, NeighbourMessageBuilder};
use rustix::io::Errno;
use tokio::task::AbortHandle;

use crate::network::plan::{Actual, BRIDGE, Change, DEVICE, LINK_LOCAL, LinkState, Overlay, Subnet, Vxlan};
use messages::{destination, device, forward, hardware, link, link_local_block, on_link, route};

/// How often a list is asked for while the kernel reports that it changed meanwhile, as it does when pods start or stop.
const DUMP_ATTEMPTS: u32 = 100;
/// Pause between those attempts.
const DUMP_PAUSE: Duration = Duration::from_millis(20);

/// Why the kernel's network cannot be read or changed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum KernelError {
    #[error(
        "cannot read the kernel's network settings: {0}; check that nothing on this host confines qb's helper (SELinux, AppArmor)"
    )]
    Socket(#[source] std::io::Error),
    #[error("the kernel refuses to {doing}: {source}; `ip -d link` and `dmesg` on this host show more")]
    Refused {
        /// The change.
        doing: String,
        source: Error,
    },
}

/// A network link.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Link {
    pub(crate) index: u32,
    pub(crate) name: String,
    /// `bridge`, `veth` and so on; empty for a network card.
    pub(crate) kind: String,
    /// Index of the bridge that it is a port of.
    pub(crate) master: Option<u32>,
    mtu: u32,
    up: bool,
    vxlan: Option<Vxlan>,
}

/// A route of the main table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Route {
    pub(crate) to: (IpAddr, u8),
    pub(crate) via: Option<IpAddr>,
    /// Index of the link.
    pub(crate) link: Option<u32>,
    pub(crate) ours: bool,
    /// The number by which the program that made it marks its routes.
    pub(crate) protocol: u8,
    pub(crate) unreachable: bool,
}

/// A netlink connection. It belongs to the network namespace of the thread that made it.
pub(crate) struct Kernel {
    handle: Handle,
    task: AbortHandle,
}

impl Drop for Kernel {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Turns an error into one that names the change.
fn refused<T>(doing: impl Into<String>) -> impl FnOnce(Error) -> Result<T, KernelError> {
    move |source| Err(KernelError::Refused { doing: doing.into(), source })
}

/// Collects a list of the kernel, and begins again if it changed while it was read. An entry that cannot be parsed, such as a
/// link whose name is not UTF-8, is not qb's and is left out.
async fn dump<T, S: Stream<Item = Result<T, Error>>>(ask: impl Fn() -> S) -> Result<Vec<T>, Error> {
    let is_parsed = |entry: &Result<T, Error>| {
        ready(!matches!(entry, Err(Error::NetlinkProtoError(NetlinkProtoError::MalformedMessage { .. }))))
    };
    for _ in 1..DUMP_ATTEMPTS {
        match ask().filter(is_parsed).try_collect().await {
            Err(Error::IncompleteDump) => {}
            // The kernel still sends the rest of the list that was given up.
            Err(Error::NetlinkError(e)) if Errno::from_io_error(&e.to_io()) == Some(Errno::BUSY) => {}
            ended => return ended,
        }
        tokio::time::sleep(DUMP_PAUSE).await;
    }
    ask().filter(is_parsed).try_collect().await
}

impl Kernel {
    /// Connects. Must be called inside a runtime.
    pub(crate) fn connect() -> Result<Self, KernelError> {
        let (connection, handle, _) = rtnetlink::new_connection().map_err(KernelError::Socket)?;
        Ok(Self { handle, task: tokio::spawn(connection).abort_handle() })
    }

    /// All links.
    pub(crate) async fn links(&self) -> Result<Vec<Link>, KernelError> {
        let links = dump(|| self.handle.link().dump().execute()).await;
        let links = links.or_else(refused("list links"))?;
        Ok(links.into_iter().map(link).collect())
    }

    /// All addresses with the index of their link.
    pub(crate) async fn addresses(&self) -> Result<Vec<(u32, IpAddr, u8)>, KernelError> {
        let all = dump(|| self.handle.address().dump().execute()).await;
        let all = all.or_else(refused("list addresses"))?;
        let one = |message: rtnetlink::packet_route::address::AddressMessage| {
            let find = |local: bool| {
                message.attributes.iter().find_map(|attribute| match attribute {
                    AddressAttribute::Local(address) if local => Some(*address),
                    AddressAttribute::Address(address) if !local => Some(*address),
                    _ => None,
                })
            };
            // On point-to-point links the second address is that of the other end.
            let address = find(true).or_else(|| find(false))?;
            Some((message.header.index, address, message.header.prefix_len))
        };
        Ok(all.into_iter().filter_map(one).collect())
    }

    /// All routes of the main table.
    pub(crate) async fn routes(&self) -> Result<Vec<Route>, KernelError> {
        Ok(self.route_messages().await?.iter().filter_map(route).collect())
    }

    /// Removes the chosen routes of the main table.
    pub(crate) async fn drop_routes(&self, is_chosen: impl Fn(&Route) -> bool) -> Result<(), KernelError> {
        for message in self.route_messages().await? {
            let Some(Route { to: (to, bits), .. }) = route(&message).filter(&is_chosen) else { continue };
            match self.handle.route().del(message).execute().await {
                // It vanished with its link.
                Err(Error::NetlinkError(e)) if Errno::from_io_error(&e.to_io()) == Some(Errno::SRCH) => {}
                ended => ended.or_else(refused(format!("remove the route to {to}/{bits}")))?,
            }
        }
        Ok(())
    }

    /// Adds a route to one address, over the link that has the address `own`. Does nothing if no link has it.
    pub(crate) async fn add_host_route(&self, to: Ipv4Addr, own: Ipv4Addr) -> Result<(), KernelError> {
        let carrier = self.addresses().await?.into_iter().find(|(_, address, _)| *address == IpAddr::V4(own));
        let Some((index, ..)) = carrier else { return Ok(()) };
        let add = self.handle.route().add(on_link(Subnet::host(to), index).build());
        add.execute().await.or_else(refused(format!("add a route to {to}")))
    }

    /// Removes all routes of [`Self::add_host_route`].
    pub(crate) async fn drop_host_routes(&self) -> Result<(), KernelError> {
        self.drop_routes(|route| route.ours && route.to.1 == 32).await
    }

    async fn route_messages(&self) -> Result<Vec<RouteMessage>, KernelError> {
        let mut routes = Vec::new();
        for family in [AddressFamily::Inet, AddressFamily::Inet6] {
            let all = dump(|| self.handle.route().dump().match_family(family).execute()).await;
            routes.extend(all.or_else(refused("list routes"))?);
        }
        Ok(routes)
    }

    /// The state of the pod network on the host with this address.
    pub(crate) async fn read(&self, own: Ipv4Addr) -> Result<Actual, KernelError> {
        let links = self.links().await?;
        let addresses = self.addresses().await?;
        let routes = self.routes().await?;
        let device = links.iter().find(|link| link.name == DEVICE);
        let carrier = addresses.iter().find(|(_, address, _)| *address == IpAddr::V4(own));
        let link_mtu =
            carrier.and_then(|(index, ..)| links.iter().find(|link| link.index == *index)).map(|l| l.mtu);
        let mut actual = Actual { link_mtu, ..Actual::default() };
        let bridge = links.iter().find(|link| link.name == BRIDGE).map(|link| link.index);
        for route in &routes {
            let (IpAddr::V4(to), bits) = route.to else { continue };
            let subnet = Subnet { address: to, bits };
            if route.ours && route.unreachable && subnet == LINK_LOCAL {
                actual.overlay.blocks_link_local = true;
                continue;
            }
            let on_device = device.is_some_and(|device| route.link == Some(device.index));
            match (on_device, route.via) {
                (true, Some(IpAddr::V4(via))) => drop(actual.overlay.routes.insert(subnet, via)),
                // The route of the device's own address.
                (true, _) => {}
                (false, _) if bridge.is_some() && route.link == bridge => {}
                (false, _) => {
                    let name = route.link.and_then(|index| links.iter().find(|link| link.index == index));
                    let name = name.map_or_else(|| "no link".to_owned(), |link| link.name.clone());
                    actual.foreign.insert((subnet, name));
                }
            }
        }
        if let Some(device) = device {
            actual.overlay.device = Some((device.vxlan, LinkState { mtu: device.mtu, up: device.up }));
            let own = addresses.iter().filter(|(index, ..)| *index == device.index);
            actual.overlay.addresses = own
                .filter_map(|(_, address, bits)| match address {
                    IpAddr::V4(address) => Some(Subnet { address: *address, bits: *bits }),
                    IpAddr::V6(_) => None,
                })
                .collect();
            self.read_peers(device.index, &mut actual.overlay).await?;
        }
        Ok(actual)
    }

    async fn read_peers(&self, device: u32, overlay: &mut Overlay) -> Result<(), KernelError> {
        for message in self.neighbours(AddressFamily::Bridge, device).await? {
            if let (Some(mac), Some(to)) = (hardware(&message), destination(&message)) {
                overlay.forwards.insert((mac, to));
            }
        }
        for message in self.neighbours(AddressFamily::Inet, device).await? {
            let permanent = message.header.state == NeighbourState::Permanent;
            if let (true, Some(mac), Some(of)) = (permanent, hardware(&message), destination(&message)) {
                overlay.neighbours.insert(of, mac);
            }
        }
        Ok(())
    }

    async fn neighbours(
        &self,
        family: AddressFamily,
        device: u32,
    ) -> Result<Vec<NeighbourMessage>, KernelError> {
        let all = dump(|| self.handle.neighbour().dump().match_family(family).execute()).await;
        let all = all.or_else(refused("list neighbours"))?;
        let of = |m: &NeighbourMessage| m.header.ifindex == device && m.header.family == family;
        Ok(all.into_iter().filter(of).collect())
    }

    /// Whether qb's route makes link-local addresses unreachable.
    pub(crate) async fn blocks_link_local(&self) -> Result<bool, KernelError> {
        let to = (IpAddr::V4(LINK_LOCAL.address), LINK_LOCAL.bits);
        Ok(self.routes().await?.iter().any(|route| route.ours && route.unreachable && route.to == to))
    }

    /// Makes one change.
    pub(crate) async fn apply(&self, change: &Change) -> Result<(), KernelError> {
        let doing = || format!("{change:?}");
        let result = match change {
            Change::MakeDevice(kind) => self.handle.link().add(device(kind)).execute().await,
            Change::BlockLinkLocal(on) => {
                let route = link_local_block();
                let routes = self.handle.route();
                if *on { routes.add(route).execute().await } else { routes.del(route).execute().await }
            }
            change => {
                let links = self.links().await?;
                // The device vanished meanwhile, with everything that belongs to it.
                let Some(link) = links.iter().find(|link| link.name == DEVICE) else { return Ok(()) };
                self.apply_on(link.index, change).await
            }
        };
        result.or_else(refused(doing()))
    }

    async fn apply_on(&self, index: u32, change: &Change) -> Result<(), Error> {
        match change {
            Change::MakeDevice(_) | Change::BlockLinkLocal(_) => Ok(()),
            Change::DropDevice => self.handle.link().del_ifindex(index).execute().await,
            Change::SetState(running) => {
                let message = LinkUnspec::new_with_ifindex(index).mtu(running.mtu);
                let message = if running.up { message.up() } else { message.down() };
                self.handle.link().change(message.build()).execute().await
            }
            Change::AddAddress(Subnet { address, bits }) => {
                self.handle.address().add_ip(index, IpAddr::V4(*address), *bits).execute().await
            }
            Change::DropAddress(Subnet { address, bits }) => {
                self.handle.address().del_ip(index, IpAddr::V4(*address), *bits).execute().await
            }
            Change::AddForward(mac, to) => {
                self.handle.neighbour().add(forward(index, mac, *to)).execute().await
            }
            Change::DropForward(mac, to) => {
                self.handle.neighbour().del(forward(index, mac, *to)).execute().await
            }
            Change::SetNeighbour(of, mac) => {
                let neighbour = NeighbourMessageBuilder::new().ifindex(index).destination(IpAddr::V4(*of));
                self.handle.neighbour().replace(neighbour.link_layer_address(&mac.0).build()).execute().await
            }
            Change::DropNeighbour(of) => {
                self.handle.neighbour().del_neigh(index, IpAddr::V4(*of)).execute().await
            }
            Change::SetRoute(to, via) => {
                let route = on_link(*to, index).gateway(*via).onlink().build();
                self.handle.route().replace(route).execute().await
            }
            Change::DropRoute(to) => self.handle.route().del(on_link(*to, index).build()).execute().await,
        }
    }

    /// Removes a link, if it exists.
    pub(crate) async fn drop_link(&self, name: &str) -> Result<(), KernelError> {
        let links = self.links().await?;
        let Some(link) = links.iter().find(|link| link.name == name) else { return Ok(()) };
        match self.handle.link().del_ifindex(link.index).execute().await {
            // It vanished with its network namespace.
            Err(Error::NetlinkError(e)) if Errno::from_io_error(&e.to_io()) == Some(Errno::NODEV) => Ok(()),
            ended => ended.or_else(refused(format!("remove the link {name}"))),
        }
    }
}

/// Names of the ports of a bridge.
pub(crate) fn ports(links: &[Link], bridge: &str) -> BTreeSet<String> {
    let index = links.iter().find(|link| link.name == bridge).map(|link| link.index);
    let of = links.iter().filter(|link| index.is_some() && link.master == index);
    of.map(|link| link.name.clone()).collect()
}

#[cfg(all(test, feature = "lab"))]
#[path = "kernel_tests.rs"]
mod as_root;
