//! Devices, addresses, routes and neighbours: one request, one answer, in the namespace the socket was opened in.
//!
//! Blocking on purpose: an answer takes microseconds, and the same code serves the threads that enter containers.

mod addresses;
mod floating;
pub mod inbound;
pub mod inventory;
pub(crate) mod namespace;
pub(crate) mod netfilter;
mod netlink6;
pub(crate) mod outbound;
pub(crate) mod rules;
pub(crate) mod sockets;
pub(crate) mod watch;

use std::collections::HashMap;
use std::io;
use std::net::Ipv4Addr;

use libc::NETLINK_ROUTE;
use netlink_packet_route::link::{
    InfoData, InfoVxlan, LinkAttribute, LinkFlags, LinkInfo, LinkMessage, LinkXdp, XdpAttached,
};
use netlink_packet_route::neighbour::{
    NeighbourAddress, NeighbourAttribute, NeighbourExtFlags, NeighbourMessage, NeighbourState,
};
use netlink_packet_route::route::{RouteAddress, RouteAttribute, RouteMessage, RouteProtocol};
use netlink_packet_route::{AddressFamily, RouteNetlinkMessage};
use rtnetlink::packet_core::{
    Emitable, NLM_F_ACK, NLM_F_CREATE, NLM_F_DUMP, NLM_F_EXCL, NLM_F_REPLACE, NLM_F_REQUEST, NetlinkMessage,
    NetlinkPayload,
};
use rtnetlink::sys::{Socket, SocketAddr};
use rtnetlink::{LinkUnspec, RouteMessageBuilder};

use crate::error::{Attempt, KernelError};

/// Marks routes as ours (`ip route show proto 114`); 114 is `r`, used by nobody in iproute2's table.
pub(crate) const ROUTE_PROTOCOL: u8 = 114;

/// One netlink socket, bound to the namespace it was opened in.
pub struct Netlink {
    socket: Socket,
    sequence: u32,
}

/// What we ask of a device.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Device {
    pub index: u32,
    pub name: String,
    pub(crate) alias: String,
    pub mtu: u32,
    pub mac: Vec<u8>,
    /// What made it: `veth`, `vlan`, `bond`, …; empty for a network card.
    pub kind: String,
    /// Index of the other end of a pair, in its own namespace.
    pub(crate) peer_index: u32,
    /// Id by which this namespace knows the other end's (`ip netns list-id`), plus 1; 0 = it is this one, or unknown.
    pub(crate) peer_netns_id: u32,
    pub(crate) is_up: bool,
    /// Index of the bridge or bond that this device is a port of; 0 = none.
    pub controller: u32,
    /// The UDP port of a VXLAN device; otherwise 0.
    pub(crate) vxlan_port: u16,
}

/// An XDP program on a device.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct XdpSeen {
    pub program_id: u32,
    /// Not in the driver.
    pub is_generic: bool,
}

/// Where the kernel would send a packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct NextHop {
    pub interface: u32,
    /// The gateway, or the destination itself when it is on the link.
    pub address: Ipv4Addr,
}

impl Netlink {
    /// Opens the socket in the calling thread's namespace.
    pub fn open() -> io::Result<Netlink> {
        let socket = Socket::new(NETLINK_ROUTE)?;
        socket.bind_auto()?;
        socket.connect(&SocketAddr::new(0, 0))?;
        Ok(Netlink { socket, sequence: 0 })
    }

    /// Every device of the namespace.
    pub fn devices(&mut self) -> io::Result<Vec<Device>> {
        let answer = self.request(RouteNetlinkMessage::GetLink(LinkMessage::default()), NLM_F_DUMP)?;
        Ok(answer.into_iter().filter_map(as_device).collect())
    }

    /// The device of that name, if there is one.
    pub fn device(&mut self, name: &str) -> io::Result<Option<Device>> {
        let message = LinkUnspec::new_with_name(name).build();
        match self.request(RouteNetlinkMessage::GetLink(message), 0) {
            Ok(answer) => Ok(answer.into_iter().find_map(as_device)),
            Err(e) if e.raw_os_error() == Some(libc::ENODEV) => Ok(None),
            Err(e) => Err(e),
        }
    }

