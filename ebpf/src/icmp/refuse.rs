//! Refusals: who sends what cannot go on gets an answer at once instead of a silence. TCP gets a reset, UDP an ICMP error,
//! and whatever is too big the size that is not.
//!
//! A packet is dropped and counted first; then this stage turns it into its own answer, in place, and sends it back.
//! Nothing answers a reset, an ICMP error or a fragment, and no more than [`Host::answers_per_tick`] packets per CPU.
//!
//! ORDER: the packet may carry an unfinished checksum (CHECKSUM_PARTIAL) that nothing can take off again: whoever
//! sends it out may still sum up from where the old transport header began and store the result where the old
//! checksum was. So each answer is made to be right both ways: that sum is what is stored there already.

use crate::{
    conntrack,
    icmp::turn,
    lb,
    overlay::route,
    packet::{
        hook::Hook,
        nat::{self, Tuple},
        parse::{self, Flow},
        sum::sum,
        verdict::Verdict,
        width::Width,
        *,
    },
    tables::{Addresses, TablesOf},
};
use remuda_abi::{
    addr::{PROTO_TCP, PROTO_UDP},
    checksum::fold,
    counter::{Counter, DropReason},
    flow::KEY_REPLY,
    host::Host,
    traffic::Failure,
    tunnel::{TUNNEL_BYTES, TUNNEL_MARK},
};

/// What the refusing program leaves with the packet ([`Hook::set_note`]): the drop reason, and whether it was on its way
/// out of this host.
pub(crate) const LEAVING: u32 = 1 << 16;

/// Does the sender of a packet dropped for this get an answer?
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn is_answered(r: DropReason) -> bool {
    matches!(r, DropReason::NoBackend | DropReason::NoSuchVip | DropReason::TooBig | DropReason::OutsideForgedSource)
}

/// What the packet was dropped for.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn reason<H: Hook>(p: &H) -> DropReason {
    match p.note() & !LEAVING {
        n if n == DropReason::TooBig as u32 => DropReason::TooBig,
        n if n == DropReason::NoSuchVip as u32 => DropReason::NoSuchVip,
        n if n == DropReason::OutsideForgedSource as u32 => DropReason::OutsideForgedSource,
        _ => DropReason::NoBackend,
    }
}

/// Turns the packet into its answer and sends it where it came from; or drops it, and the drop has been counted.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn answer<W: Width, H: Hook, T: TablesOf<W>>(p: &mut H, t: &T) -> Verdict {
    let (note, reason) = (p.note(), reason(p));
    let silent = Verdict::Drop(reason);
    let Some(host) = t.host() else { return silent };
    match make::<W, H, T>(p, t, host, reason) {
        Ok(true) => (),
        _ => return silent,
    }
    t.count(Counter::Refused);
    match note & LEAVING {
        0 => Verdict::Answer,
        // It was this host's own: back up its stack, by the interface it was to leave by, marked as ours.
        _ => {
            p.set_mark(TUNNEL_MARK);
            Verdict::HostStack { ifindex: p.ifindex() }
        }
    }
}

/// `Ok(false)`: this packet gets no answer.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn make<W: Width, H: Hook, T: TablesOf<W>>(
    p: &mut H,
    t: &T,
    host: &Host,
    reason: DropReason,
) -> Result<bool, DropReason> {
    let (is_too_big, is_in_pool) = (reason == DropReason::TooBig, reason == DropReason::OutsideForgedSource);
    p.pull(MOST_HEADERS);
    let mut flow = parse::flow::<W, H>(p, ETH_BYTES)?;
    let is_folded = parse::unfold(p, ETH_BYTES, &mut flow)?;
    if is_in_pool && !is_for_control_plane(p, t, host, &flow) {
        return Ok(false);
    }
    let is_reset = flow.ip.proto == PROTO_TCP && !is_too_big && !is_in_pool;
    let is_heard = is_too_big && W::MESSAGES.only_senders_cut && !flow.ip.is_later_fragment;
    if flow.ip.is_fragment && !is_heard || !may_be_answered(p, &flow, is_too_big) {
        return Ok(false);
    }
    // A reset has no place for what stood between, a quote for so much.
    if is_folded && (is_reset || flow.ip.header_bytes > QUOTED_HEADER_MAX) {
        return Ok(false);
    }
    if !t.may_answer(host.answers_per_tick) {
        t.count(Counter::RefusalsLimited);
        return Ok(false);
    }
    if is_reset {
        count_unserved(p, t, host, &flow);
        reset(p, &flow)?;
        return Ok(true);
    }
    if is_too_big && flow.has_ports {
        as_dialled(p, t, host, &mut flow)?;
    }
    let mtu = host.uplink_mtu_bytes.saturating_sub(TUNNEL_BYTES);
    match is_too_big {
        // And how little is enough.
        true => unreachable(p, &flow, W::MESSAGES.too_big, mtu)?,
        false => unreachable(p, &flow, if is_in_pool { SOURCE_ISOLATED } else { W::MESSAGES.port_unreachable }, 0)?,
    }
    Ok(true)
}

