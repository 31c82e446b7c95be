//! One packet through this host: from a container's socket on, or from where it comes in at an uplink. [`super::hop`] is its
//! way through one program.

use std::net::{IpAddr, Ipv4Addr};

use remuda_abi::addr::{PROTO_ICMP, PROTO_ICMP6, PROTO_TCP, PROTO_UDP};
use remuda_abi::endpoint::{Local, LocalKey};
use remuda_abi::names::{map, program};
use remuda_abi::socket::SocketEndpoint;
use remuda_api::see::{Begin, Dial, Hop, Step, TraceVerdict};
use remuda_ebpf::live::Live;
use remuda_ebpf::socket;

use super::names::{Held, ip_of};
use super::packet::{self, Tuple};
use super::scene::{Scene, be, devices, host};
use super::{early, hop, words};
use crate::action::in_prefix;
use crate::kernel::live::LiveMaps;
use crate::kernel::netlink::Device;

/// Where a made-up source port is looked for: beyond what most kernels give to their own sockets.
const SOURCE_PORTS: std::ops::Range<u16> = 61_000..65_000;

/// The way of a packet on this host. Errors say what is missing, and what there is instead.
pub(crate) fn trace(scene: &Scene, begin: &Begin) -> Result<Vec<Hop>, String> {
    match begin {
        Begin::Container { container, packet } => from_container(scene, container, packet),
        Begin::Outside { client, packet } => from_outside(scene, client, packet),
        Begin::Arrives { packet } => {
            let sender = |bytes: &[u8]| hop::native_peer(scene, bytes.get(6..12));
            let bytes = packet::unhex(packet).filter(|bytes| packet::is_whole(bytes) || sender(bytes).is_some());
            let bytes = bytes.ok_or("expected a tunnel packet in hexadecimal")?;
            // In an encrypted fleet, a tunnel packet arrives at the WireGuard device.
            let ifindex = match host(scene)?.wireguard_send_ifindex {
                0 => sender(&bytes).map_or(uplink(scene)?.index, |(_, ifindex)| ifindex),
                ifindex => ifindex,
            };
            Ok(vec![hop::through(scene, program::UPLINK_INGRESS, bytes, ifindex)?])
        }
    }
}

fn from_container(scene: &Scene, container: &str, dial: &Dial) -> Result<Vec<Hop>, String> {
    let (ip, stack) = source(scene, container)?;
    let key = LocalKey { vni: host(scene)?.vni, ip_be: be(ip) };
    let local: Local = scene
        .maps
        .value(map::LOCAL4, &key)
        .ok_or_else(|| format!("{container} is not connected to the network: see `remuda inspect {container}`"))?;
    let dst = super::resolve::address(scene.assignment, &dial.to, stack)?;
    let src = match (dst, scene.names.prefix6) {
        (IpAddr::V4(_), _) => ip.into(),
        (IpAddr::V6(_), Some(prefix)) => in_prefix(prefix, ip).into(),
        (IpAddr::V6(_), None) => return Err(NO_IPV6.to_owned()),
    };
    let mut tuple = tuple(scene, src, dst, dial)?;
    let mut hops = Vec::new();
    if let Some(hop) = at_socket(scene, local.id, &mut tuple)? {
        let is_refused = hop.verdict == TraceVerdict::Refused;
        hops.push(hop);
        if is_refused {
            return Ok(hops);
        }
    }
    hops.push(hop::through(scene, program::ENDPOINT, packet::from_endpoint(ip, &tuple), local.ifindex)?);
    Ok(hops)
}
const NO_IPV6: &str = "IPv6 is not enabled in this fleet: enable it with `remuda server --ipv6-prefix auto`";

