//! Names, answered on the interface of who asks: what the agent prepared (map DNS_NAMES) goes into the query, and back.
//!
//! Only what needs no thought: one whole question for A or AAAA, at most an OPT record without options. The rest, and
//! every name that is not there, is the name server's, which would have sent the same bytes (crate `remuda-dns`).

pub(crate) mod message;

use crate::{
    dns::message::*,
    icmp::turn,
    overlay::delivery,
    packet::{
        hook::{Changed, Hook, L4Change},
        parse::{self, Flow},
        verdict::{Stop, Verdict},
        width::{V4, Width},
        *,
    },
    tables::Tables,
};
use core::hint::black_box;
use remuda_abi::{
    addr::{DNS_PORT, PROTO_UDP},
    checksum::fold,
    counter::{Counter, DropReason},
    dns::{
        NAME_BYTES_MAX, NAME_DEFERRED, NAME_UNSERVED, NAME_V4_ONLY, NAME_V6_INSIDE, NameAnswer, NameKey,
        PLAIN_RESPONSE_BYTES, SCOPE_BARE_ONLY, SOA_BYTES, UNSERVED_OPTION, Zone, response_bytes,
    },
    host::Host,
    route::{Route, RouteKind},
};

/// Is this for the name server, and such that it might be answered here?
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn is_query<W: Width>(flow: &Flow<W>, dst: Option<Route>) -> bool {
    W::ETHER_TYPE == ETH_IPV4
        && dst.is_some_and(|dst| matches!(dst.kind(), RouteKind::Dns))
        && flow.has_ports
        && flow.ip.proto == PROTO_UDP
        && flow.dst_port_be() == DNS_PORT.to_be()
}

/// Everything in front of the question.
const QUESTION_AT: u16 = size_of::<Query>() as u16;
/// Behind the name: its type and class.
const KIND_BYTES: u16 = 4;
const OPT_BYTES: u16 = size_of::<Opt>() as u16;
const UDP_AT: u16 = QUESTION_AT - (size_of::<Udp>() + size_of::<Dns>()) as u16;
/// Where UDP's checksum is.
const CHECK_AT: u16 = UDP_AT + 6;
/// A whole query that may be answered here.
const MOST_BYTES: u32 = QUESTION_AT as u32 + NAME_BYTES_MAX as u32 + KIND_BYTES as u32 + OPT_BYTES as u32;

const A_IN: u32 = 1 << 16 | 1;
const AAAA_IN: u32 = 28 << 16 | 1;
const OPT: u16 = 41;
/// The response code NXDOMAIN, in the high byte of [`NameAnswer::flags`], which is zero in the map.
const FLAGS_NXDOMAIN: u16 = 3 << 8;

/// What a query asks.
struct Asked {
    /// Of the name.
    bytes: u16,
    is_for_v6: bool,
    /// The name's addresses of that family.
    count: u16,
    has_opt: bool,
    /// The client's bit of that name, where it is in the record.
    dnssec_ok: u8,
}

#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn asked<H: Hook, T: Tables>(p: &mut H, t: &T) -> Result<Verdict, Stop> {
    let host = t.host().ok_or(DropReason::UnknownInterface)?;
    p.pull(MOST_BYTES);
    // VERIFIER: LLVM would write known zeroes, here and in the key, with a byte-wise `memset`.
    let mut answer = NameAnswer { ips_be: [black_box(0); _], more_ips_be: [black_box(0); _], ..NameAnswer::default() };
    if let Some((asked, zone)) = read(p, t, host, &mut answer) {
        let flow = parse::flow::<V4, H>(p, ETH_BYTES)?;
        write(p, t, host, &flow, &asked, &mut answer, &zone)?;
        t.count(Counter::NamesAnswered);
        if asked.is_for_v6 {
            t.count(Counter::NamesAnswered6);
        }
        return Ok(Verdict::Answer);
    }
    delivery::to_host_stack(p, t, host)
}

