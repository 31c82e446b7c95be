//! Fragments follow their first one through every translation.

use crate::{datapath::*, frame::*, world::*};
use remuda_abi::{
    addr::*,
    counter::{Counter, DropReason},
    tunnel::*,
};

const PORT: u16 = 40_000;
/// Bytes of the datagram per fragment.
const PIECE: usize = 32;

fn mac(ip: Ip) -> Mac {
    endpoint_mac(ip_be(ip))
}
fn delivered(f: Frame) -> Frame {
    let to = mac(f.dst);
    f.source_mac(GATEWAY_MAC).destination_mac(to)
}
fn long(f: Frame) -> Frame {
    f.payload((0..90).collect::<Vec<u8>>()).id(0x1234)
}
/// Every fragment of `sent` becomes that of `expected`.
#[track_caller]
fn become_(sent: &Frame, expected: &Frame, mut run: impl FnMut(Vec<u8>) -> Case) {
    let pairs = fragments(sent, PIECE).into_iter().zip(fragments(expected, PIECE));
    for (i, (sent, expected)) in pairs.enumerate() {
        let case = run(sent).verdict(REDIRECTED).packet(expected);
        assert_eq!(case.outcome.counters.contains_key("fragments_followed"), i > 0, "{:?}", case.outcome.counters);
    }
}

#[test]
fn to_a_vip_and_back() {
    let mut d = Datapath::load();
    let (c1, c2) = (d.at.c1, d.at.c2);
    for f in [udp, tcp] {
        let (sent, expected) = (long(f(C1, PORT, VIP_C2, 53)), delivered(long(f(C1, PORT, C2, 53))));
        become_(&sent, &expected, |p| d.from(c1, p));
        let (sent, expected) = (long(f(C2, 53, C1, PORT)), delivered(long(f(VIP_C2, 53, C1, PORT))));
        become_(&sent, &expected, |p| d.from(c2, p));
    }
}

#[test]
fn to_ones_own_vip_and_back() {
    let mut d = Datapath::load();
    let c1 = d.at.c1;
    let (sent, expected) = (long(udp(C1, PORT, VIP_C1, 53)), delivered(long(udp(HAIRPIN_OCTETS, PORT, C1, 53))));
    become_(&sent, &expected, |p| d.from(c1, p));
    let (sent, expected) = (long(udp(C1, 53, HAIRPIN_OCTETS, PORT)), delivered(long(udp(VIP_C1, 53, C1, PORT))));
    become_(&sent, &expected, |p| d.from(c1, p));
}

#[test]
fn to_a_vip_whose_backend_is_elsewhere_and_back() {
    let mut d = Datapath::load();
    let c1 = d.at.c1;
    let inner = long(udp(C1, PORT, ON_H2, 53));
    for (sent, inner) in fragments(&long(udp(C1, PORT, VIP_H2, 53)), PIECE).into_iter().zip(fragments(&inner, PIECE)) {
        let case = d.from(c1, sent).verdict(REDIRECTED);
        assert_eq!(hex(&case.bytes()[64..]), hex(&inner[14..]));
        // All leave by the same way of the underlay's.
        assert_eq!(case.bytes()[34..36], source_port(C1, PORT, ON_H2, 53).to_be_bytes());
    }
    let (sent, expected) = (long(udp(ON_H2, 53, C1, PORT)), delivered(long(udp(VIP_H2, 53, C1, PORT))));
    become_(&sent, &expected, |p| d.arrives(tunnel(H2, H1, Kind::Overlay, p[14..].to_vec()).bytes()));
}

#[test]
fn to_a_published_port_and_back() {
    let mut d = Datapath::load();
    let c1 = d.at.c1;
    let (sent, expected) = (long(udp(OUTSIDE, PORT, H1, AT_C1)), delivered(long(udp(OUTSIDE, PORT, C1, 53))));
    become_(&sent, &expected, |p| d.arrives(p));
    let (sent, expected) = (long(udp(C1, 53, OUTSIDE, PORT)), long(udp(H1, AT_C1, OUTSIDE, PORT)).source_mac(mac(C1)));
    become_(&sent, &expected, |p| d.from(c1, p));
}

