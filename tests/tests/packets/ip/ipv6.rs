//! IPv6 inside a fleet that has a prefix for it, and for published ports.

use crate::{datapath::*, frame::*, frame6::*, world::*};
use remuda_abi::{
    addr::*,
    counter::{Counter, DropReason},
    tunnel::*,
};

const CLIENT_PORT: u16 = 50_000;
const SYN: u8 = 0x02;
const SYN_ACK: u8 = 0x12;
const ECHO: [u8; 8] = [128, 0, 0, 0, 0, 1, 0, 1];
const LINK_LOCAL: Addr = [0xfe, 0x80, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 9];

fn mac(ip: Ip) -> Mac {
    endpoint_mac(ip_be(ip))
}
/// What the fleet's own hosts would put around it.
fn outer_port(d: &Datapath, inner: &Frame6) -> u16 {
    use remuda_ebpf::{host::Frame, ipv6::V6, parse};
    let mut f = Frame::new(&inner.bytes(), 0);
    let flow = parse::flow::<V6, _>(&mut f, 14).expect("a whole packet");
    SOURCE_PORT_BASE | (flow.hash(d.model.host.hash_seed) & 0x3fff) as u16
}
/// As it leaves for `to`, its next hop's MACs aside.
fn pushed(d: &Datapath, to: Ip, kind: Kind, hashed: &Frame6, inner: &Frame6) -> Tunnel {
    Tunnel {
        source_port: outer_port(d, hashed),
        outer_dst_mac: inner.rest.dst_mac,
        outer_src_mac: inner.rest.src_mac,
        ..tunnel(H1, to, kind, inner.ip())
    }
}

#[test]
fn a_neighbour_on_the_same_host_gets_the_packet_from_the_gateway() {
    let mut d = Datapath::load();
    let (c1, peer) = (d.at.c1, d.at.remuda0_peer);
    for p in [
        tcp6(inside(C1), 1000, inside(C2), 80),
        udp6(inside(C1), 1000, inside(C2), 53),
        icmp6(inside(C1), inside(C2), ECHO.to_vec()),
        udp6(inside(C1), 1, inside(C2), 2).fragment(8 * 100),
        udp6(inside(C1), 1, inside(C2), 2).extension(DESTINATION, [0; 7]).extension(HOP_BY_HOP, [0; 7]),
    ] {
        let delivered = p.clone().source_mac(GATEWAY_MAC).destination_mac(mac(C2));
        d.from(c1, p).verdict(REDIRECTED).packet(delivered).counters([Counter::Delivered]);
    }
    let up = tcp6(inside(C1), 1000, inside(HOST), 22);
    let sent = up.clone().source_mac(GATEWAY_MAC).destination_mac(mac(HOST));
    d.from(c1, up).verdict(REDIRECTED).packet(sent).counters([Counter::SentToHost]);
    let down = tcp6(inside(HOST), 22, inside(C1), 1000);
    d.from(peer, down).verdict(REDIRECTED).counters([Counter::Delivered]);
}

#[test]
fn an_endpoint_elsewhere_is_reached_through_the_tunnel_and_reaches_us() {
    let mut d = Datapath::load();
    let c1 = d.at.c1;
    let p = tcp6(inside(C1), 1000, inside(ON_H2), 80);
    let out = pushed(&d, H2, Kind::Overlay, &p, &p).bytes();
    d.from(c1, p).verdict(REDIRECTED).packet(out).mark(TUNNEL_MARK).counters([Counter::Pushed]);

    let back = tcp6(inside(ON_H2), 80, inside(C1), 1000);
    let delivered = back.clone().source_mac(GATEWAY_MAC).destination_mac(mac(C1));
    let arriving = tunnel(H2, H1, Kind::Overlay, back.ip()).bytes();
    d.arrives(arriving).verdict(REDIRECTED).packet(delivered).counters([Counter::Popped, Counter::Delivered]);
    let foreign = tunnel(H3, H1, Kind::Overlay, back.ip()).bytes();
    d.arrives(foreign).dropped(DropReason::TunnelForeignSource);
    let stranger = tunnel(STRANGER, H1, Kind::Overlay, back.ip()).bytes();
    d.arrives(stranger).dropped(DropReason::TunnelStranger);
    let to_nobody = tunnel(H2, H1, Kind::Overlay, tcp6(inside(ON_H2), 1, inside(VACANT), 1).ip()).bytes();
    d.arrives(to_nobody).dropped(DropReason::TunnelNoEndpoint);
    let unknown =
        Tunnel { label: Label { kind: 9, ..Label::new(Kind::Overlay, 0) }, ..tunnel(H2, H1, Kind::Overlay, back.ip()) };
    d.arrives(unknown.bytes()).dropped(DropReason::TunnelKind);
}

