//! One packet through one program of tc: explained by the library over the live maps, and done by the loaded program itself.
//!
//! The library says which entries decide; the program, run by BPF_PROG_TEST_RUN, says what becomes of the packet. Where
//! the two differ the program is right, and the hop says so. A test run delivers the packet to nobody, but it counts, and
//! remembers a flow as any packet does: entries it made are removed again.

use std::net::IpAddr;

use remuda_abi::addr::Ip6;
use remuda_abi::names::map;
use remuda_api::see::{Hop, TraceVerdict};
use remuda_ebpf::explain;
use remuda_ebpf::hook::NextHop;
use remuda_ebpf::host::Frame;
use remuda_ebpf::live::{Live, Note, Source};
use remuda_ebpf::verdict::Verdict;

use super::names::{Held, ip_of};
use super::packet::{self, hex};
use super::scene::{Scene, be, devices, host};
use super::words;
use crate::action::is_placeholder;
use crate::kernel::live::LiveMaps;
use crate::kernel::netlink::Netlink;

/// Room in front of a packet for a tunnel header.
pub(super) const HEADROOM_BYTES: usize = 256;

pub(super) fn through(scene: &Scene, name: &str, bytes: Vec<u8>, ifindex: u32) -> Result<Hop, String> {
    let port = u16::from_be(host(scene)?.tunnel_port_be);
    let explained = explain(scene.maps, name, &bytes, ifindex)?;
    let done = scene.maps.try_out(name, &bytes, ifindex, &explained.notes);
    let done = done.map_err(|error| format!("run program {name}: {error}"))?;
    let tuples = packet::tuples_of(&bytes, port);
    let interface = devices()?.into_iter().find(|device| device.index == ifindex).map(|device| device.name);
    let (verdict, reason, mut says, next_underlay_ip) = fate(scene, &explained);
    let ruling = super::policy::deciding(&explained.notes);
    if let Some(ruling) = ruling {
        says = format!("{} ({})", says.trim_end_matches('.'), super::policy::describe(ruling, scene.names));
    }
    Ok(Hop {
        rule: ruling.and_then(|ruling| scene.names.rule(ruling.rule_id())),
        host: scene.names.host.clone(),
        program: name.to_owned(),
        interface: interface.unwrap_or_default(),
        packet: packet::describe(&bytes, port, &scene.names.underlay),
        steps: words::steps(&explained.notes, scene.names, &tuples),
        verdict,
        reason,
        says,
        differs: difference(scene, (code_of(&explained.verdict), &explained.bytes), (done.code, &done.packet), port),
        bytes_in: hex(&bytes),
        bytes_out: hex(&done.packet),
        next_underlay_ip: next_underlay_ip.map(|ip| ip.to_string()),
    })
}

/// Where the host's own addresses lead, which is no way out: the first device of every namespace.
const LOOPBACK: u32 = 1;

/// What the library makes of a packet.
struct Explained {
    verdict: Verdict,
    notes: Vec<Note>,
    bytes: Vec<u8>,
    /// Where the kernel's way was asked to.
    towards: Option<IpAddr>,
}

/// The kernel's way is asked for when the library has said where to: if there is none, it is told so.
fn explain(maps: &LiveMaps, name: &str, bytes: &[u8], ifindex: u32) -> Result<Explained, String> {
    let any = NextHop { ifindex: 0, family: 2, address: [0; 4] };
    let first = decide(maps, name, bytes, ifindex, Some(any));
    let Some(towards) = first.towards else { return Ok(first) };
    let mut netlink = Netlink::open().map_err(|error| format!("open a netlink socket: {error}"))?;
    let has_way = match towards {
        IpAddr::V4(ip) => netlink.next_hop(ip).is_ok_and(|hop| hop.interface != LOOPBACK),
        IpAddr::V6(ip) => netlink.leads_out6(ip).unwrap_or(false),
    };
    Ok(if has_way { first } else { decide(maps, name, bytes, ifindex, None) })
}

fn decide(maps: &LiveMaps, name: &str, bytes: &[u8], ifindex: u32, next_hop: Option<NextHop>) -> Explained {
    let live = Live::new(maps as &dyn Source);
    let mut frame = Frame::new(bytes, HEADROOM_BYTES);
    (frame.ifindex, frame.next_hop, frame.next_hop6) = (ifindex, next_hop, next_hop);
    let verdict = explain::run(name, &mut frame, &live);
    let towards6 = frame.asked_next_hop6.map(|(_, dst_be)| dst_be.ip());
    let towards = towards6.or(frame.asked_next_hop.map(|(_, dst_be)| dst_be.ip()));
    Explained { verdict, notes: live.take_notes(), bytes: frame.bytes(), towards }
}

/// What a program returns (linux/pkt_cls.h): next program, dropped, redirected.
const TC_ACT_UNSPEC: i32 = -1;
const TC_ACT_SHOT: i32 = 2;
const TC_ACT_REDIRECT: i32 = 7;

fn code_of(verdict: &Verdict) -> i32 {
    match verdict {
        Verdict::Next => TC_ACT_UNSPEC,
        Verdict::Drop(_) => TC_ACT_SHOT,
        _ => TC_ACT_REDIRECT,
    }
}

