//! Builds and parses netlink messages.

use std::net::{IpAddr, Ipv4Addr};

use rtnetlink::packet_route::AddressFamily;
use rtnetlink::packet_route::link::{
    InfoData, InfoKind, InfoVxlan, LinkAttribute, LinkFlags, LinkInfo, LinkMessage,
};
use rtnetlink::packet_route::neighbour::{
    NeighbourAddress, NeighbourAttribute, NeighbourFlags, NeighbourMessage,
};
use rtnetlink::packet_route::route::{
    RouteAddress, RouteAttribute, RouteHeader, RouteMessage, RouteProtocol, RouteType,
};
use rtnetlink::{LinkVxlan, NeighbourMessageBuilder, RouteMessageBuilder};

use crate::network::kernel::{Link, Route};
use crate::network::plan::{DEVICE, LINK_LOCAL, Mac, Subnet, Vxlan};

/// The protocol number of qb's routes. Nobody else uses it, so that it identifies them.
const PROTOCOL: RouteProtocol = RouteProtocol::Other(113);
/// Low priority: every other route of the host wins.
const BLOCK_PRIORITY: u32 = 4096;

pub(super) fn on_link(to: Subnet, index: u32) -> RouteMessageBuilder<Ipv4Addr> {
    let route = RouteMessageBuilder::<Ipv4Addr>::new_static().destination_prefix(to.address, to.bits);
    route.output_interface(index).protocol(PROTOCOL)
}

pub(super) fn link_local_block() -> RouteMessage {
    let route = RouteMessageBuilder::<Ipv4Addr>::new_static();
    let route = route.destination_prefix(LINK_LOCAL.address, LINK_LOCAL.bits).kind(RouteType::Unreachable);
    route.protocol(PROTOCOL).priority(BLOCK_PRIORITY).build()
}

pub(super) fn device(kind: &Vxlan) -> LinkMessage {
    let link = LinkVxlan::new(DEVICE, kind.id).port(kind.port).local(kind.local).learning(kind.learning);
    link.address(kind.mac.0.to_vec()).build()
}

/// Where the device sends the frames for `mac`. The entry never expires, and belongs to the device itself.
pub(super) fn forward(index: u32, mac: &Mac, to: Ipv4Addr) -> NeighbourMessage {
    let entry = NeighbourMessageBuilder::new()
        .family(AddressFamily::Bridge)
        .ifindex(index)
        .flags(NeighbourFlags::Own);
    entry.link_layer_address(&mac.0).destination(IpAddr::V4(to)).build()
}

pub(super) fn hardware(message: &NeighbourMessage) -> Option<Mac> {
    message.attributes.iter().find_map(|attribute| match attribute {
        NeighbourAttribute::LinkLayerAddress(bytes) => Some(Mac(bytes.as_slice().try_into().ok()?)),
        _ => None,
    })
}

pub(super) fn destination(message: &NeighbourMessage) -> Option<Ipv4Addr> {
    message.attributes.iter().find_map(|attribute| match attribute {
        NeighbourAttribute::Destination(NeighbourAddress::Inet(address)) => Some(*address),
        // In frames of a device the address has no family.
        NeighbourAttribute::Destination(NeighbourAddress::Other(bytes)) => {
            Some(Ipv4Addr::from(<[u8; 4]>::try_from(bytes.as_slice()).ok()?))
        }
        _ => None,
    })
}

pub(super) fn link(message: LinkMessage) -> Link {
    let mut link = Link {
        index: message.header.index,
        name: String::new(),
        kind: String::new(),
        master: None,
        mtu: 0,
        up: message.header.flags.contains(LinkFlags::Up),
        vxlan: None,
    };
    let (mut mac, mut data) = (None, None);
    for attribute in message.attributes {
        match attribute {
            LinkAttribute::IfName(name) => link.name = name,
            LinkAttribute::Mtu(mtu) => link.mtu = mtu,
            LinkAttribute::Controller(index) => link.master = Some(index),
            LinkAttribute::Address(bytes) => mac = bytes.try_into().ok().map(Mac),
            LinkAttribute::LinkInfo(infos) => {
                for info in infos {
                    match info {
                        LinkInfo::Kind(kind) => link.kind = kind_name(&kind),
                        LinkInfo::Data(InfoData::Vxlan(parts)) => data = Some(parts),
                        _ => {}
                    }
                }
            }
            _ => {}
        }
    }
    link.vxlan = mac.zip(data).and_then(|(mac, data)| vxlan(mac, &data));
    link
}

fn kind_name(kind: &InfoKind) -> String {
    kind.to_string()
}

fn vxlan(mac: Mac, parts: &[InfoVxlan]) -> Option<Vxlan> {
    let (mut id, mut port, mut local, mut learning) = (None, None, None, false);
    for part in parts {
        match part {
            InfoVxlan::Id(is) => id = Some(*is),
            InfoVxlan::Port(is) => port = Some(*is),
            InfoVxlan::Local(is) => local = Some(*is),
            InfoVxlan::Learning(is) => learning = *is,
            _ => {}
        }
    }
    Some(Vxlan { id: id?, port: port?, local: local?, learning, mac })
}

pub(super) fn route(message: &RouteMessage) -> Option<Route> {
    let header = &message.header;
    let mut table = u32::from(header.table);
    let v4 = header.address_family == AddressFamily::Inet;
    let nowhere = if v4 { IpAddr::V4(Ipv4Addr::UNSPECIFIED) } else { "::".parse().ok()? };
    let mut route = Route {
        to: (nowhere, header.destination_prefix_length),
        via: None,
        link: None,
        ours: header.protocol == PROTOCOL,
        protocol: header.protocol.into(),
        unreachable: header.kind == RouteType::Unreachable,
    };
    for attribute in &message.attributes {
        match attribute {
            RouteAttribute::Destination(to) => route.to.0 = address(to)?,
            RouteAttribute::Gateway(via) => route.via = address(via),
            RouteAttribute::Oif(index) => route.link = Some(*index),
            RouteAttribute::Table(is) => table = *is,
            _ => {}
        }
    }
    (table == u32::from(RouteHeader::RT_TABLE_MAIN)).then_some(route)
}

fn address(of: &RouteAddress) -> Option<IpAddr> {
    match of {
        RouteAddress::Inet(address) => Some(IpAddr::V4(*address)),
        RouteAddress::Inet6(address) => Some(IpAddr::V6(*address)),
        _ => None,
    }
}