#[test]
fn the_prefix_holds_blocks_pools_and_vips_and_nothing_else() {
    let mut d = Datapath::load();
    let (c1, internal) = (d.at.c1, d.at.internal);
    for (dst, reason) in [
        (inside(NOBODYS), DropReason::NoRoute),
        (inside(VACANT), DropReason::NoSuchEndpoint),
        // What these mean outside the prefix they do not mean in it.
        (inside(OUTSIDE), DropReason::NoRoute),
        (inside(H1), DropReason::NoRoute),
        (inside(DNS_OCTETS), DropReason::NoRoute),
        (LINK_LOCAL, DropReason::MartianDestination),
        ([0xff, 2, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1], DropReason::MartianDestination),
        ([0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1], DropReason::MartianDestination),
        ([0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff, 1, 1, 1, 1], DropReason::MartianDestination),
    ] {
        d.from(c1, tcp6(inside(C1), 1000, dst, 80)).dropped(reason);
    }
    for dst in [OUTSIDE6, H1_6, H2_6] {
        d.from(c1, tcp6(inside(C1), 1000, dst, 80)).verdict(REDIRECTED).counters([Counter::SentToHost]);
    }
    d.from(c1, tcp6(inside(C1), 1000, H1_6, API_PORT)).dropped(DropReason::ClosedPort);
    d.from(internal, tcp6(inside(INTERNAL), 1, OUTSIDE6, 80)).dropped(DropReason::EgressForbidden);
    for src in [inside(C2), OUTSIDE6, LINK_LOCAL, [0; 16]] {
        let p = tcp6(src, 1000, inside(C2), 80).source_mac(mac(C1));
        d.from(c1, p).dropped(DropReason::SpoofedSource);
    }
}

#[test]
fn without_a_prefix_nothing_is_served_and_the_uplink_is_left_alone() {
    let mut d = Datapath::load();
    d.model.host.prefix6_be = [0; 3];
    d.write_tables().unwrap();
    let c1 = d.at.c1;
    d.from(c1, tcp6(inside(C1), 1, inside(C2), 80)).dropped(DropReason::Ipv6NotServed);
    d.arrives(tcp6(OUTSIDE6, 1, H1_6, AT_C1)).passed();
    let inner = tcp6(inside(ON_H2), 80, inside(C1), 1000);
    d.arrives(tunnel(H2, H1, Kind::Overlay, inner.ip()).bytes()).dropped(DropReason::TunnelInnerType);
}

#[test]
fn extension_headers_are_walked_four_deep_and_no_further() {
    let mut d = Datapath::load();
    let c1 = d.at.c1;
    let chain = |n: usize| (0..n).fold(tcp6(inside(C1), 1, inside(C2), 80), |p, _| p.extension(DESTINATION, [0; 7]));
    d.from(c1, chain(4)).verdict(REDIRECTED).counters([Counter::Delivered]);
    for n in [5, 10] {
        d.from(c1, chain(n)).dropped(DropReason::TooManyExtensions);
    }
    let routed = |kind| tcp6(inside(C1), 1, inside(C2), 80).extension(ROUTING, [0, kind, 1, 0, 0, 0, 0]);
    d.from(c1, routed(0)).dropped(DropReason::RoutingHeader0);
    d.from(c1, routed(2)).verdict(REDIRECTED).counters([Counter::Delivered]);
    // From outside, the host's own kernel never sees them; they might be for a published port.
    let outside = |n: usize| (0..n).fold(tcp6(OUTSIDE6, 1, H1_6, 22), |p, _| p.extension(HOP_BY_HOP, [0; 7]));
    d.arrives(outside(4)).passed();
    d.arrives(outside(10)).dropped(DropReason::TooManyExtensions);
    // Longer than the packet says it is.
    d.from(c1, chain(0).extension(DESTINATION, [200, 0, 0, 0, 0, 0, 0])).dropped(DropReason::BadHeader);
}