    /// The XDP program on a device.
    pub fn xdp(&mut self, name: &str) -> io::Result<Option<XdpSeen>> {
        let message = LinkUnspec::new_with_name(name).build();
        let answer = self.request(RouteNetlinkMessage::GetLink(message), 0)?;
        let mut seen = XdpSeen { program_id: 0, is_generic: false };
        for message in answer {
            let RouteNetlinkMessage::NewLink(link) = message else { continue };
            for attribute in link.attributes {
                let LinkAttribute::Xdp(parts) = attribute else { continue };
                for part in parts {
                    match part {
                        LinkXdp::ProgId(id) => seen.program_id = id,
                        LinkXdp::Attached(how) => seen.is_generic = how == XdpAttached::SocketBuffer,
                        _ => {}
                    }
                }
            }
        }
        Ok((seen.program_id != 0).then_some(seen))
    }

    pub(crate) fn create(&mut self, message: LinkMessage) -> io::Result<()> {
        self.order(RouteNetlinkMessage::NewLink(message), NLM_F_CREATE | NLM_F_EXCL)
    }

    /// Changes what `message` names (MTU, alias, MAC, up) of an existing device.
    pub(crate) fn set(&mut self, message: LinkMessage) -> io::Result<()> {
        self.order(RouteNetlinkMessage::SetLink(message), 0)
    }

    /// Deletes a device; gone already is fine.
    pub(crate) fn delete(&mut self, name: &str) -> io::Result<()> {
        let message = LinkUnspec::new_with_name(name).build();
        ignoring(&[libc::ENODEV], self.order(RouteNetlinkMessage::DelLink(message), 0))
    }

    /// A route to `destination`/`prefix` through `gateway` on a device, without asking whether the gateway is there.
    pub(crate) fn add_route(
        &mut self,
        destination: (Ipv4Addr, u8),
        gateway: Ipv4Addr,
        interface: u32,
        source: Option<Ipv4Addr>,
    ) -> io::Result<()> {
        let mut route = RouteMessageBuilder::<Ipv4Addr>::new_static()
            .destination_prefix(destination.0, destination.1)
            .gateway(gateway)
            .output_interface(interface)
            .protocol(RouteProtocol::from(ROUTE_PROTOCOL))
            .onlink();
        if let Some(source) = source {
            route = route.pref_source(source);
        }
        self.order(RouteNetlinkMessage::NewRoute(route.build()), NLM_F_CREATE | NLM_F_REPLACE)
    }

    pub(crate) fn delete_route(&mut self, route: RouteMessage) -> io::Result<()> {
        ignoring(&[libc::ESRCH], self.order(RouteNetlinkMessage::DelRoute(route), 0))
    }

    /// Routes of the main table that we made, with their destinations.
    pub(crate) fn our_routes(&mut self) -> io::Result<Vec<((Ipv4Addr, u8), RouteMessage)>> {
        let query = RouteMessageBuilder::<Ipv4Addr>::new_static().build();
        let answer = self.request(RouteNetlinkMessage::GetRoute(query), NLM_F_DUMP)?;
        let mut found = Vec::new();
        for message in answer {
            let RouteNetlinkMessage::NewRoute(route) = message else { continue };
            if route.header.protocol != RouteProtocol::from(ROUTE_PROTOCOL) {
                continue;
            }
            found.push((destination_of(&route), route));
        }
        Ok(found)
    }

    /// Where the kernel would send a packet to `destination` now.
    pub fn next_hop(&mut self, destination: Ipv4Addr) -> io::Result<NextHop> {
        let query = RouteMessageBuilder::<Ipv4Addr>::new_static().destination_prefix(destination, 32).build();
        let answer = self.request(RouteNetlinkMessage::GetRoute(query), 0)?;
        let mut hop = NextHop { interface: 0, address: destination };
        for message in answer {
            let RouteNetlinkMessage::NewRoute(route) = message else { continue };
            for attribute in route.attributes {
                match attribute {
                    RouteAttribute::Oif(index) => hop.interface = index,
                    RouteAttribute::Gateway(RouteAddress::Inet(ip)) => hop.address = ip,
                    _ => {}
                }
            }
        }
        if hop.interface == 0 { Err(io::Error::other("the kernel returned no interface")) } else { Ok(hop) }
    }