/// The address of a container of this host, and its stack or namespace.
fn source<'a>(scene: &Scene<'a>, container: &'a str) -> Result<(Ipv4Addr, &'a str), String> {
    let assignment = scene.assignment;
    if let Some(record) = assignment.containers.iter().find(|record| record.name == container) {
        let mode = &record.network_mode;
        let shared =
            |_| format!("{container} has no address of its own (network mode {mode}): it sends traffic as its host");
        return Ok((record.ip.parse().map_err(shared)?, &record.stack));
    }
    let absent = || format!("container {container} is not on this host");
    let Some((namespace, _)) = container.split_once('/') else { return Err(absent()) };
    let endpoint = assignment.endpoints.iter().find(|e| super::resolve::container_name(&e.name) == container);
    match endpoint.ok_or_else(absent)? {
        remote if remote.node_id != assignment.node_id => {
            Err(format!("{}: run the trace on {}", absent(), scene.names.host(remote.node_id as u16)))
        }
        local => Ok((local.ip.parse().map_err(|_| format!("{container} has no address yet"))?, namespace)),
    }
}

/// By XDP first, where an uplink has it.
fn from_outside(scene: &Scene, client: &str, dial: &Dial) -> Result<Vec<Hop>, String> {
    let src = address(client)?;
    let dst = if dial.to.is_empty() {
        own_address(scene, src)?
    } else {
        super::resolve::address(scene.assignment, &dial.to, "")?
    };
    let tuple = tuple(scene, src, dst, dial)?;
    let mut hops = at_uplink(scene, packet::from_outside(&tuple))?;
    if let Some(first) = hops.first_mut() {
        first.steps.extend(ejections(scene, &tuple));
    }
    Ok(hops)
}

/// The destination's ejected containers and canary weights.
fn ejections(scene: &Scene, tuple: &Tuple) -> impl Iterator<Item = Step> + use<> {
    let address = scene.names.inside(tuple.dst).map_or(tuple.dst, IpAddr::V4);
    let notes = remuda_agent_balance::backends::explain(scene.assignment, address, tuple.dst_port);
    notes.into_iter().map(|says| Step { says, map: None, entry: None })
}

fn at_uplink(scene: &Scene, mut bytes: Vec<u8>) -> Result<Vec<Hop>, String> {
    let uplink = uplink(scene)?;
    // XDP serves only frames for the uplink's own MAC address.
    bytes.iter_mut().zip(&uplink.mac).take(6).for_each(|(to, from)| *to = *from);
    let mut hops = Vec::new();
    if scene.maps.has_xdp(&uplink) {
        let hop = early::through(scene, &bytes, &uplink)?;
        let is_left_to_tc = hop.verdict == TraceVerdict::Passed;
        hops.push(hop);
        if !is_left_to_tc {
            return Ok(hops);
        }
    }
    hops.push(hop::through(scene, program::UPLINK_INGRESS, bytes, uplink.index)?);
    Ok(hops)
}

/// Where published ports answer on this host, for a client of this family.
fn own_address(scene: &Scene, client: IpAddr) -> Result<IpAddr, String> {
    let own = scene.assignment.nodes.iter().find(|node| node.id == scene.assignment.node_id);
    let all = own.iter().flat_map(|node| std::iter::once(&node.underlay_ip).chain(&node.frontend_ips));
    let found = all.filter_map(|ip| ip.parse().ok()).find(|ip: &IpAddr| ip.is_ipv4() == client.is_ipv4());
    found.ok_or_else(|| format!("{} has no address that {client} can connect to: specify one", scene.names.host))
}

fn uplink(scene: &Scene) -> Result<Device, String> {
    let uplink = devices()?.into_iter().find(|device| scene.uplinks.contains(&device.name));
    uplink.ok_or_else(|| "this host has no uplink for incoming packets".to_owned())
}