#[test]
fn truncated_at_every_byte_both_worlds_give_the_same_verdict() {
    let mut d = Datapath::load();
    let c1 = d.at.c1;
    let whole = tcp6(inside(C1), 1, inside(C2), 80).extension(HOP_BY_HOP, [0; 7]).fragment(1).bytes();
    // The kernel takes nothing shorter than an IP header for a test run.
    for len in 54..whole.len() {
        let case = d.from(c1, whole[..len].to_vec());
        case.dropped(DropReason::Truncated);
    }
    let peer = tunnel(H2, H1, Kind::Overlay, tcp6(inside(ON_H2), 80, inside(C1), 1000).ip()).bytes();
    for len in 34..peer.len() {
        // The kernel's own, once it is no whole packet.
        d.arrives(peer[..len].to_vec()).passed();
    }
}

fn solicit(sender: Addr, target: Addr, mac: Mac) -> Frame6 {
    let message = [&[135, 0, 0, 0, 0, 0, 0, 0][..], &target, &[1, 1], &mac.bytes()].concat();
    icmp6(sender, target, message).source_mac(mac).hops(255)
}

#[test]
fn neighbour_solicitations_are_answered_with_the_gateways_mac() {
    let mut d = Datapath::load();
    let c1 = d.at.c1;
    let gateway = GATEWAY6_OCTETS;
    for (sender, target) in [(inside(C1), gateway), (inside(C1), inside(C2)), (LINK_LOCAL, OUTSIDE6)] {
        let message = [&[136, 0, 0, 0, 0xe0, 0, 0, 0][..], &target, &[2, 1], &GATEWAY_MAC.bytes()].concat();
        let answer = icmp6(target, sender, message).source_mac(GATEWAY_MAC).destination_mac(mac(C1)).hops(255);
        let ask = solicit(sender, target, mac(C1));
        d.from(c1, ask).verdict(REDIRECTED).packet(answer).counters([Counter::NdAnswered]);
    }
}

#[test]
fn nobody_speaks_for_another_in_neighbour_discovery_nor_as_a_router() {
    let mut d = Datapath::load();
    let c1 = d.at.c1;
    d.from(c1, solicit(inside(C1), inside(C1), mac(C1))).dropped(DropReason::NdForItself);
    d.from(c1, solicit(inside(C2), OUTSIDE6, mac(C1))).dropped(DropReason::NdSpoofed);
    d.from(c1, solicit(inside(C1), OUTSIDE6, mac(C1)).hops(64)).dropped(DropReason::NdMalformed);
    let mut other_option = solicit(inside(C1), OUTSIDE6, mac(C1));
    other_option.rest.payload[24] = 14;
    d.from(c1, other_option).dropped(DropReason::NdMalformed);
    let of_kind = |kind| {
        let mut message = vec![kind];
        message.resize(16, 0);
        icmp6(inside(C1), LINK_LOCAL, message).hops(255)
    };
    for (kind, reason) in [
        (134, DropReason::NdRouter),
        (137, DropReason::NdRouter),
        (133, DropReason::NdNotServed),
        (136, DropReason::NdNotServed),
        (143, DropReason::NdNotServed),
    ] {
        d.from(c1, of_kind(kind)).dropped(reason);
    }
}