/// Of what the library and the loaded program return and make of a packet; None while they agree.
pub(super) fn difference(scene: &Scene, explained: (i32, &[u8]), done: (i32, &[u8]), port: u16) -> Option<String> {
    let ((expected, expected_bytes), (code, bytes)) = (explained, done);
    let became = || packet::describe(bytes, port, &scene.names.underlay);
    if code != expected {
        return Some(format!(
            "the loaded program returned {code} instead of {expected}; the packet became {}",
            became()
        ));
    }
    (bytes != expected_bytes).then(|| format!("the loaded program produced a different packet: {}", became()))
}

type Fate = (TraceVerdict, Option<String>, String, Option<IpAddr>);

fn fate(scene: &Scene, explained: &Explained) -> Fate {
    let destination = explained.bytes.get(14..).and_then(packet::tuple_of).map(|tuple| tuple.dst);
    let whom = || destination.map_or_else(String::new, |ip| scene.names.address(ip));
    match &explained.verdict {
        Verdict::Endpoint { .. } => (TraceVerdict::Delivered, None, format!("delivered to {}", whom()), None),
        Verdict::HostStack { .. } => {
            let says = format!("passed to the network stack of {}, to {}", scene.names.host, whom());
            (TraceVerdict::HostStack, None, says, None)
        }
        Verdict::Leave(_) => leaves(scene, explained, destination),
        Verdict::Transmit { .. } => {
            let to = native_peer(scene, explained.bytes.get(..6)).and_then(|(ip, _)| peer(scene, ip));
            let host = to.as_ref().map_or("its host", |peer| peer.name.as_str());
            let says = format!("routed natively to {host}, without encapsulation");
            (TraceVerdict::Pushed, None, says, to.map(|peer| peer.underlay_ip))
        }
        Verdict::Answer => (TraceVerdict::Left, None, "answered directly by the eBPF program".to_owned(), None),
        Verdict::Drop(reason) => {
            let mut says = format!("dropped: {}", reason.meaning());
            if let Some((ip, near)) = destination.and_then(|ip| Some((ip, scene.names.near(ip)?))) {
                says.push_str(&format!(" No container has {ip}; nearby addresses: {}", near.join(", ")));
            }
            (TraceVerdict::Dropped, Some(reason.name().to_owned()), says, None)
        }
        Verdict::Next => (TraceVerdict::Passed, None, "passed to the kernel: not Remuda traffic".to_owned(), None),
        other => (TraceVerdict::Passed, None, format!("{other:?}"), None),
    }
}

/// To a host of the fleet, or out to where it came from.
fn leaves(scene: &Scene, explained: &Explained, destination: Option<IpAddr>) -> Fate {
    let own = host(scene).ok();
    // A reply to a peer that is the client of a published port also goes to its IPv6 address.
    let is_tunnel =
        own.is_some_and(|own| packet::tuples_of(&explained.bytes, u16::from_be(own.tunnel_port_be)).len() > 1);
    let next = destination.filter(|ip| ip.is_ipv4() || is_tunnel).and_then(|ip| peer(scene, ip));
    if let Some(Peer { name, ip, underlay_ip }) = next {
        let is_encrypted = own.is_some_and(|own| own.flags & remuda_abi::host::HOST_ENCRYPTS != 0);
        let how = if is_encrypted { ", encrypted with WireGuard" } else { "" };
        return (TraceVerdict::Pushed, None, format!("through the tunnel to {name} at {ip}{how}"), Some(underlay_ip));
    }
    let to = explained.towards.map_or_else(String::new, |ip| format!(" to {ip}"));
    (TraceVerdict::Left, None, format!("sent through an uplink{to}"), None)
}

/// The tunnel address of the native routing peer with this MAC address, and the index of the uplink on its link.
pub(super) fn native_peer(scene: &Scene, mac: Option<&[u8]>) -> Option<(IpAddr, u32)> {
    let peers: Vec<(u32, remuda_abi::native::NativePeer)> = scene.maps.entries(map::NATIVE_PEERS).ok()?;
    let (ip_be, peer) = peers.into_iter().find(|(_, peer)| mac == Some(&peer.mac.bytes()[..]))?;
    Some((ip_be.ip(), peer.ifindex))
}

/// A host that a packet is sent to.
pub(super) struct Peer {
    pub(super) name: String,
    /// Its address in the family that the pair uses.
    pub(super) ip: IpAddr,
    /// The address by which the server finds it: IPv4, or IPv6 if it has only that.
    pub(super) underlay_ip: IpAddr,
}

/// The host of the fleet with this tunnel address, if it is one.
pub(super) fn peer(scene: &Scene, ip: IpAddr) -> Option<Peer> {
    let key = match ip {
        IpAddr::V4(ip) => ip,
        IpAddr::V6(ip) => ip_of(scene.maps.value(map::NODES6, &Ip6::new(ip.octets()))?),
    };
    let node: remuda_abi::route::Node = scene.maps.value(map::NODES, &be(key))?;
    let ip = if ip.is_ipv6() { ip } else { scene.names.underlay.address(key) };
    let underlay_ip = if is_placeholder(key) { ip } else { key.into() };
    Some(Peer { name: scene.names.host(node.node_id), ip, underlay_ip })
}
