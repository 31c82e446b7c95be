//! The peers that have an IPv6 tunnel address, or no family in common with this host (maps PEERS6 and NODES6).

use std::net::{Ipv4Addr, Ipv6Addr};

use remuda_abi::addr::Ip6;
use remuda_abi::tunnel6::{HOST_TUNNEL6, Peer6, SEND_IPV4, SEND_IPV6, SEND_NOTHING};
use remuda_agent_model::action::{Family, Node};

use crate::bpf::entries::{be, gone};
use crate::bpf::maps::{Maps, Raw};
use crate::error::{Attempt, KernelError};

/// Writes the peer's entries, or removes them if it is reached only over IPv4.
pub(super) fn put(maps: &mut Maps, node: Node) -> Result<(), KernelError> {
    if node == Node::ipv4(node.id, node.underlay_ip) {
        return remove(maps, node.underlay_ip);
    }
    let (key, what) = (be(node.underlay_ip), || format!("add peer {node}"));
    let ip_be = node.underlay_ip6.map_or(Ip6::NONE, |ip| Ip6::new(ip.octets()));
    let send = match node.family {
        Some(Family::Ipv4) => SEND_IPV4,
        Some(Family::Ipv6) => SEND_IPV6,
        None => SEND_NOTHING,
    };
    if let Some(old) = entry(maps, key).filter(|old| old.ip_be != ip_be) {
        forget_source(maps, key, old)?;
    }
    maps.set_flag(HOST_TUNNEL6, true)?;
    maps.peers6.insert(key, Raw(Peer6 { ip_be, send }), 0).attempt(what)?;
    if ip_be == Ip6::NONE { Ok(()) } else { maps.nodes6.insert(Raw(ip_be), key, 0).attempt(what) }
}

/// Removes the entries of the peer with this key, if there are any.
pub(super) fn remove(maps: &mut Maps, underlay_ip: Ipv4Addr) -> Result<(), KernelError> {
    let key = be(underlay_ip);
    let Some(old) = entry(maps, key) else { return Ok(()) };
    forget_source(maps, key, old)?;
    gone(maps.peers6.remove(&key)).attempt(|| format!("remove the IPv6 address of peer {underlay_ip}"))?;
    if maps.peers6.keys().next().is_none() { maps.set_flag(HOST_TUNNEL6, false) } else { Ok(()) }
}

/// The peer with this id and key, as the maps have it.
pub(crate) fn observe(maps: &Maps, id: u16, underlay_ip: Ipv4Addr) -> Node {
    let key = be(underlay_ip);
    let Some(Peer6 { ip_be, send }) = entry(maps, key) else { return Node::ipv4(id, underlay_ip) };
    let underlay_ip6 = is_accepted(maps, key, ip_be).then(|| Ipv6Addr::from_octets(ip_be.octets()));
    let family = match send {
        SEND_IPV4 => Some(Family::Ipv4),
        SEND_IPV6 => Some(Family::Ipv6),
        _ => None,
    };
    Node { id, underlay_ip, underlay_ip6, family }
}

/// Whether tunnel packets for the peer with this key have an outer IPv4 header.
pub(super) fn uses_ipv4(maps: &Maps, key: u32) -> bool {
    entry(maps, key).is_none_or(|peer| peer.send == SEND_IPV4)
}

fn entry(maps: &Maps, key: u32) -> Option<Peer6> {
    maps.peers6.get(&key, 0).ok().map(|peer| peer.0)
}

/// Stops accepting tunnel packets from a peer's former address, unless that belongs to another peer by now.
fn forget_source(maps: &mut Maps, key: u32, old: Peer6) -> Result<(), KernelError> {
    if !is_accepted(maps, key, old.ip_be) {
        return Ok(());
    }
    gone(maps.nodes6.remove(&Raw(old.ip_be))).attempt(|| "remove a peer's IPv6 tunnel address")
}

fn is_accepted(maps: &Maps, key: u32, ip_be: Ip6) -> bool {
    maps.nodes6.get(&Raw(ip_be), 0).is_ok_and(|owner| owner == key)
}