/// ICMP's "source host isolated". Routers do not send it (RFC 1812, section 5.2.7.1), and Linux reports nothing else as
/// `ENONET`, so a machine that tries to join can tell that its address lies in a pool.
const SOURCE_ISOLATED: u16 = 0x0308;

/// Whether this is an IPv4 SYN from a unicast address to one of Remuda's own ports on this host.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn is_for_control_plane<W: Width, H: Hook, T: TablesOf<W>>(p: &H, t: &T, host: &Host, flow: &Flow<W>) -> bool {
    W::ETHER_TYPE == ETH_IPV4
        && flow.ip.proto == PROTO_TCP
        && !W::is_martian(flow.ip.src_be)
        && parse::segment(p, flow).is_ok_and(|segment| segment.flags & (TCP_SYN | TCP_ACK) == TCP_SYN)
        && route::is_closed(host, flow)
        && lb::is_own_address(host, Addresses::<W>::route(t, host.vni, flow.ip.dst_be))
}

/// A connection that nobody serves has begun and failed; whoever drops its first packet leaves it to us to count.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn count_unserved<W: Width, H: Hook, T: TablesOf<W>>(p: &H, t: &T, host: &Host, flow: &Flow<W>) {
    if !parse::segment(p, flow).is_ok_and(|segment| segment.flags & (TCP_SYN | TCP_ACK) == TCP_SYN) {
        return;
    }
    let dst = Addresses::<W>::route(t, host.vni, flow.ip.dst_be);
    // A packet for the relay address gets this far only from the host.
    if let Some(frontend) = lb::dialled(p, t, host, host.vni, flow, dst, true) {
        t.flow_began(frontend.traffic);
        t.flow_failed(frontend.traffic, Failure::NoBackend);
    }
}

/// Ethernet, IP with all options, TCP.
const MOST_HEADERS: u32 = 14 + 60 + 20;
/// An IP header with all options; [`sum`] counts no more.
const QUOTED_HEADER_MAX: u16 = 60;

/// RFC 1122, 3.2.2, and RFC 4443, 2.4: never about an ICMP error; RFC 9293, 3.10.7.1: never to a reset.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn may_be_answered<W: Width, H: Hook>(p: &H, flow: &Flow<W>, is_too_big: bool) -> bool {
    match flow.ip.proto {
        PROTO_TCP => p.at::<Tcp>(flow.l4).is_ok_and(|tcp| tcp.flags & TCP_RST == 0),
        PROTO_UDP => true,
        other if other == W::ICMP => {
            let kind = p.at::<IcmpHeader>(flow.l4).map(|icmp| icmp.kind);
            is_too_big && kind.is_ok_and(|kind| kind == W::MESSAGES.echo || kind == W::MESSAGES.echo_reply)
        }
        _ => false,
    }
}

/// What a container sent before its packet got the backend's address: only then it knows the quote.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn as_dialled<W: Width, H: Hook, T: TablesOf<W>>(
    p: &mut H,
    t: &T,
    host: &Host,
    flow: &mut Flow<W>,
) -> Result<(), DropReason> {
    let mut back = conntrack::key_of(host.vni, flow, KEY_REPLY);
    (back.src_be, back.dst_be) = (back.dst_be, back.src_be);
    (back.src_port_be, back.dst_port_be) = (back.dst_port_be, back.src_port_be);
    let Some(shown) = Addresses::<W>::vip_flow(t, &back) else { return Ok(()) };
    let new = Tuple {
        src_be: flow.ip.src_be,
        dst_be: shown.ip_be,
        src_port_be: shown.client_port_be,
        dst_port_be: shown.port_be,
    };
    nat::rewrite(p, flow, &new)
}

