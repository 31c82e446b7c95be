//! What the library noted, as steps people can read: each look-up with the entry that answered it.

use std::net::{IpAddr, SocketAddr};

use remuda_abi::addr::Ip6;
use remuda_abi::block::Block;
use remuda_abi::endpoint::{Endpoint, Local, LocalKey};
use remuda_abi::flow::{Conntrack, FlowKey, FlowState, KEY_ORIGINAL, Original, VipFlow};
use remuda_abi::frontend::{
    BACKEND_DRAINING, BACKEND_HOST_NETWORK, Backend, Frontend, FrontendKey, OwnerKey, Policy, RingSlot, published_bit,
    published_word,
};
use remuda_abi::handover::HANDOVER_OF_HOST;
use remuda_abi::names::map;
use remuda_abi::next_hop::NextHop;
use remuda_abi::plain::Plain;
use remuda_abi::policy::{Affinity, RangeKey};
use remuda_abi::port_ring::PortRing;
use remuda_abi::port_rules::PortRules;
use remuda_abi::rescue::Rescue;
use remuda_abi::route::{Node, Route, RouteKey, RouteKind};
use remuda_abi::tunnel6::{Peer6, SEND_IPV4, SEND_IPV6};
use remuda_api::see::Step;
use remuda_ebpf::live::{Note, value_of};

use super::names::{Held, Names, ip_of, proto_name};
use super::packet::{Tuple, hex, words};
use super::policy;

/// The steps behind a packet; `tuples` is what it was when it came, of a tunnel packet also what is inside.
pub(crate) fn steps(notes: &[Note], names: &Names, tuples: &[Tuple]) -> Vec<Step> {
    // A packet that is handed on to another program is read afresh, and the same is asked again.
    let is_again = |at: usize| at > 0 && matches!(notes[at], Note::Asked { .. }) && notes[at] == notes[at - 1];
    let told = notes.iter().enumerate().filter(|(at, note)| !is_again(*at) && !policy::is_silent(note));
    told.map(|(_, note)| step(note, names, tuples)).collect()
}

fn step(note: &Note, names: &Names, tuples: &[Tuple]) -> Step {
    match note {
        Note::Asked { map, key, value: Some(value) } => Step {
            says: found(map, key, value, names, tuples).unwrap_or_else(|| format!("{map} has an entry")),
            map: Some((*map).to_owned()),
            entry: Some(entry(map, key, Some(value))),
        },
        Note::Asked { map, key, value: None } => Step {
            says: missing(map, key, names).unwrap_or_else(|| format!("{map} has no entry")),
            map: Some((*map).to_owned()),
            entry: Some(entry(map, key, None)),
        },
        Note::Wrote { map, key, value } => Step {
            says: written(map, key, value, names).unwrap_or_else(|| format!("writes an entry to {map}")),
            map: Some((*map).to_owned()),
            entry: Some(entry(map, key, Some(value))),
        },
        Note::Counted(counter) => Step { says: format!("counted as {}", counter.name()), map: None, entry: None },
        Note::Dropped(reason) => Step { says: format!("dropped: {}", reason.name()), map: None, entry: None },
    }
}

/// Key and value as the program sees them: numbers where they are numbers, else bytes.
fn entry(map: &str, key: &[u8], value: Option<&[u8]>) -> String {
    let one = |bytes: &[u8]| match bytes.len() {
        4 if is_number(map) => u32::from_ne_bytes([bytes[0], bytes[1], bytes[2], bytes[3]]).to_string(),
        _ => hex(bytes),
    };
    let value = value.map_or_else(|| "none".to_owned(), hex);
    format!("{map}[{}] = {value}", one(key))
}

/// Keyed by a position or id.
fn is_number(name: &str) -> bool {
    [map::ENDPOINTS, map::LISTS, map::RINGS, map::BACKENDS, map::PUBLISHED, map::NODE_ADDRESSES, map::LOCAL_IDS]
        .contains(&name)
}

