//! One packet through the XDP program at an uplink, which meets it before tc: explained and done as in [`super::hop`]. It
//! drops only the packets of blocked clients.

use std::net::IpAddr;

use remuda_abi::counter::{Counter, DropReason};
use remuda_abi::names::program;
use remuda_abi::next_hop::NextHop;
use remuda_api::see::{Hop, TraceVerdict};
use remuda_ebpf::explain;
use remuda_ebpf::host::Frame;
use remuda_ebpf::live::{Live, Note, Source};
use remuda_ebpf::xdp::Fate;

use super::hop::{HEADROOM_BYTES, Peer, difference, peer};
use super::names::ip_of;
use super::packet::{self, hex};
use super::scene::{Scene, host};
use super::words;
use crate::kernel::netlink::{Device, Netlink};
use crate::kernel::ways;

/// Verdict [`TraceVerdict::Passed`]: tc has it next.
pub(super) fn through(scene: &Scene, bytes: &[u8], uplink: &Device) -> Result<Hop, String> {
    let port = u16::from_be(host(scene)?.tunnel_port_be);
    let explained = explain(scene, bytes, uplink.index)?;
    let name = program::UPLINK_XDP;
    let done = scene.maps.try_out(name, bytes, uplink.index, &explained.notes);
    let done = done.map_err(|error| format!("run program {name}: {error}"))?;
    let destination = explained.bytes.get(14..).and_then(packet::tuple_of).map(|tuple| tuple.dst);
    let is_blocked = explained.fate == Fate::Blocked;
    let next = destination.filter(|_| explained.fate != Fate::Pass && !is_blocked).and_then(|ip| peer(scene, ip));
    let (verdict, says) = match &next {
        None if is_blocked => (TraceVerdict::Dropped, format!("dropped: {}", DropReason::Blocked.meaning())),
        None => (TraceVerdict::Passed, format!("passed to tc: {}", why(&explained.notes))),
        Some(Peer { name, ip, .. }) => {
            (TraceVerdict::Pushed, format!("through the tunnel to {name} at {ip}, bypassing tc"))
        }
    };
    Ok(Hop {
        host: scene.names.host.clone(),
        program: name.to_owned(),
        interface: uplink.name.clone(),
        packet: packet::describe(bytes, port, &scene.names.underlay),
        steps: words::steps(&explained.notes, scene.names, &packet::tuples_of(bytes, port)),
        verdict,
        reason: is_blocked.then(|| DropReason::Blocked.name().to_owned()),
        rule: None,
        says,
        differs: difference(scene, (code_of(explained.fate), &explained.bytes), (done.code, &done.packet), port),
        bytes_in: hex(bytes),
        bytes_out: hex(&done.packet),
        next_underlay_ip: next.map(|peer| peer.underlay_ip.to_string()),
    })
}

/// What the library makes of a packet.
struct Explained {
    fate: Fate,
    notes: Vec<Note>,
    bytes: Vec<u8>,
    /// Where the kernel's way was asked to: the one in the map does not hold.
    towards: Option<IpAddr>,
}

fn explain(scene: &Scene, bytes: &[u8], ifindex: u32) -> Result<Explained, String> {
    let first = decide(scene, bytes, ifindex, None);
    let Some(IpAddr::V4(towards)) = first.towards else { return Ok(first) };
    let way = Netlink::open().and_then(|mut netlink| ways::of_kernel(&mut netlink, towards));
    let way = way.map_err(|error| format!("look up the route to {towards}: {error}"))?;
    Ok(if way.is_some() { decide(scene, bytes, ifindex, way) } else { first })
}

fn decide(scene: &Scene, bytes: &[u8], ifindex: u32, way: Option<NextHop>) -> Explained {
    let live = Live::new(scene.maps as &dyn Source);
    let mut frame = Frame::new(bytes, HEADROOM_BYTES);
    (frame.ifindex, frame.way) = (ifindex, way);
    let fate = explain::run_xdp(&mut frame, &live);
    let towards = frame.asked_next_hop.map(|(_, dst_be)| ip_of(dst_be).into());
    Explained { fate, notes: live.take_notes(), bytes: frame.bytes(), towards }
}

/// What a program returns: `enum xdp_action`.
fn code_of(fate: Fate) -> i32 {
    match fate {
        Fate::Blocked => 1,
        Fate::Pass => 2,
        Fate::Transmit => 3,
        Fate::Redirect { .. } => 4,
    }
}

/// Why XDP does not serve what it passes on.
fn why(notes: &[Note]) -> &'static str {
    let has_counted = |counter| notes.contains(&Note::Counted(counter));
    if notes.is_empty() {
        "XDP handles only plain TCP and UDP over IPv4"
    } else if has_counted(Counter::XdpNoWay) {
        "XDP cannot use the next hop"
    } else if has_counted(Counter::XdpPassed) {
        "the backend is local or outside the cluster, the client must be rejected, or the tunnel header does not fit"
    } else {
        "it is not a client packet for a port published on this host"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_left_to_tc_has_a_reason() {
        let asked = Note::Asked { map: "PORT_RINGS", key: vec![0; 4], value: None };
        assert!(why(&[]).contains("TCP and UDP over IPv4"));
        assert!(why(std::slice::from_ref(&asked)).contains("not a client packet"));
        assert!(why(&[asked.clone(), Note::Counted(Counter::XdpPassed)]).contains("the backend is local"));
        let no_way = [asked, Note::Counted(Counter::XdpNoWay), Note::Counted(Counter::XdpPassed)];
        assert!(why(&no_way).contains("the next hop"));
    }
}
