//! Neighbour discovery at an endpoint's veth (RFC 4861): every address but the sender's own is behind the gateway.

use crate::packet::{hook::Hook, ipv6::V6, parse::Flow, verdict::*, width::Width, *};
use remuda_abi::{
    addr::{GATEWAY_MAC, Ip6, PROTO_ICMP6},
    checksum,
    counter::DropReason,
    endpoint::{ENDPOINT_HOST, Endpoint},
    host::Host,
};

const ROUTER_ADVERTISEMENT: u8 = 134;
const SOLICITATION: u8 = 135;
const ADVERTISEMENT: u8 = 136;
const REDIRECT: u8 = 137;
/// Router, solicited, override.
const ANSWER_FLAGS: u32 = 0xe000_0000;
const SOURCE_ADDRESS: u8 = 1;
const TARGET_ADDRESS: u8 = 2;
/// What was not forwarded still has it.
const HOP_LIMIT: u8 = 255;

/// Is this neighbour discovery or group membership (130 to 132, 133 to 137, 143)? Never routed, so the veth is its end.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn is_nd<H: Hook>(p: &H, flow: &Flow<V6>) -> Result<bool, DropReason> {
    if flow.ip.proto != PROTO_ICMP6 || flow.ip.is_later_fragment {
        return Ok(false);
    }
    let kind = p.at::<Icmp>(flow.l4)?.kind;
    Ok((130..=137).contains(&kind) || kind == 143)
}

/// Turns a solicitation around in place. Only in the endpoint's own name or with a link-local address (the host may ask
/// with any of its addresses), never for the endpoint's own address.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn answer<H: Hook>(p: &mut H, host: &Host, endpoint: &Endpoint, flow: &Flow<V6>) -> Result<Verdict, Stop> {
    match p.at::<Icmp>(flow.l4)?.kind {
        SOLICITATION => (),
        ROUTER_ADVERTISEMENT | REDIRECT => return Err(DropReason::NdRouter.into()),
        _ => return Err(DropReason::NdNotServed.into()),
    }
    let own = V6::of_overlay(host, endpoint.ip_be);
    let s = p.at::<Neighbour>(0).map_err(|_| DropReason::NdMalformed)?;
    let (sender, sender_ip, target_ip) = (s.eth.src.get(), s.ip.src.get(), s.target.get());
    if target_ip == own {
        return Err(DropReason::NdForItself.into());
    }
    let is_host = endpoint.flags & ENDPOINT_HOST != 0;
    if sender_ip != own && !is_host && !is_link_local(sender_ip) {
        return Err(DropReason::NdSpoofed.into());
    }
    // With the sender's own MAC, and nothing after it: its place becomes the answer's.
    let is_whole = flow.l4 == ETH_BYTES + V6::HEADER_BYTES
        && s.ip.len.get() == NEIGHBOUR_BYTES
        && s.ip.hops == HOP_LIMIT
        && s.icmp.code == 0
        && s.option == SOURCE_ADDRESS
        && s.eights == 1;
    if !is_whole || sender_ip == Ip6::NONE {
        return Err(DropReason::NdMalformed.into());
    }
    let s = p.at_mut::<Neighbour>(0)?;
    s.eth.dst.set(sender);
    s.eth.src.set(GATEWAY_MAC);
    s.ip.src.set(target_ip);
    s.ip.dst.set(sender_ip);
    s.icmp.kind = ADVERTISEMENT;
    s.icmp.check.set_raw(check(sender_ip, target_ip));
    s.flags.set(ANSWER_FLAGS);
    s.option = TARGET_ADDRESS;
    s.mac.set(GATEWAY_MAC);
    Ok(Verdict::Answer)
}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn is_link_local(a: Ip6) -> bool {
    let [w, ..] = a.words_be();
    u32::from_be(w) >> 22 == 0xfe80 >> 6
}

/// Checksum of the answer: its target stands in the pseudo header as the source, and in the message.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn check(sender: Ip6, target: Ip6) -> u16 {
    let ([a, b, c, d], [w, x, y, z]) = (sender.words_be(), target.words_be());
    let sender = a as u64 + b as u64 + c as u64 + d as u64;
    let target = w as u64 + x as u64 + y as u64 + z as u64;
    let pseudo = u32::from(NEIGHBOUR_BYTES).to_be() as u64 + u32::from(PROTO_ICMP6).to_be() as u64;
    let head = u32::from_ne_bytes([ADVERTISEMENT, 0, 0, 0]) as u64 + ANSWER_FLAGS.to_be() as u64;
    let option = u16::from_ne_bytes([TARGET_ADDRESS, 1]) as u64 + GATEWAY_MAC.hi as u64 + GATEWAY_MAC.lo as u64;
    !checksum::fold(sender + target + target + pseudo + head + option)
}