fn found(name: &str, key: &[u8], value: &[u8], names: &Names, tuples: &[Tuple]) -> Option<String> {
    Some(match name {
        map::ENDPOINTS => endpoint(&read(value)?, names),
        map::LOCAL4 => local(&read(key)?, &read(value)?, names),
        map::ROUTES4 => route(read::<RouteKey>(key.get(4..)?)?.ip_be.ip(), &read(value)?, names),
        map::PUBLISHED => published(&read(key)?, read(value)?, tuples)?,
        map::FRONTENDS4 => frontend(&read(key)?, &read(value)?, names),
        map::LISTS => format!("the selected list entry is backend {}", read::<u32>(value)?),
        map::RINGS => slot(read(value)?, names),
        map::BACKENDS => backend(read(key)?, &read(value)?, names),
        map::CONNTRACK4 => conntrack::<u32>(&read(key)?, &read(value)?, names),
        map::CONNTRACK6 => conntrack::<Ip6>(&read(key)?, &read(value)?, names),
        map::ORIGINALS4 => original::<u32>(&read(value)?, names),
        map::ORIGINALS6 => original::<Ip6>(&read(value)?, names),
        map::VIPFLOWS4 => vip_flow::<u32>(&read(key)?, &read(value)?, names),
        map::VIPFLOWS6 => vip_flow::<Ip6>(&read(key)?, &read(value)?, names),
        map::HOSTS6 => route(read::<LocalKey<Ip6>>(key)?.ip_be.ip(), &read(value)?, names),
        map::RANGES4 | map::RANGES6 => format!("{} is in its source ranges", client(name, key)?),
        map::BLOCKS4 | map::BLOCKS6 => block(name, key, Some(read(value)?))?,
        map::PORT_RINGS => port_ring(read(key)?, read(value)?),
        map::PORT_RULES => port_rules(&read(value)?, tuples)?,
        map::CLIENTS | map::AFFINITY => format!("the client last used {}", last_backend(value, names)?),
        map::OWN4 => format!("published ports are served at {} on this host", names.address(ip_of(read(key)?))),
        map::NEXT_HOPS => way(&read(value)?, names),
        map::NATIVE_PEERS => format!("{} is on the same link and uses native routing", ip_of(read(key)?)),
        map::VIPUSERS if read::<u32>(value)? == 0 => "it has had no flows that use per-packet NAT".to_owned(),
        map::VIPUSERS => "it may have flows that use per-packet NAT".to_owned(),
        map::OUTBOUND4 => "this is a reply to an outbound connection that used the port first".to_owned(),
        map::HANDOVER_OPEN | map::HANDOVER if read::<u32>(value)? & HANDOVER_OF_HOST == 0 => {
            "the connection began after the service took the port".to_owned()
        }
        map::HANDOVER_OPEN | map::HANDOVER => "the connection belongs to another program of this host".to_owned(),
        map::RESCUES4 => rescue(read(key)?, &read(value)?),
        map::OUTCOMES => outcomes(key, Some(value), names)?,
        map::NODES => format!("{} is a peer: {}", tunnel_ip(key, names)?, names.host(read::<Node>(value)?.node_id)),
        map::NODE_ADDRESSES => format!("{} is at {}", host_of(key, names)?, tunnel_ip(value, names)?),
        map::NODES6 => format!("{} is a peer", names.address(read::<Ip6>(key)?.ip())),
        map::PEERS6 => family(tunnel_ip(key, names)?, read::<Peer6>(value)?.send, names),
        map::LOCAL_IDS => {
            let LocalKey { ip_be, .. } = read(value)?;
            format!("{} is an endpoint of this host, {}", names.container_by_id(read(key)?), ip_of(ip_be))
        }
        map::OWNERS => {
            let OwnerKey { frontend_id, node_id, .. } = read(key)?;
            format!("{} has a backend of frontend {frontend_id}", names.host(node_id))
        }
        _ => return policy::step(name, key, Some(value), names),
    })
}