    /// The MACs of v4 neighbours that packets may be sent to now.
    pub(crate) fn neighbours(&mut self) -> io::Result<HashMap<NextHop, [u8; 6]>> {
        let mut query = NeighbourMessage::default();
        query.header.family = AddressFamily::Inet;
        let answer = self.request(RouteNetlinkMessage::GetNeighbour(query), NLM_F_DUMP)?;
        let mut found = HashMap::new();
        for message in answer {
            let RouteNetlinkMessage::NewNeighbour(neighbour) = message else { continue };
            found.extend(as_neighbour(&neighbour));
        }
        Ok(found)
    }

    /// A neighbour that never expires and is never asked for.
    pub(crate) fn add_permanent_neighbour(&mut self, interface: u32, ip: Ipv4Addr, mac: [u8; 6]) -> io::Result<()> {
        let mut message = neighbour(interface, ip, NeighbourState::Permanent);
        message.attributes.push(NeighbourAttribute::LinkLayerAddress(mac.to_vec()));
        self.order(RouteNetlinkMessage::NewNeighbour(message), NLM_F_CREATE | NLM_F_REPLACE)
    }

    /// A neighbour the kernel resolves and keeps fresh by itself (NTF_EXT_MANAGED, Linux 5.16).
    pub(crate) fn add_managed_neighbour(&mut self, hop: NextHop) -> io::Result<()> {
        let mut message = neighbour(hop.interface, hop.address, NeighbourState::empty());
        message.attributes.push(NeighbourAttribute::ExtFlags(NeighbourExtFlags::Managed));
        self.order(RouteNetlinkMessage::NewNeighbour(message), NLM_F_CREATE | NLM_F_REPLACE)
    }

    pub(crate) fn delete_neighbour(&mut self, hop: NextHop) -> io::Result<()> {
        let message = neighbour(hop.interface, hop.address, NeighbourState::empty());
        ignoring(&[libc::ENOENT], self.order(RouteNetlinkMessage::DelNeighbour(message), 0))
    }

    pub(super) fn order(&mut self, payload: RouteNetlinkMessage, flags: u16) -> io::Result<()> {
        self.request(payload, NLM_F_ACK | flags).map(drop)
    }

    /// Sends one message and collects its answers, up to the acknowledgement or the end of the dump.
    pub(super) fn request(&mut self, payload: RouteNetlinkMessage, flags: u16) -> io::Result<Vec<RouteNetlinkMessage>> {
        self.sequence = self.sequence.wrapping_add(1);
        let mut message = NetlinkMessage::from(payload);
        message.header.flags = NLM_F_REQUEST | flags;
        message.header.sequence_number = self.sequence;
        let mut bytes = Vec::new();
        message.emit(&mut bytes).map_err(io::Error::other)?;
        self.socket.send(&bytes, 0)?;
        self.collect(flags & (NLM_F_ACK | NLM_F_DUMP) != 0)
    }

    /// `until_end`: the answer ends with an acknowledgement or a "done"; otherwise it is one message.
    fn collect(&mut self, until_end: bool) -> io::Result<Vec<RouteNetlinkMessage>> {
        let mut answers = Vec::new();
        loop {
            let (bytes, _) = self.socket.recv_from_full()?;
            let mut rest = bytes.as_slice();
            while !rest.is_empty() {
                let message = NetlinkMessage::<RouteNetlinkMessage>::deserialize(rest).map_err(io::Error::other)?;
                let advance = (message.header.length as usize).next_multiple_of(4).min(rest.len());
                rest = &rest[advance.max(1)..];
                if message.header.sequence_number != self.sequence {
                    continue;
                }
                match message.payload {
                    NetlinkPayload::Error(e) if !e.is_ack() => return Err(e.to_io()),
                    NetlinkPayload::Error(_) | NetlinkPayload::Done(_) => return Ok(answers),
                    NetlinkPayload::InnerMessage(inner) => answers.push(inner),
                    _ => {}
                }
            }
            if !until_end && !answers.is_empty() {
                return Ok(answers);
            }
        }
    }
}

