//! What may and what must become of a packet, said a second time: from DESIGN.md section 3 and the RFCs, with a reader of its own
//! and no line of the pipeline.
//!
//! The library on the host shows that the kernel runs what was written. A mistake in what was written is in both; this is who finds
//! it. It remembers no flows, so where that decides it says what holds either way.

mod read;

use crate::{datapath::*, frame::*, frame6::inside, world::*};
use anyhow::{Context, Result, ensure};
use read::{Packet, Tunnelled};
use remuda_abi::{
    addr::*,
    counter::{Counter, DropReason},
    names::program,
};
use std::net::IpAddr;

const PEERS: [Ip; 3] = [H2, H3, UNREACHABLE];
const PUBLISHED_TCP: [u16; 8] = [AT_C1, AT_H2, AT_NOBODY, AT_HOST, AT_BROKEN, AT_SOURCE, AT_DSR, AT_RANGED];
const UPLINK_MTU: usize = 1500;
const OVERLAY: u8 = 0;
const INGRESS: u8 = 1;

/// Errors with the rule that was broken; else what kind of fate it was.
pub fn judge(at: &Interfaces, name: &str, entry: Entry, frame: &[u8], outcome: &Outcome) -> Result<&'static str> {
    let has = |counter: Counter| outcome.counters.contains_key(counter.name());
    let reasons = DropReason::ALL.iter().filter(|reason| outcome.counters.contains_key(reason.name())).count();
    ensure!(
        reasons == usize::from(outcome.code == DROPPED || has(Counter::Refused)),
        "a drop, and only that, has one reason"
    );
    let sender = [(at.c1, C1), (at.c2, C2), (at.internal, INTERNAL)].into_iter().find(|(of, _)| *of == entry.ifindex);
    let (container, is_arriving) = (sender.map(|(_, ip)| ip), name == program::UPLINK_INGRESS);
    let is_carried = outcome.code == REDIRECTED && reasons == 0;
    ensure!(is_carried || !must_be_carried(container, is_arriving, frame), "a good packet is carried");
    if outcome.code == DROPPED {
        return Ok("dropped");
    }
    if outcome.code == NEXT && outcome.bytes == frame {
        ensure!(name != program::ENDPOINT, "nothing of an endpoint's goes past the programs");
        return Ok("left alone");
    }
    if has(Counter::ArpAnswered) || has(Counter::NdAnswered) {
        return Ok("neighbour");
    }
    let came = Packet::of(frame).context("only whole IP packets are carried or answered")?;
    if let Some(own) = container {
        ensure!(is(came.src, own) && frame[6..12] == mac(own), "a container speaks in its own name");
    }
    let tunnel = is_arriving.then(|| Tunnelled::of(&came)).flatten().filter(|_| is(came.dst, H1));
    if let Some(tunnel) = &tunnel {
        from_peer(&came, tunnel)?;
    }
    let inner = tunnel.as_ref().map_or(&came, |tunnel| &tunnel.inner);
    let left = Packet::of(&outcome.bytes).context("what leaves is a whole IP packet")?;
    if has(Counter::Refused) || has(Counter::PingAnswered) || has(Counter::NamesAnswered) {
        return answered(inner, &left, has(Counter::Refused)).map(|()| "answered");
    }
    let is_pushed = has(Counter::Pushed) || has(Counter::HandedOn) || has(Counter::HandedBack);
    let pushed = is_pushed.then(|| to_peer(&left, has(Counter::Pushed))).transpose()?;
    let goes = pushed.as_ref().map_or(&left, |pushed| &pushed.inner);
    is_intact(inner, goes)?;
    if is_arriving && tunnel.as_ref().is_none_or(|tunnel| tunnel.kind == INGRESS) {
        from_client(inner, goes, tunnel.is_none(), is_pushed)?;
    }
    if let (Some(before), Some(after)) = (&tunnel, &pushed) {
        ensure!(after.hops > before.hops && after.ingress == before.ingress, "each hop counts, and keeps the ingress");
    }
    if has(Counter::Delivered) {
        let to = [C1, C2, INTERNAL].into_iter().find(|ip| is(goes.dst, *ip));
        ensure!(to.is_some_and(|to| outcome.bytes[..6] == mac(to)), "it is delivered to who has its address");
    }
    if container == Some(INTERNAL) && has(Counter::SentToHost) {
        let is_here = [HOST, H1, DNS_OCTETS, GATEWAY_OCTETS].into_iter().any(|ip| is(goes.dst, ip))
            || goes.dst == IpAddr::from(H1_6);
        ensure!(is_here, "nothing of an internal network leaves the fleet");
    }
    Ok(if is_pushed { "pushed" } else { "carried" })
}

/// A plain packet that fits the tunnel: between containers, or from outside to a port whose one container is elsewhere.
fn must_be_carried(container: Option<Ip>, is_arriving: bool, frame: &[u8]) -> bool {
    let Some(p) = Packet::of(frame).filter(|p| p.is_plain() && frame.len() - 14 + 50 <= UPLINK_MTU) else {
        return false;
    };
    match container {
        Some(own) => {
            is(p.src, own) && frame[6..12] == mac(own) && [C1, C2, ON_H2, ON_H3].iter().any(|to| is(p.dst, *to))
        }
        None => {
            let is_for_h2 = p.proto == PROTO_TCP && p.ports().is_some_and(|(_, port)| port == AT_H2);
            is_arriving && is_for_h2 && p.src == IpAddr::from(OUTSIDE) && is_frontend_address(p.dst)
        }
    }
}