/// `None`: this one is for the name server, and nothing has changed.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn read<H: Hook, T: Tables>(p: &mut H, t: &T, host: &Host, answer: &mut NameAnswer) -> Option<(Asked, Zone)> {
    let h = p.at::<Query>(0).ok()?;
    let (ip_bytes, udp_bytes) = (h.ip.len.get(), h.udp.len.get());
    // Not a response, opcode 0; one question and nothing else but an OPT record.
    let is_plain = h.dns.flags & 0xf8 == 0 && h.dns.asked.get() == 1 << 16 && h.dns.added.get() <= 1;
    let is_whole = ip_bytes == udp_bytes.wrapping_add(20) && p.len() == u32::from(ip_bytes) + u32::from(ETH_BYTES);
    let (has_opt, src_be) = (h.dns.added.get() == 1, h.ip.src.raw());
    let around = QUESTION_AT - UDP_AT + KIND_BYTES + if has_opt { OPT_BYTES } else { 0 };
    let bytes = udp_bytes.wrapping_sub(around);
    if !is_plain || !is_whole || !(2..=NAME_BYTES_MAX as u16).contains(&bytes) {
        return None;
    }
    // VERIFIER: it forgets what was compared with a copy; LLVM must not know that this changes nothing.
    let bytes = black_box(bytes) & 127;
    let kind = p.at::<Be32>(QUESTION_AT + bytes).ok()?.get();
    if kind != A_IN && kind != AAAA_IN {
        return None;
    }
    let (mut dnssec_ok, mut room_bytes) = (0, PLAIN_RESPONSE_BYTES);
    if has_opt {
        let opt = p.at::<Opt>(QUESTION_AT + bytes + KIND_BYTES).ok()?;
        if opt.root != 0 || opt.kind.get() != OPT || opt.version != 0 || opt.len.get() != 0 {
            return None;
        }
        dnssec_ok = opt.flags & 0x80;
        room_bytes = opt.payload.get().max(PLAIN_RESPONSE_BYTES) - OPT_BYTES;
    }
    let mut key = NameKey { scope: t.asker(src_be)?, bytes: u32::from(bytes), wire: [black_box(0); 8] };
    p.copy(QUESTION_AT, u32::from(bytes), &mut key.wire).ok()?;
    key.wire.iter_mut().for_each(|word| *word = lower(*word));
    let is_one_label = u16::from(key.wire[0].to_ne_bytes()[0]) + 2 == bytes;
    // No name has the scope SCOPE_BARE_ONLY, so the look-up of a qualified name then fails.
    key.scope &= if is_one_label { !SCOPE_BARE_ONLY } else { SCOPE_BARE_ONLY };
    let zone = t.zone()?;
    if t.name_into(&key, answer).is_none() {
        denial(p, t, &mut key, zone.complete_suffix_bytes(), answer)?;
    }
    let is_for_v6 = kind == AAAA_IN;
    let has_v6 = answer.flags & NAME_V6_INSIDE != 0 && host.has_ipv6();
    let is_known = !is_for_v6 || has_v6 || answer.flags & NAME_V4_ONLY != 0;
    let count = if is_for_v6 && !has_v6 { 0 } else { answer.total() };
    // The DNS server truncates a response that is too long for the client.
    let fits = response_bytes(bytes, count, is_for_v6) <= room_bytes;
    let asked = Asked { bytes, is_for_v6, count, has_opt, dnssec_ok };
    (is_known && fits && answer.flags & NAME_DEFERRED == 0 && zone.soa[0] != 0).then_some((asked, zone))
}

/// NXDOMAIN, if the name in `key`, which has no entry, is in the complete zone ([`Zone::complete_suffix_bytes`]).
#[cfg_attr(target_arch = "bpf", inline(always))]
fn denial<H: Hook, T: Tables>(
    p: &mut H,
    t: &T,
    key: &mut NameKey,
    suffix_bytes: u8,
    apex: &mut NameAnswer,
) -> Option<()> {
    let suffix_bytes = u32::from(suffix_bytes);
    if suffix_bytes == 0 || key.bytes <= suffix_bytes || key.wire[0].to_ne_bytes()[1] == b'_' {
        return None;
    }
    // BOUNDS: a name has at most 64 bytes, and the mask shows that to the verifier.
    let prefix_bytes = black_box(key.bytes - suffix_bytes) as u16 & 63;
    let child = p.at::<Be32>(QUESTION_AT - 4 + prefix_bytes).ok()?.raw();
    (key.bytes, key.wire) = (suffix_bytes, [black_box(0); 8]);
    p.copy(QUESTION_AT + prefix_bytes, suffix_bytes, &mut key.wire).ok()?;
    key.wire.iter_mut().for_each(|word| *word = lower(*word));
    t.name_into(key, apex)?;
    // VERIFIER: the result has the same shape as an entry, so the code that writes the response is verified only once.
    apex.zone_at = apex.zone_at.wrapping_add(prefix_bytes);
    apex.flags |= FLAGS_NXDOMAIN;
    (lower(u64::from(child)) as u32 != apex.ips_be[0]).then_some(())
}

/// Eight bytes with the letters among them in lower case. A label's length is below every letter.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn lower(word: u64) -> u64 {
    const ONES: u64 = 0x0101_0101_0101_0101;
    let seven_bits = word & (ONES * 0x7f);
    let above_z = seven_bits + ONES * (0x7f - b'Z' as u64);
    let from_a = seven_bits + ONES * (0x80 - b'A' as u64);
    let is_capital = (from_a ^ above_z) & !word & (ONES * 0x80);
    word | is_capital >> 2
}