fn as_device(message: RouteNetlinkMessage) -> Option<Device> {
    let RouteNetlinkMessage::NewLink(link) = message else { return None };
    let is_up = link.header.flags.contains(LinkFlags::Up);
    let mut device = Device { index: link.header.index, is_up, ..Device::default() };
    for attribute in link.attributes {
        match attribute {
            LinkAttribute::IfName(name) => device.name = name,
            LinkAttribute::IfAlias(alias) => device.alias = alias,
            LinkAttribute::Mtu(mtu) => device.mtu = mtu,
            LinkAttribute::Address(mac) => device.mac = mac,
            LinkAttribute::Controller(index) => device.controller = index,
            LinkAttribute::Link(index) => device.peer_index = index,
            // The kernel gives it when a pair spans two namespaces; -1 = none.
            LinkAttribute::LinkNetNsId(id) => device.peer_netns_id = u32::try_from(id).map_or(0, |id| id + 1),
            LinkAttribute::LinkInfo(parts) => (device.kind, device.vxlan_port) = (kind_of(&parts), vxlan_port(&parts)),
            _ => {}
        }
    }
    Some(device)
}

/// Where it is and its MAC, if the kernel would send to it without asking first.
fn as_neighbour(neighbour: &NeighbourMessage) -> Option<(NextHop, [u8; 6])> {
    use NeighbourState as State;
    if ![State::Reachable, State::Stale, State::Delay, State::Probe, State::Permanent].contains(&neighbour.header.state)
    {
        return None;
    }
    let (mut address, mut mac) = (None, None);
    for attribute in &neighbour.attributes {
        match attribute {
            NeighbourAttribute::Destination(NeighbourAddress::Inet(ip)) => address = Some(*ip),
            NeighbourAttribute::LinkLayerAddress(bytes) => mac = bytes.as_slice().try_into().ok(),
            _ => {}
        }
    }
    Some((NextHop { interface: neighbour.header.ifindex, address: address? }, mac?))
}

/// What made a device, as `ip -d link` says it.
fn kind_of(parts: &[LinkInfo]) -> String {
    let kind = parts.iter().find_map(|part| match part {
        LinkInfo::Kind(kind) => Some(kind.to_string()),
        _ => None,
    });
    kind.unwrap_or_default()
}

fn vxlan_port(parts: &[LinkInfo]) -> u16 {
    let port = |option: &InfoVxlan| if let InfoVxlan::Port(port) = option { Some(*port) } else { None };
    let of_part = |part: &LinkInfo| match part {
        LinkInfo::Data(InfoData::Vxlan(options)) => options.iter().find_map(port),
        _ => None,
    };
    parts.iter().find_map(of_part).unwrap_or(0)
}

fn destination_of(route: &RouteMessage) -> (Ipv4Addr, u8) {
    let ip = route.attributes.iter().find_map(|a| match a {
        RouteAttribute::Destination(RouteAddress::Inet(ip)) => Some(*ip),
        _ => None,
    });
    (ip.unwrap_or(Ipv4Addr::UNSPECIFIED), route.header.destination_prefix_length)
}

fn neighbour(interface: u32, ip: Ipv4Addr, state: NeighbourState) -> NeighbourMessage {
    let mut message = NeighbourMessage::default();
    message.header.family = AddressFamily::Inet;
    message.header.ifindex = interface;
    message.header.state = state;
    message.attributes.push(NeighbourAttribute::Destination(NeighbourAddress::Inet(ip)));
    message
}

/// Errors that mean "already as wanted".
pub(super) fn ignoring(codes: &[i32], result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(e) if e.raw_os_error().is_some_and(|code| codes.contains(&code)) => Ok(()),
        other => other,
    }
}

pub(crate) fn existing(netlink: &mut Netlink, name: &str) -> Result<Device, KernelError> {
    netlink
        .device(name)
        .attempt(|| format!("look up device {name}"))?
        .ok_or_else(|| KernelError::Unusable(format!("device {name} does not exist on this host")))
}