/// A TCP segment becomes the reset it deserves: RFC 9293, 3.10.7.1.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn reset<W: Width, H: Hook>(p: &mut H, flow: &Flow<W>) -> Result<(), DropReason> {
    let tcp = p.at::<Tcp>(flow.l4)?;
    let (their_seq, their_ack, their_flags) = (tcp.seq.get(), tcp.ack.raw(), tcp.flags);
    let ports = (tcp.src.raw(), tcp.dst.raw());
    let header = flow.ip.header_bytes + (u16::from(tcp.data_offset >> 4) << 2);
    let data = u32::from(flow.ip.len_bytes.saturating_sub(header));
    let counted = u32::from(their_flags & TCP_SYN != 0) + u32::from(their_flags & TCP_FIN != 0);
    let (seq_be, ack_be, flags) = match their_flags & TCP_ACK {
        0 => (0, their_seq.wrapping_add(data).wrapping_add(counted).to_be(), TCP_RST | TCP_ACK),
        _ => (their_ack, 0, TCP_RST),
    };
    p.cut(u32::from(ETH_BYTES + flow.ip.header_bytes + TCP_BYTES))?;
    turn(p)?;
    W::answer(p, &flow.ip, flow.ip.header_bytes, PROTO_TCP, TCP_BYTES)?;
    let ports_be = u32::from_ne_bytes(pair(ports.1, ports.0));
    // ORDER: words as they lie: the sum of 16-bit words does not mind.
    let words = u64::from(ports_be) + u64::from(seq_be) + u64::from(ack_be);
    let control = u32::from_ne_bytes([0x50, flags, 0, 0]);
    let segment = words + u64::from(control);
    let pseudo = fold(W::pseudo(&flow.ip, PROTO_TCP, TCP_BYTES));
    // A reset's window means nothing, so it makes the checksum equal the pseudo header's sum, which is what an unfinished
    // one has to hold: the window w for which pseudo + segment + w + pseudo = 0.
    let window = !fold(u64::from(pseudo) * 2 + u64::from(fold(segment)));
    let l4 = flow.l4;
    let tcp = p.at_mut::<Tcp>(l4)?;
    tcp.src.set_raw(ports.1);
    tcp.dst.set_raw(ports.0);
    tcp.seq.set_raw(seq_be);
    tcp.ack.set_raw(ack_be);
    tcp.data_offset = 0x50;
    tcp.flags = flags;
    tcp.window.set_raw(window);
    tcp.check.set_raw(pseudo);
    tcp.urgent.set(0);
    Ok(())
}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn pair(first: u16, second: u16) -> [u8; 4] {
    let ([a, b], [c, d]) = (first.to_ne_bytes(), second.to_ne_bytes());
    [a, b, c, d]
}

/// The packet moves behind an ICMP header (type and code as one number) and a new IP header; of itself its headers stay.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn unreachable<W: Width, H: Hook>(p: &mut H, flow: &Flow<W>, what: u16, mtu: u16) -> Result<(), DropReason> {
    // All of TCP's header, as its checksum is near its end; else the eight bytes that were always asked for.
    let transport = if flow.ip.proto == PROTO_TCP { TCP_BYTES } else { 8 };
    let quote = flow.ip.header_bytes + transport;
    if flow.ip.len_bytes < quote {
        return Err(DropReason::Truncated);
    }
    p.cut(u32::from(ETH_BYTES + quote))?;
    if flow.has_ports {
        settle(p, flow.l4, transport)?;
    }
    p.icmp_room(W::HEADER_BYTES + ICMP_BYTES)?;
    turn(p)?;
    let message = ICMP_BYTES + quote;
    W::answer(p, &flow.ip, W::HEADER_BYTES, W::ICMP, message)?;
    let at = ETH_BYTES + W::HEADER_BYTES;
    let icmp = p.at_mut::<IcmpHeader>(at)?;
    icmp.kind = (what >> 8) as u8;
    icmp.code = what as u8;
    icmp.check.set(0);
    icmp.rest.set(u32::from(mtu));
    let bound = if W::MESSAGES.is_bound { W::pseudo(&flow.ip, W::ICMP, message) } else { 0 };
    let check = !fold(sum(p, at, message)? + bound);
    p.at_mut::<IcmpHeader>(at)?.check.set_raw(check);
    Ok(())
}

/// The quoted transport checksum, which nobody can check any more, becomes what summing up the quote would store there:
/// f = -(s + f), s the sum of the rest, so f = -s / 2; and halving a sum of 16-bit words is turning it by a bit.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn settle<H: Hook>(p: &mut H, l4: u16, transport: u16) -> Result<(), DropReason> {
    let check = l4 + if transport == TCP_BYTES { 16 } else { 6 };
    p.at_mut::<Be16>(check)?.set_raw(0);
    let rest = fold(sum(p, l4, transport)?);
    let settled = (!rest).rotate_right(1);
    p.at_mut::<Be16>(check)?.set_raw(if settled == 0 { 0xffff } else { settled });
    Ok(())
}