fn from_peer(outer: &Packet, tunnel: &Tunnelled) -> Result<()> {
    ensure!(PEERS.into_iter().any(|peer| is(outer.src, peer)), "only peers are heard at the tunnel's port");
    ensure!(tunnel.vni == VNI && tunnel.version == 1, "of this environment, in wire format 1");
    if tunnel.kind == OVERLAY {
        ensure!(host_of(tunnel.inner.src).is_some_and(|host| is(outer.src, host)), "a peer speaks for its own blocks");
    }
    Ok(())
}

/// `is_new`: the header was pushed here, not only rewritten.
fn to_peer<'a>(outer: &Packet<'a>, is_new: bool) -> Result<Tunnelled<'a>> {
    let tunnel = Tunnelled::of(outer).context("what is pushed is VXLAN (RFC 7348, 5)")?;
    ensure!(outer.header_sum == 0 && (!is_new || outer.len() <= UPLINK_MTU), "with a right header, and it fits");
    ensure!(is(outer.src, H1), "nothing is spoofed on the underlay");
    ensure!(PEERS.into_iter().any(|peer| is(outer.dst, peer)), "it goes to a peer, and never to this host");
    ensure!(outer.ports().is_some_and(|(source, _)| source >= 49_152), "from a dynamic port");
    ensure!(tunnel.vni == VNI && tunnel.version == 1 && tunnel.hops <= 4, "of this environment, four hops at most");
    if tunnel.kind == OVERLAY {
        ensure!(host_of(tunnel.inner.dst).is_some_and(|host| is(outer.dst, host)), "to the host of its block");
    }
    Ok(tunnel)
}

fn from_client(came: &Packet, goes: &Packet, is_ingress: bool, is_pushed: bool) -> Result<()> {
    ensure!(host_of(came.src).is_none(), "nobody outside has an address of the overlay");
    ensure!(!is_ingress || is_frontend_address(came.dst), "from outside only this host's frontends are reached");
    ensure!(!is_pushed || goes.bytes == came.bytes, "a client's packet travels untouched");
    // An ICMP error is about a flow, whoever sends it.
    let Some((_, port)) = came.ports() else { return Ok(()) };
    ensure!(goes.src == came.src, "the client's address is kept");
    let is_published = if came.proto == PROTO_TCP { PUBLISHED_TCP.contains(&port) } else { port == AT_C1 };
    ensure!(is_published, "from outside only published ports are reached");
    let is_in_range = match came.src {
        IpAddr::V4(ip) => ip.octets()[..3] == H1[..3],
        IpAddr::V6(ip) => ip.octets()[..8] == NET6[..8],
    };
    ensure!(!is_ingress || port != AT_RANGED || is_in_range, "source ranges hold");
    Ok(())
}

/// Translation changes addresses and ports alone, and a checksum is as right or wrong after it as before (RFC 1624).
fn is_intact(came: &Packet, goes: &Packet) -> Result<()> {
    ensure!(
        (goes.len(), goes.proto, goes.header_sum) == (came.len(), came.proto, came.header_sum),
        "its header is intact"
    );
    ensure!(goes.transport_sum() == came.transport_sum(), "its transport's checksum is as right as it was");
    ensure!(goes.data() == came.data(), "its data is intact");
    Ok(())
}

fn answered(came: &Packet, answer: &Packet, is_refusal: bool) -> Result<()> {
    ensure!(answer.dst == came.src, "an answer goes to who asked");
    if is_refusal {
        ensure!(answer.header_sum == 0 && answer.transport_sum() == Some(0), "a refusal has right checksums");
        ensure!(answer.len() <= 1280 && !came.is_later_fragment, "RFC 1122, 3.2.2; RFC 4443, 2.4");
    }
    Ok(())
}

/// Of either width.
fn is(address: IpAddr, ip: Ip) -> bool {
    address == IpAddr::from(ip) || address == IpAddr::from(inside(ip))
}

fn is_frontend_address(address: IpAddr) -> bool {
    [IpAddr::from(H1), IpAddr::from(EXTERNAL), IpAddr::from(H1_6)].contains(&address)
}

/// Whose block it lies in.
fn host_of(address: IpAddr) -> Option<Ip> {
    let has = |nth| (0..64).any(|last| is(address, [10, 42, nth, last]));
    (1..).zip([H1, H2, H3, UNREACHABLE]).find(|(nth, _)| has(*nth)).map(|(_, host)| host)
}

fn mac(ip: Ip) -> [u8; 6] {
    endpoint_mac(ip_be(ip)).bytes()
}

#[test]
fn the_reference_finds_a_byte_that_is_wrong_in_what_leaves_and_a_good_packet_that_is_dropped() {
    let mut d = Datapath::load();
    let (at, entry) = (d.at, Entry { ifindex: d.at.c1, mark: 0 });
    let frame = udp(C1, 40_000, VIP_H2, 53).bytes();
    let mut outcome = d.in_kernel(program::ENDPOINT, &frame, entry).unwrap();
    assert_eq!(judge(&at, program::ENDPOINT, entry, &frame, &outcome).unwrap(), "pushed");
    // The outer IP header, and all of the inner packet.
    for place in (14..34).chain(64..outcome.bytes.len()) {
        outcome.bytes[place] ^= 1;
        assert!(judge(&at, program::ENDPOINT, entry, &frame, &outcome).is_err(), "byte {place}");
        outcome.bytes[place] ^= 1;
    }
    (outcome.code, outcome.counters) = (DROPPED, [(DropReason::NoRoute.name(), 1)].into());
    assert!(judge(&at, program::ENDPOINT, entry, &udp(C1, 40_000, C2, 53).bytes(), &outcome).is_err());
}