fn missing(name: &str, key: &[u8], names: &Names) -> Option<String> {
    let address = |ip_be: u32| names.address(ip_of(ip_be));
    Some(match name {
        map::ENDPOINTS => format!("interface {} does not belong to an endpoint", read::<u32>(key)?),
        map::LOCAL4 => format!("{} is not an endpoint of this host", address(read::<LocalKey>(key)?.ip_be)),
        map::ROUTES4 => format!("{} is outside the fleet", address(read::<RouteKey>(key.get(4..)?)?.ip_be)),
        map::FRONTENDS4 => format!("there is no frontend at {}", dialled(&read(key)?)),
        map::CONNTRACK4 => format!("no conntrack entry for {}", flow::<u32>(&read(key)?)),
        map::CONNTRACK6 => format!("no conntrack entry for {}", flow::<Ip6>(&read(key)?)),
        map::ORIGINALS4 | map::ORIGINALS6 => "no local backend is recorded for this flow".to_owned(),
        map::VIPFLOWS4 => format!("no NAT entry for {}", flow::<u32>(&read(key)?)),
        map::VIPFLOWS6 => format!("no NAT entry for {}", flow::<Ip6>(&read(key)?)),
        map::HOSTS6 => format!("{} is outside the fleet", names.address(read::<LocalKey<Ip6>>(key)?.ip_be.ip())),
        map::RANGES4 | map::RANGES6 => format!("{} is not in its source ranges", client(name, key)?),
        map::BLOCKS4 | map::BLOCKS6 => block(name, key, None)?,
        map::OWN4 => format!("no published port is served at {} on this host", address(read(key)?)),
        map::CLIENTS | map::AFFINITY => "the client has no affinity entry".to_owned(),
        map::OUTBOUND4 => "this is not a reply to an outbound connection".to_owned(),
        map::HANDOVER => "the connection is not among the recent ones".to_owned(),
        map::HANDOVER_OPEN => "the connection is older than the handover of its port".to_owned(),
        map::RESCUES4 => "the address has no failover entry".to_owned(),
        map::OUTCOMES => outcomes(key, None, names)?,
        map::NATIVE_PEERS => format!("{} cannot be reached natively", tunnel_ip(key, names)?),
        map::NODES => format!("{} is not a host of the fleet", tunnel_ip(key, names)?),
        map::NODES6 => format!("{} is not a host of the fleet", read::<Ip6>(key)?.ip()),
        map::PEERS6 => family(tunnel_ip(key, names)?, SEND_IPV4, names),
        map::NODE_ADDRESSES => format!("{} is unknown to this host", host_of(key, names)?),
        map::LOCAL_IDS => format!("{} is not an endpoint of this host", names.container_by_id(read(key)?)),
        map::OWNERS => {
            let OwnerKey { frontend_id, node_id, .. } = read(key)?;
            format!("{} has no backend of frontend {frontend_id}", names.host(node_id))
        }
        _ => return policy::step(name, key, None, names),
    })
}

fn outcomes(key: &[u8], value: Option<&[u8]>, names: &Names) -> Option<String> {
    let key: remuda_abi::outcome::OutcomeKey = read(key)?;
    let backend = names.address(ip_of(key.ip_be));
    Some(remuda_agent_balance::backends::outcomes_in_words(&backend, &key, value.and_then(read)))
}

fn rescue(ip_be: u32, rescue: &Rescue) -> String {
    let (ip, vip) = (ip_of(ip_be), ip_of(rescue.vip_be));
    match rescue.until_tick {
        0 => format!("{ip} belongs to a running backend of {vip}"),
        _ => format!("the backend of {vip} at {ip} is gone: other backends take its traffic for ten minutes"),
    }
}

fn written(name: &str, key: &[u8], value: &[u8], names: &Names) -> Option<String> {
    Some(match name {
        map::CONNTRACK4 => format!("records the flow as {}", flow::<u32>(&read(key)?)),
        map::CONNTRACK6 => format!("records the flow as {}", flow::<Ip6>(&read(key)?)),
        map::ORIGINALS4 => format!("records the backend: {}", original::<u32>(&read(value)?, names)),
        map::ORIGINALS6 => format!("records the backend: {}", original::<Ip6>(&read(value)?, names)),
        map::VIPFLOWS4 => format!("records: {}", vip_flow::<u32>(&read(key)?, &read(value)?, names)),
        map::VIPFLOWS6 => format!("records: {}", vip_flow::<Ip6>(&read(key)?, &read(value)?, names)),
        map::CLIENTS | map::AFFINITY => format!("records the client's affinity to {}", last_backend(value, names)?),
        map::HANDOVER if read::<u32>(value)? == 0 => "records that the connection belongs to the service".to_owned(),
        map::HANDOVER => "records that the connection belongs to another program of this host".to_owned(),
        map::VIPUSERS => "records that it has flows that use per-packet NAT".to_owned(),
        _ => return None,
    })
}

fn read<T: Plain>(bytes: &[u8]) -> Option<T> {
    value_of(bytes)
}

/// The address to show for a host's address in the maps.
fn tunnel_ip(bytes: &[u8], names: &Names) -> Option<IpAddr> {
    Some(names.underlay.address(ip_of(read(bytes)?)))
}