/// What is written is told to the checksum as a difference: nobody but the kernel knows whether it is whole.
///
/// Sums are of 16-bit words in host order here.
struct Difference {
    old: u64,
    new: u64,
}

/// The query becomes its answer, and is on its way back.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn write<H: Hook, T: Tables>(
    p: &mut H,
    t: &T,
    host: &Host,
    flow: &Flow<V4>,
    asked: &Asked,
    answer: &mut NameAnswer,
    zone: &Zone,
) -> Result<(), DropReason> {
    let count = black_box(asked.count) & 31;
    let at = QUESTION_AT + asked.bytes + KIND_BYTES;
    let data_bytes = match (count, asked.is_for_v6) {
        (0, _) => SOA_BYTES as u16,
        (_, false) => count * size_of::<Address>() as u16,
        (_, true) => count * size_of::<Address6>() as u16,
    };
    let opt_at = at + data_bytes;
    let why_bytes = if count == 0 && answer.flags & NAME_UNSERVED != 0 { UNSERVED_OPTION.len() as u16 } else { 0 };
    let end = opt_at + if asked.has_opt { OPT_BYTES + why_bytes } else { 0 };
    let (was_bytes, is_bytes) = (flow.ip.len_bytes - V4::HEADER_BYTES, end - UDP_AT);
    let was_opt = if asked.has_opt { opt_sum(p.at::<Opt>(at)?) } else { 0 };
    p.resize(u32::from(end))?;
    p.pull(u32::from(end));

    let mut sums = header(p, (was_bytes, is_bytes), count, asked.has_opt, (answer.flags >> 8) as u8)?;
    // What begins at an odd place has its words' bytes the other way round.
    let is_odd = asked.bytes & 1 != 0;
    sums.old += placed(was_opt, is_odd);
    let written = match (count, asked.is_for_v6) {
        (0, _) => no_data(p, at, answer.zone_at, zone)?,
        (_, false) => addresses::<false, H>(p, at, answer, count, t.random(), host)?,
        (_, true) => addresses::<true, H>(p, at, answer, count, t.random(), host)?,
    };
    sums.new += placed(written, is_odd);
    if asked.has_opt {
        let opt = p.at_mut::<Opt>(opt_at)?;
        opt.root = 0;
        opt.kind.set(OPT);
        opt.payload.set(PAYLOAD_BYTES);
        (opt.rcode, opt.version) = (0, 0);
        (opt.flags, opt.more_flags) = (asked.dnssec_ok, 0);
        opt.len.set(why_bytes);
        let mut sum = opt_sum(p.at::<Opt>(opt_at)?);
        if why_bytes != 0 {
            // Both the length and what follows it begin at odd places of the record.
            sum += placed(u64::from(why_bytes) + unserved(p, opt_at + OPT_BYTES)?, true);
        }
        sums.new += placed(sum, is_odd ^ (count == 0 && SOA_BYTES & 1 != 0));
    }
    let word = |sum: u64| u32::from(fold(sum).to_be());
    let data = L4Change { old_be: word(sums.old), new_be: word(sums.new), what: Changed::Port, is_udp: true };
    p.fix_l4(CHECK_AT, data)?;
    // The pseudo header has the length, too.
    let (old_be, new_be) = (u32::from(was_bytes.to_be()), u32::from(is_bytes.to_be()));
    p.fix_l4(CHECK_AT, L4Change { old_be, new_be, what: Changed::Address, is_udp: true })?;
    turn(p)?;
    V4::answer(p, &flow.ip, V4::HEADER_BYTES, PROTO_UDP, is_bytes)
}

/// Ports, length and the message's header. Exchanged ports and addresses change no sum.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn header<H: Hook>(
    p: &mut H,
    (was, is): (u16, u16),
    count: u16,
    has_opt: bool,
    rcode: u8,
) -> Result<Difference, DropReason> {
    let h = p.at_mut::<Query>(0)?;
    let (src, dst) = (h.udp.src.raw(), h.udp.dst.raw());
    h.udp.src.set_raw(dst);
    h.udp.dst.set_raw(src);
    h.udp.len.set(is);
    let flags = |dns: &Dns| u64::from(dns.flags) << 8 | u64::from(dns.more_flags);
    let old = flags(&h.dns);
    // Authoritative response; recursion desired as it was. Recursion available; checking disabled as it was.
    h.dns.flags = 0x84 | h.dns.flags & 1;
    h.dns.more_flags = 0x80 | h.dns.more_flags & 0x10 | rcode;
    h.dns.asked.set(1 << 16 | u32::from(count));
    h.dns.added.set(u32::from(count == 0) << 16 | u32::from(has_opt));
    let new = flags(&h.dns) + u64::from(count) + u64::from(count == 0);
    Ok(Difference { old: old + u64::from(was), new: new + u64::from(is) })
}

