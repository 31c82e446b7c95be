//! Splits IPv4 fragments and datagrams that are too big for the tunnel (RFC 791, section 3.2).
//!
//! A sender that knows nothing of the tunnel fills each fragment to the MTU of its own link, and no ICMP error is sent
//! for a fragment. A program can only copy a whole packet, so it marks a copy and sends that through the hook again. The
//! original and the copy then each remove the part that the other keeps.

use crate::{
    overlay::tunnel,
    packet::{
        ETH_BYTES, ETH_IPV4, Ipv4, Packet, Udp,
        hook::Hook,
        parse::{self, Flow},
        verdict::{Stop, Verdict},
        width::{V4, Width},
    },
    tables::Tables,
};
use remuda_abi::{
    addr::PROTO_UDP,
    checksum::fold,
    counter::{Counter, DropReason},
    host::Host,
    stage::Stage,
    tunnel::TUNNEL_BYTES,
};

/// The kernel removes at most 4,095 bytes in one call, and offsets count in units of 8.
const FRONT_MAX_BYTES: u16 = 4088;
/// Below this MTU, a fragment would need more tail calls than the kernel allows.
const MTU_MIN_BYTES: u16 = 576;
/// The socket buffer mark of a copy.
const COPY_MARK: u32 = 0x5245_4d53;
const DONT_FRAGMENT: u16 = 0x4000;
const MORE_FRAGMENTS: u16 = 0x2000;
const OFFSET_MAX_UNITS: u16 = 0x1fff;
/// The offsets of the header's total length, of its flags and fragment offset, and of its TTL and protocol.
const LENGTH_AT: u16 = ETH_BYTES + 2;
const FRAGMENT_AT: u16 = ETH_BYTES + 6;
const TTL_AT: u16 = ETH_BYTES + 8;
const UDP_AT: u16 = ETH_BYTES + V4::HEADER_BYTES;
const UDP_CHECK_AT: u16 = UDP_AT + 6;

/// Whether this is an IPv4 fragment without options that does not fit the tunnel.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn is_needed<W: Width, H: Hook>(p: &H, host: &Host, flow: &Flow<W>) -> bool {
    W::ETHER_TYPE == ETH_IPV4
        && flow.ip.is_fragment
        && flow.ip.header_bytes == V4::HEADER_BYTES
        && host.uplink_mtu_bytes >= MTU_MIN_BYTES
        && tunnel::fits(p, host).is_err()
}

/// Splits a whole UDP datagram without DF at an uplink. Any other packet is an error, and stays as it is.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn datagram<H: Hook, T: Tables>(p: &mut H, t: &T, is_leaving: bool) -> Result<Verdict, Stop> {
    let host = t.host().ok_or(DropReason::TooBig)?;
    let flow = parse::flow::<V4, H>(p, ETH_BYTES)?;
    let may_split = flow.is_plain()
        && flow.ip.proto == PROTO_UDP
        && p.at::<Ipv4>(ETH_BYTES)?.frag.get() & DONT_FRAGMENT == 0
        && !p.is_gso()
        && host.uplink_mtu_bytes >= MTU_MIN_BYTES
        && t.endpoint(p.ifindex()).is_none();
    if !may_split {
        return Err(DropReason::TooBig.into());
    }
    // A sender on this machine leaves only the pseudo header's sum, for a device to finish. No device can do that for
    // fragments, so the datagram travels without a checksum, which RFC 768 allows.
    let udp = p.at::<Udp>(UDP_AT)?;
    if udp.check.raw() == fold(V4::pseudo(&flow.ip, PROTO_UDP, udp.len.get())) {
        p.cancel_checksum_offload()?;
        p.store16(UDP_CHECK_AT, 0)?;
    }
    run(p, t, host, is_leaving)
}

/// Makes the packet shorter, and hands it to the stage for fragments.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn run<H: Hook, T: Tables>(p: &mut H, t: &T, host: &Host, is_leaving: bool) -> Result<Verdict, Stop> {
    let again = Ok(Verdict::Stage(if is_leaving { Stage::UplinkEgressRare } else { Stage::UplinkRare }));
    let header = p.at::<Ipv4>(ETH_BYTES)?;
    let (len_bytes, fragment) = (header.len.get(), header.frag.get());
    let room_bytes = host.uplink_mtu_bytes.wrapping_sub(TUNNEL_BYTES);
    if len_bytes <= room_bytes {
        // Only the frame's padding is too much.
        p.cut(u32::from(ETH_BYTES) + u32::from(len_bytes))?;
        return again;
    }
    let front_bytes = (room_bytes.wrapping_sub(V4::HEADER_BYTES) & !7).min(FRONT_MAX_BYTES);
    if (fragment & OFFSET_MAX_UNITS) + front_bytes / 8 > OFFSET_MAX_UNITS {
        return Err(DropReason::TooBig.into());
    }
    let mark = p.mark();
    let is_copy = mark == COPY_MARK;
    if !is_copy {
        decrement_ttl(p)?;
        p.set_mark(COPY_MARK);
        p.send_copy(is_leaving)?;
        t.count(Counter::FragmentsSplit);
    }
    p.set_mark(if is_copy { 0 } else { mark });
    // ORDER: the front part can have the ports, so it goes first. A copy passes the egress hook at once, and the ingress
    // hook after the packets that are waiting.
    if is_copy == is_leaving {
        p.cut(u32::from(ETH_BYTES + V4::HEADER_BYTES + front_bytes))?;
        set_header(p, V4::HEADER_BYTES + front_bytes, fragment | MORE_FRAGMENTS)?;
    } else {
        p.remove_payload(front_bytes)?;
        set_header(p, len_bytes - front_bytes, fragment + front_bytes / 8)?;
    }
    again
}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn set_header<H: Hook>(p: &mut H, len_bytes: u16, fragment: u16) -> Result<(), DropReason> {
    let header = p.at::<Ipv4>(ETH_BYTES)?;
    // ORDER: the checksum is a sum of 16-bit words, so the two fields can change as one word.
    let word_be = |len_bytes: u16, fragment: u16| (u32::from(len_bytes) << 16 | u32::from(fragment)).to_be();
    let old_be = word_be(header.len.get(), header.frag.get());
    p.fix_l3(old_be, word_be(len_bytes, fragment))?;
    p.store16(LENGTH_AT, len_bytes.to_be())?;
    p.store16(FRAGMENT_AT, fragment.to_be())
}

/// If another tc program overwrites the mark, a copy is copied again. The TTL ends that.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn decrement_ttl<H: Hook>(p: &mut H) -> Result<(), DropReason> {
    let header = p.at::<Ipv4>(ETH_BYTES)?;
    let (ttl, proto) = (header.ttl, header.proto);
    if ttl <= 1 {
        return Err(DropReason::TooBig);
    }
    let (old_be, new_be) = (u16::from_ne_bytes([ttl, proto]), u16::from_ne_bytes([ttl - 1, proto]));
    p.fix_l3(u32::from(old_be), u32::from(new_be))?;
    p.store16(TTL_AT, new_be)
}