#[test]
fn a_vip_leads_to_its_backend_and_the_reply_shows_the_vip() {
    let mut d = Datapath::load();
    let (c1, c2) = (d.at.c1, d.at.c2);
    for make in [tcp6, udp6] {
        let dialled = make(inside(C1), CLIENT_PORT, inside(VIP_C2), 80);
        let seen = make(inside(C1), CLIENT_PORT, inside(C2), 80).source_mac(GATEWAY_MAC).destination_mac(mac(C2));
        d.from(c1, dialled).verdict(REDIRECTED).packet(seen).counters([Counter::VipTranslated, Counter::Delivered]);
        let reply = make(inside(C2), 80, inside(C1), CLIENT_PORT);
        let shown = make(inside(VIP_C2), 80, inside(C1), CLIENT_PORT).source_mac(GATEWAY_MAC);
        let shown = shown.destination_mac(mac(C1));
        d.from(c2, reply).verdict(REDIRECTED).packet(shown).counters([Counter::VipReplies, Counter::Delivered]);
    }
    // SCTP is refused by name.
    let mut sctp = udp6(inside(C1), 7, inside(VIP_C2), 80);
    sctp.rest.proto = 132;
    d.from(c1, sctp).dropped(DropReason::OtherProtocol);
    // At any host's address, too.
    let dialled = tcp6(inside(C2), 7, H2_6, AT_C1);
    let seen = tcp6(inside(C2), 7, inside(C1), 80).source_mac(GATEWAY_MAC).destination_mac(mac(C1));
    d.from(c2, dialled).packet(seen).counters([Counter::VipTranslated, Counter::Delivered]);
    d.from(c2, tcp6(inside(C2), 7, H2_6, AT_HOST)).dropped(DropReason::NoBackend6);
}

fn client(dialled: Addr, port: u16) -> Frame6 {
    tcp6(OUTSIDE6, CLIENT_PORT, dialled, port).flags(SYN)
}

#[test]
fn a_client_reaches_a_backend_here_with_its_own_address_and_hears_from_where_it_dialled() {
    let mut d = Datapath::load();
    let c1 = d.at.c1;
    let at_c1 = tcp6(OUTSIDE6, CLIENT_PORT, inside(C1), 80).flags(SYN);
    let at_c1 = at_c1.source_mac(GATEWAY_MAC).destination_mac(mac(C1));
    d.arrives(client(H1_6, AT_C1)).verdict(REDIRECTED).packet(at_c1).counters([
        Counter::PublishedLocal,
        Counter::FlowsCreated,
        Counter::Delivered,
    ]);
    let reply = tcp6(inside(C1), 80, OUTSIDE6, CLIENT_PORT).flags(SYN_ACK);
    let mut shown = tcp6(H1_6, AT_C1, OUTSIDE6, CLIENT_PORT).flags(SYN_ACK);
    (shown.rest.src_mac, shown.rest.dst_mac) = (reply.rest.src_mac, reply.rest.dst_mac);
    d.from(c1, reply).verdict(REDIRECTED).packet(shown).mark(0).counters([Counter::RepliesOut]);
    d.arrives(client(H2_6, AT_C1)).passed();
}