#[test]
fn to_a_published_port_at_another_ingress_and_back() {
    let mut d = Datapath::load();
    let c1 = d.at.c1;
    let handed = |inner: Vec<u8>| {
        let label = Label::new(Kind::Ingress, C1_ID);
        Tunnel { ingress: 2, label, ..tunnel(H2, H1, Kind::Ingress, inner[14..].to_vec()) }.bytes()
    };
    let (sent, expected) = (long(udp(OUTSIDE, PORT, H2, AT_C1)), delivered(long(udp(OUTSIDE, PORT, C1, 53))));
    become_(&sent, &expected, |p| d.arrives(handed(p)));
    let shown = long(udp(H2, AT_C1, OUTSIDE, PORT));
    for (sent, shown) in fragments(&long(udp(C1, 53, OUTSIDE, PORT)), PIECE).into_iter().zip(fragments(&shown, PIECE)) {
        assert_eq!(hex(&d.from(c1, sent).verdict(REDIRECTED).bytes()[64..]), hex(&shown[14..]));
    }
}

#[test]
fn at_the_ingress_all_go_to_the_host_the_first_one_goes_to_and_its_replies_out() {
    let mut d = Datapath::load();
    for sent in fragments(&long(tcp(OUTSIDE, PORT, H1, AT_H2)), PIECE) {
        let case = d.arrives(sent.clone()).verdict(REDIRECTED);
        assert_eq!(hex(&case.bytes()[64..]), hex(&sent[14..]));
        assert_eq!(case.bytes()[34..36], source_port(OUTSIDE, PORT, H1, AT_H2).to_be_bytes());
    }
    for reply in fragments(&long(tcp(H1, AT_H2, OUTSIDE, PORT)), PIECE) {
        let outer = Tunnel { ingress: 1, ..tunnel(H2, H1, Kind::Reply, reply[14..].to_vec()) };
        let case = d.arrives(outer.bytes()).verdict(REDIRECTED);
        assert_eq!(hex(&case.bytes()[14..]), hex(&reply[14..]));
    }
}

#[test]
fn a_fragment_that_is_too_big_for_the_tunnel_is_split_at_the_ingress() {
    let mut d = Datapath::load();
    d.model.host.uplink_mtu_bytes = 1500;
    d.write_tables().unwrap();
    let datagram = tcp(OUTSIDE, PORT, H1, AT_H2).payload((0..3000).map(|at| at as u8).collect::<Vec<u8>>()).id(7);
    let first = |ttl: u8, bytes| {
        let mut packet = fragments(&datagram, bytes).remove(0);
        let word = |at: usize| u16::from_ne_bytes([packet[at], packet[at + 1]]);
        let check = remuda_abi::checksum::update16(word(24), word(22), u16::from_ne_bytes([ttl, PROTO_TCP]));
        packet[22] = ttl;
        packet[24..26].copy_from_slice(&check.to_ne_bytes());
        packet
    };
    let front = first(63, 1424);
    let padded = [&front[..], &[0; 56]].concat();
    for (packet, splits) in [(first(64, 1480), Some(&1)), (padded, None)] {
        let case = d.arrives(packet).verdict(REDIRECTED);
        assert_eq!(hex(&case.bytes()[64..]), hex(&front[14..]));
        assert_eq!(case.outcome.counters.get(Counter::FragmentsSplit.name()), splits);
    }
    d.arrives(first(1, 1480)).dropped(DropReason::TooBig);
}