/// What the socket hooks make of it: they cannot be run for a trial, so the library decides with their maps. None:
/// nothing is dialled, as with a ping.
fn at_socket(scene: &Scene, endpoint_id: u32, tuple: &mut Tuple) -> Result<Option<Hop>, String> {
    if !matches!(tuple.protocol, PROTO_TCP | PROTO_UDP) {
        return Ok(None);
    }
    let sockets: Vec<(u64, SocketEndpoint)> =
        scene.maps.entries(map::NETNS).map_err(|error| format!("read map NETNS: {error}"))?;
    let Some((_, owner)) = sockets.into_iter().find(|(_, owner)| owner.endpoint_id == endpoint_id) else {
        return Err("the socket hooks do not handle this network namespace: packets are sent unchanged".to_owned());
    };
    let live = Live::new(scene.maps);
    let before = packet::words(tuple);
    let asked = *tuple;
    let (verdict, says) = match dial(scene, &live, &owner, tuple) {
        socket::To::Leave => (TraceVerdict::Passed, "the socket is connected to the requested address".to_owned()),
        socket::To::Refuse | socket::To::Unserved { .. } => {
            (TraceVerdict::Refused, "the connection is refused immediately: the destination has no backends".to_owned())
        }
        socket::To::Backend { ip_be, port_be, .. } => {
            let prefix = scene.names.prefix6.filter(|_| tuple.dst.is_ipv6());
            tuple.dst = prefix.map_or(ip_be.ip(), |prefix| in_prefix(prefix, ip_of(ip_be)).into());
            tuple.dst_port = u16::from_be(port_be);
            let to = scene.names.address(tuple.dst);
            (TraceVerdict::Translated, format!("the socket is connected to {to} port {}", tuple.dst_port))
        }
    };
    let program = match (tuple.protocol, tuple.dst.is_ipv4()) {
        (PROTO_TCP, true) => "connect4",
        (PROTO_TCP, false) => "connect6",
        (_, true) => "sendmsg4",
        (_, false) => "sendmsg6",
    };
    let mut steps = words::steps(&live.take_notes(), scene.names, &[asked]);
    steps.extend(ejections(scene, &asked));
    let chance = "this is one possible backend; another connection may get a different one";
    if verdict == TraceVerdict::Translated {
        steps.push(Step { says: chance.to_owned(), map: None, entry: None });
    }
    let hop = Hop {
        host: scene.names.host.clone(),
        program: program.to_owned(),
        packet: before,
        steps,
        verdict,
        says,
        ..Hop::default()
    };
    Ok(Some(hop))
}

fn dial(scene: &Scene, live: &Live<&LiveMaps>, owner: &SocketEndpoint, tuple: &Tuple) -> socket::To {
    let (port_be, choice) = (tuple.dst_port.to_be(), socket::Choice::Free(scene.random));
    let to = match (scene.names.inside(tuple.dst).map(be), tuple.dst) {
        (Some(ip_be), dst) => Some(socket::Destination::new(socket::meant(live, owner, ip_be), port_be, dst.is_ipv6())),
        (None, IpAddr::V6(ip)) => {
            socket::Destination::of_host6(live, owner, remuda_abi::addr::Ip6::new(ip.octets()), port_be, tuple.protocol)
        }
        (None, IpAddr::V4(_)) => None,
    };
    to.map_or(socket::To::Leave, |to| socket::resolve(live, owner, &to, tuple.protocol, choice))
}

/// Of either family; a mapped IPv4 address (`::ffff:192.0.2.1`) is what it maps.
fn address(text: &str) -> Result<IpAddr, String> {
    let ip: Result<IpAddr, _> = text.parse();
    ip.map(|ip| ip.to_canonical()).map_err(|_| format!("`{text}` is not an IP address"))
}

fn tuple(scene: &Scene, src: IpAddr, dst: IpAddr, dial: &Dial) -> Result<Tuple, String> {
    if src.is_ipv4() != dst.is_ipv4() {
        return Err(format!("{src} cannot send to {dst}: one is an IPv4 address, the other an IPv6 address"));
    }
    let protocol = match dial.protocol.as_str() {
        "" | "tcp" => PROTO_TCP,
        "udp" => PROTO_UDP,
        "icmp" if dst.is_ipv4() => PROTO_ICMP,
        "icmp" => PROTO_ICMP6,
        other => return Err(format!("`{other}` must be tcp, udp or icmp")),
    };
    let ports = u32::from(SOURCE_PORTS.end - SOURCE_PORTS.start);
    let any = SOURCE_PORTS.start + (scene.random % ports) as u16;
    let src_port = if dial.source_port == 0 { any } else { dial.source_port };
    Ok(Tuple { protocol, src, src_port, dst, dst_port: dial.port })
}