#[test]
fn a_backend_elsewhere_gets_the_packet_untouched_and_its_reply_comes_back_through_us() {
    let mut d = Datapath::load();
    let c1 = d.at.c1;
    let p = client(H1_6, AT_H2);
    let mut out = pushed(&d, H2, Kind::Ingress, &p, &p);
    (out.ingress, out.label) = (1, Label::new(Kind::Ingress, ON_H2_ID));
    d.arrives(p)
        .verdict(REDIRECTED)
        .packet(out.bytes())
        .mark(TUNNEL_MARK)
        .counters([Counter::PublishedPushed, Counter::Pushed]);
    let shown = tcp6(H1_6, AT_H2, OUTSIDE6, CLIENT_PORT).flags(SYN_ACK);
    let reply = Tunnel { ingress: 1, ..tunnel(H2, H1, Kind::Reply, shown.ip()) };
    let case = d.arrives(reply.bytes()).verdict(REDIRECTED).counters([Counter::Popped, Counter::RepliesOut]);
    assert_eq!(hex(&case.bytes()[12..]), hex(&shown.bytes()[12..]));
    let foreign = Tunnel { ingress: 1, ..tunnel(H3, H1, Kind::Reply, shown.ip()) };
    d.arrives(foreign.bytes()).dropped(DropReason::TunnelNotOwner);

    // And the other way round: handed to us by its ingress, answered there.
    let p = client(H2_6, AT_C1);
    let label = Label::new(Kind::Ingress, C1_ID);
    let handed = Tunnel { ingress: 2, label, ..tunnel(H2, H1, Kind::Ingress, p.ip()) };
    let at_c1 = tcp6(OUTSIDE6, CLIENT_PORT, inside(C1), 80).flags(SYN);
    let at_c1 = at_c1.source_mac(GATEWAY_MAC).destination_mac(mac(C1));
    d.arrives(handed.bytes()).verdict(REDIRECTED).packet(at_c1).counters([
        Counter::Popped,
        Counter::PublishedLocal,
        Counter::FlowsCreated,
        Counter::Delivered,
    ]);
    let answer = tcp6(inside(C1), 80, OUTSIDE6, CLIENT_PORT).flags(SYN_ACK);
    let mut shown = tcp6(H2_6, AT_C1, OUTSIDE6, CLIENT_PORT).flags(SYN_ACK);
    (shown.rest.src_mac, shown.rest.dst_mac) = (answer.rest.src_mac, answer.rest.dst_mac);
    let mut out = pushed(&d, H2, Kind::Reply, &shown, &shown);
    out.ingress = 2;
    d.from(c1, answer).packet(out.bytes()).counters([Counter::RepliesPushed, Counter::Pushed]);
}

#[test]
fn a_backend_in_the_hosts_own_namespace_is_reached_up_the_stack_and_undone_on_the_way_out() {
    let mut d = Datapath::load();
    let seen = tcp6(OUTSIDE6, CLIENT_PORT, H1_6, 9000).flags(SYN);
    let mut p = client(H1_6, AT_HOST);
    (p.rest.src_mac, p.rest.dst_mac) = (seen.rest.src_mac, seen.rest.dst_mac);
    d.arrives(p).verdict(NEXT).packet(seen).counters([Counter::PublishedLocal, Counter::FlowsCreated]);
    let answer = tcp6(H1_6, 9000, OUTSIDE6, CLIENT_PORT).flags(SYN_ACK);
    let mut shown = tcp6(H1_6, AT_HOST, OUTSIDE6, CLIENT_PORT).flags(SYN_ACK);
    (shown.rest.src_mac, shown.rest.dst_mac) = (answer.rest.src_mac, answer.rest.dst_mac);
    d.leaves(0, answer).verdict(NEXT).packet(shown).counters([Counter::RepliesOut]);
    d.leaves(0, tcp6(H1_6, 22, OUTSIDE6, CLIENT_PORT)).passed();
}

#[test]
fn the_outside_does_not_reach_the_prefix_nor_claim_to_be_in_it() {
    let mut d = Datapath::load();
    d.arrives(tcp6(OUTSIDE6, 1, inside(C1), 80)).dropped(DropReason::OutsideToOverlay);
    d.arrives(tcp6(OUTSIDE6, 1, inside(VIP_C2), 80)).dropped(DropReason::OutsideToVip);
    d.arrives(tcp6(inside(C1), 1, H1_6, 22)).dropped(DropReason::OutsideForgedSource);
    for source in [C1, OUTSIDE, [0, 0, 0, 10]] {
        d.arrives(tcp6(inside(source), 1, H1_6, AT_C1)).dropped(DropReason::OutsideForgedSource);
    }
    d.arrives(tcp6(OUTSIDE6, 1, H1_6, 22)).passed();
    d.arrives(icmp6(LINK_LOCAL, H1_6, vec![135, 0, 0, 0, 0, 0, 0, 0])).passed();
}