#[test]
fn to_a_process_of_the_host_and_back() {
    let mut d = Datapath::load();
    let sent = long(tcp(OUTSIDE, PORT, H1, AT_HOST));
    let seen = Frame { ports: (PORT, 9000), ..sent.clone() };
    for (sent, seen) in fragments(&sent, PIECE).into_iter().zip(fragments(&seen, PIECE)) {
        d.arrives(sent).verdict(NEXT).packet(seen);
    }
    let sent = long(tcp(H1, 9000, OUTSIDE, PORT));
    let shown = Frame { ports: (AT_HOST, PORT), ..sent.clone() };
    for (sent, shown) in fragments(&sent, PIECE).into_iter().zip(fragments(&shown, PIECE)) {
        d.leaves(0, sent).verdict(NEXT).packet(shown);
    }
}

#[test]
fn a_later_one_without_its_first_goes_nowhere() {
    let mut d = Datapath::load();
    let c1 = d.at.c1;
    let all = fragments(&long(udp(C1, PORT, VIP_C2, 53)), PIECE);
    d.from(c1, all[1].clone()).dropped(DropReason::FragmentWithoutFirst);
    d.from(c1, all[0].clone()).verdict(REDIRECTED);
    // Another datagram's first one is not this one's.
    d.from(c1, fragments(&long(udp(C1, PORT, VIP_C2, 53)).id(7), PIECE)[1].clone())
        .dropped(DropReason::FragmentWithoutFirst);
    d.from(c1, all[2].clone()).verdict(REDIRECTED);
    // To this host's own address, it may be the host's own.
    d.arrives(fragments(&long(udp(OUTSIDE, PORT, H1, AT_C1)), PIECE)[1].clone()).passed();
}

#[test]
fn a_first_one_is_remembered_as_long_as_receivers_wait() {
    let mut d = Datapath::load();
    let c1 = d.at.c1;
    let all = fragments(&long(udp(C1, PORT, VIP_C2, 53)), PIECE);
    d.from(c1, all[0].clone()).verdict(REDIRECTED);
    d.age_fragments(20).unwrap();
    d.from(c1, all[1].clone()).verdict(REDIRECTED);
    d.age_fragments(20).unwrap();
    d.from(c1, all[1].clone()).dropped(DropReason::FragmentWithoutFirst);
}

#[test]
fn one_that_hides_or_overwrites_a_tcp_header_is_dropped() {
    let mut d = Datapath::load();
    let c1 = d.at.c1;
    let whole = long(tcp(C1, PORT, VIP_C2, 80));
    for tiny in [8, 16] {
        d.from(c1, fragments(&whole, tiny)[0].clone()).dropped(DropReason::FragmentTooSmall);
    }
    d.from(c1, fragments(&whole, 24)[0].clone()).verdict(REDIRECTED);
    for offset in [1, 2] {
        let overlapping = tcp(C1, PORT, VIP_C2, 80).id(0x1234).fragment(offset);
        d.from(c1, overlapping).dropped(DropReason::FragmentTooSmall);
    }
    d.from(c1, fragments(&whole, 24)[1].clone()).verdict(REDIRECTED);
}

#[test]
fn pings_of_a_vip_may_be_in_pieces_too() {
    let mut d = Datapath::load();
    let c1 = d.at.c1;
    let echo = |kind: u8, src, dst| {
        let mut body = vec![kind, 0, 0, 0, 0, 1, 0, 1];
        body.extend(0..80);
        let check = checksum(&body);
        body[2..4].copy_from_slice(&check.to_be_bytes());
        icmp(src, dst).payload(body).id(77)
    };
    let (asked, answer) = (echo(8, C1, VIP_C2), echo(0, VIP_C2, C1).source_mac(GATEWAY_MAC).destination_mac(mac(C1)));
    for (asked, answer) in fragments(&asked, PIECE).into_iter().zip(fragments(&answer, PIECE)) {
        d.from(c1, asked).verdict(REDIRECTED).packet(answer);
    }
    d.from(c1, fragments(&asked.id(78), PIECE)[1].clone()).dropped(DropReason::FragmentWithoutFirst);
    assert_eq!(Counter::PingAnswered.name(), "ping_answered");
}