fn family(peer: IpAddr, send: u32, names: &Names) -> String {
    let how = match send {
        SEND_IPV4 => "is reached over IPv4",
        SEND_IPV6 => "is reached over IPv6",
        _ => "has no address family in common with this host",
    };
    format!("{} {how}", names.address(peer))
}

fn host_of(key: &[u8], names: &Names) -> Option<String> {
    Some(names.host(u16::try_from(read::<u32>(key)?).ok()?))
}

fn endpoint(e: &Endpoint, names: &Names) -> String {
    format!(
        "the interface belongs to {}: only this source address and its MAC are allowed",
        names.address(ip_of(e.ip_be))
    )
}

fn local(key: &LocalKey, value: &Local, names: &Names) -> String {
    format!("{} is an endpoint of this host, behind interface {}", names.address(ip_of(key.ip_be)), value.ifindex)
}

fn route(ip: IpAddr, value: &Route, names: &Names) -> String {
    let address = names.address(ip);
    let host = names.host(value.node_id);
    match value.kind() {
        RouteKind::Block => {
            format!(
                "{address} is in a block of {host}, tunnel address {}",
                names.underlay.address(ip_of(value.node_underlay_ip_be))
            )
        }
        RouteKind::Pool => format!("{address} is an overlay address outside every host's block"),
        RouteKind::Vip => format!("{address} is a VIP"),
        RouteKind::HostAddress => format!("{address} is an address of {host}"),
        RouteKind::Dns => format!("{address} is the DNS server"),
        RouteKind::External if value.is_floating() => format!("{address} is a floating address, served by every host"),
        RouteKind::External => format!("{address} is an external address, served by every host"),
    }
}

/// The client whose source range was looked for.
fn client(name: &str, key: &[u8]) -> Option<IpAddr> {
    let key = key.get(4..)?;
    Some(match name {
        map::RANGES4 => read::<RangeKey>(key)?.client_ip_be.ip(),
        _ => read::<RangeKey<Ip6>>(key)?.client_ip_be.ip(),
    })
}

/// The key is a prefix length and the client's address. An IPv4 address is followed by padding.
fn block(name: &str, key: &[u8], value: Option<Block>) -> Option<String> {
    let client =
        if name == map::BLOCKS4 { read::<u32>(key.get(4..8)?)?.ip() } else { read::<Ip6>(key.get(4..)?)?.ip() };
    let Some(Block { prefix_len, .. }) = value else { return Some(format!("{client} is not blocked")) };
    let network = ipnetwork::IpNetwork::new(client, prefix_len.try_into().ok()?).ok()?.network();
    Some(format!("{client} matches the block of {network}/{prefix_len}"))
}

/// A published port as XDP knows it.
fn port_ring(index: u32, value: PortRing) -> String {
    let port = format!("port {}/{}", index as u16, if index >> 16 == 0 { "tcp" } else { "udp" });
    let limit = if value.has_client_rate() { ", with a rate limit per client" } else { "" };
    match (value.is_published(), value.slots()) {
        (false, _) => format!("{port} is not published"),
        (true, 0) => format!("{port} is published{limit}, and its rules or tc select the backend"),
        (true, slots) => format!("{port} is published, with a ring of {slots} slots"),
    }
}

/// Whether the client is let in is known from the packet.
fn port_rules(rules: &PortRules, tuples: &[Tuple]) -> Option<String> {
    let IpAddr::V4(client) = tuples.first()?.src else { return None };
    let ring = format!("its rules have a ring of {} slots", rules.ring.slots());
    Some(match rules.lets_in(super::scene::be(client)) {
        true => format!("{ring}; {client} is in its source ranges"),
        false => ring,
    })
}

fn last_backend(value: &[u8], names: &Names) -> Option<String> {
    Some(names.container_by_id(read::<Affinity>(value)?.backend_id))
}

fn way(value: &NextHop, names: &Names) -> String {
    match value.ifindex {
        0 => "no next hop is cached".to_owned(),
        ifindex => format!("the next hop to {} is cached: interface {ifindex}", names.host(value.node_id)),
    }
}