/// Writes the addresses in a random order (Fisher-Yates), and returns their sum. With `IS_V6`, they are in the fleet's prefix.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn addresses<const IS_V6: bool, H: Hook>(
    p: &mut H,
    first_at: u16,
    answer: &mut NameAnswer,
    count: u16,
    random: u32,
    host: &Host,
) -> Result<u64, DropReason> {
    let [a, b, c] = if IS_V6 { host.prefix6_be } else { [0; 3] };
    let (kind, data_bytes) = if IS_V6 { (AAAA_IN >> 16, 16) } else { (A_IN >> 16, 4) };
    // A pointer to the question, type, IN, 1 s, length.
    let same = 0xc00c + u64::from(kind) + 1 + 1 + u64::from(data_bytes) + word_sum(a) + word_sum(b) + word_sum(c);
    let mut sum = 0;
    let mut state = u64::from(random);
    // VERIFIER: it must not learn the count from the loop's end, or it would check the rest once for each count.
    let count = u32::from(black_box(count) & 31);
    for place in 0..count {
        // Knuth's 64-bit linear congruential generator, whose high bits are the good ones.
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        let chosen = place + (((state >> 32) * u64::from(count - place)) >> 32) as u32;
        let displaced_be = *answer.address_mut(place);
        let ip_be = core::mem::replace(answer.address_mut(black_box(chosen)), displaced_be);
        let record_bytes = if IS_V6 { size_of::<Address6>() } else { size_of::<Address>() } as u16;
        // BOUNDS: no response is this long. Linux 6.1 loses the offset's range in the loop without the mask.
        let at = black_box(first_at + place as u16 * record_bytes) & 2047;
        let record = if IS_V6 {
            let address = p.at_mut::<Address6>(at)?;
            address.prefix[0].set_raw(a);
            address.prefix[1].set_raw(b);
            address.prefix[2].set_raw(c);
            address.ip.set_raw(ip_be);
            &mut address.record
        } else {
            let address = p.at_mut::<Address>(at)?;
            address.ip.set_raw(ip_be);
            &mut address.record
        };
        record.owner_and_kind.set(0xc00c_0000 | kind);
        record.class_and_ttl.set(0x0001_0000);
        record.ttl_and_len.set(0x0001_0000 | data_bytes);
        sum += same + word_sum(ip_be);
    }
    Ok(sum)
}

/// Of its two halves, in host order.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn word_sum(word_be: u32) -> u64 {
    let word = u32::from_be(word_be);
    u64::from(word >> 16) + u64::from(word & 0xffff)
}

/// The zone's SOA record; its sum.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn no_data<H: Hook>(p: &mut H, at: u16, zone_at: u16, zone: &Zone) -> Result<u64, DropReason> {
    let owner = 0xc000 | zone_at;
    let [first, rest @ .., last] = zone.soa;
    let last = last & u64::from_ne_bytes([0xff, 0, 0, 0, 0, 0, 0, 0]);
    let mut sum = raw_sum(first) + raw_sum(last);
    p.at_mut::<Raw64>(at)?.set_raw(first | u64::from(owner.to_be()));
    let mut off = 8;
    for word in rest {
        p.at_mut::<Raw64>(at + off)?.set_raw(word);
        sum += raw_sum(word);
        off += 8;
    }
    *p.at_mut::<u8>(at + off)? = last.to_ne_bytes()[0];
    Ok(u64::from(owner) + u64::from(u16::from_be(fold(sum))))
}
#[cfg_attr(target_arch = "bpf", inline(always))]
fn raw_sum(word: u64) -> u64 {
    (word >> 32) + (word & 0xffff_ffff)
}

/// Why there is no address; its sum.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn unserved<H: Hook>(p: &mut H, at: u16) -> Result<u64, DropReason> {
    let to = p.at_mut::<Why>(at)?;
    let mut sum = 0;
    for (to, word) in to.0.iter_mut().zip(UNSERVED_OPTION.as_chunks().0) {
        to.set(u16::from_be_bytes(*word));
        sum += u64::from(u16::from_be_bytes(*word));
    }
    Ok(sum)
}

/// Of all but its length, as if it began at an even place.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn opt_sum(opt: &Opt) -> u64 {
    let turned = |word: u16| u64::from(word.swap_bytes());
    turned(opt.kind.get())
        + turned(opt.payload.get())
        + u64::from(opt.rcode)
        + u64::from(opt.flags)
        + (u64::from(opt.more_flags) << 8)
}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn placed(sum: u64, is_odd: bool) -> u64 {
    let sum = fold(sum);
    u64::from(if is_odd { sum.swap_bytes() } else { sum })
}

/// What our name server takes over UDP (`remuda_dns::message::UDP_BYTES_MAX`).
const PAYLOAD_BYTES: u16 = 1232;