/// A word holds 64 ports; which one was asked for is known from the packet.
fn published(word: &u32, bits: u64, tuples: &[Tuple]) -> Option<String> {
    let asked =
        tuples.iter().rev().flat_map(|tuple| [tuple.dst_port, tuple.src_port].map(|port| (tuple.protocol, port)));
    let (proto, port) = asked.into_iter().find(|(proto, port)| published_word(*proto, *port) == Some(*word))?;
    let is_published = if bits & published_bit(port) != 0 { "is published" } else { "is not published" };
    Some(format!("port {port}/{} {is_published}", proto_name(proto)))
}

fn dialled(key: &FrontendKey) -> String {
    let (port, proto) = (u16::from_be(key.port_be), proto_name(key.proto));
    match (key.addr_be, key.proto) {
        (0, _) => format!("published port {port}/{proto}"),
        (vip, 0) => format!("VIP {}", ip_of(vip)),
        (vip, _) => format!("VIP {} port {port}/{proto}", ip_of(vip)),
    }
}

fn frontend(key: &FrontendKey, value: &Frontend, names: &Names) -> String {
    let whose = names.frontend(key).map(|(stack, service)| format!(" of {stack}/{service}")).unwrap_or_default();
    let target = match u16::from_be(value.target_port_be) {
        0 => String::new(),
        port => format!(", target port {port}"),
    };
    let policy = match Policy::of(value.policy) {
        Policy::Default => String::new(),
        other => format!(", policy {other:?}").to_lowercase(),
    };
    let ring = if value.ring_slots == 0 { String::new() } else { format!(", a ring of {} slots", value.ring_slots) };
    format!("{}{whose} (frontend {}): {} backends{target}{ring}{policy}", dialled(key), value.id, value.list_count)
}

fn slot(value: RingSlot, names: &Names) -> String {
    let previous: Vec<String> =
        value.previous_node_ids().into_iter().filter(|id| *id != 0).map(|id| names.host(id)).collect();
    let before = if previous.is_empty() { String::new() } else { format!("; previously: {}", previous.join(", ")) };
    match value.backend_id() {
        0 => format!("its slot has no owner{before}"),
        id => format!("its slot is owned by backend {id}{before}"),
    }
}

fn backend(id: u32, value: &Backend, names: &Names) -> String {
    if value.ip_be == 0 {
        return format!("backend {id} does not exist");
    }
    let draining = if value.flags & BACKEND_DRAINING != 0 { ", draining" } else { "" };
    if value.node_id == 0 {
        return format!("backend {id} is {}, outside the cluster{draining}", ip_of(value.ip_be));
    }
    let host_network = if value.flags & BACKEND_HOST_NETWORK != 0 { ", on the host network" } else { "" };
    let (who, host) = (names.container_by_id(value.endpoint_id), names.host(value.node_id));
    format!("backend {id} is {who}, {}, on {host}{host_network}{draining}", ip_of(value.ip_be))
}

/// A flow's key as it lies in the map of its width.
fn flow<A: Held>(key: &FlowKey<A>) -> String {
    words(&Tuple {
        protocol: key.proto,
        src: key.src_be.ip(),
        src_port: u16::from_be(key.src_port_be),
        dst: key.dst_be.ip(),
        dst_port: u16::from_be(key.dst_port_be),
    })
}

pub(crate) fn state_name(state: u8) -> &'static str {
    FlowState::ALL.into_iter().find(|known| *known as u8 == state).map_or("unknown", FlowState::name)
}

fn conntrack<A: Held>(key: &FlowKey<A>, value: &Conntrack<A>, names: &Names) -> String {
    let (state, ingress) = (state_name(value.state), names.host(value.ingress_node_id));
    let dialled = SocketAddr::new(value.dialled_ip_be.ip(), u16::from_be(value.dialled_port_be));
    format!("conntrack entry {}: {state}, original destination {dialled}, ingress {ingress}", flow(key))
}

fn original<A: Held>(value: &Original<A>, names: &Names) -> String {
    format!("{} port {}", names.address(value.backend_ip_be.ip()), u16::from_be(value.backend_port_be))
}

fn vip_flow<A: Held>(key: &FlowKey<A>, value: &VipFlow<A>, names: &Names) -> String {
    let to = format!("{} port {}", names.address(value.ip_be.ip()), u16::from_be(value.port_be));
    match key.direction {
        KEY_ORIGINAL => format!("{} goes to {to}", flow(key)),
        _ => format!("{} is translated to source {to}", flow(key)),
    }
}

#[cfg(test)]
mod tests;
