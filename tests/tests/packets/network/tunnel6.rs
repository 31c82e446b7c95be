//! The tunnel over IPv6. Each packet must be the one that the tunnel over IPv4 carries, with another outer header.

use crate::{datapath::*, frame::*, frame6::*, world::*};
use remuda_abi::{
    addr::*,
    counter::{Counter, DropReason},
    host::{HOST_ENCRYPTS, HOST_REQUIRES_ENCRYPTION},
    native::HOST_NATIVE,
    tunnel::{Kind, Label, TUNNEL_MARK},
    tunnel6::*,
};

const POPPED: [Counter; 2] = [Counter::Popped, Counter::Delivered];

/// H2 has an IPv6 tunnel address, and H3 is an IPv4 host.
pub(super) fn set_peer(d: &mut Datapath, send: u32) {
    d.model.host.flags |= HOST_TUNNEL6;
    d.model.host.tunnel_ip6_be = Ip6::new(H1_6);
    d.model.peers6.insert(ip_be(H2), Peer6 { ip_be: Ip6::new(H2_6), send });
    d.model.nodes6.insert(Ip6::new(H2_6), ip_be(H2));
    d.write_tables().unwrap();
}

/// The tunnel packet `frame` with an outer IPv6 header (RFC 7348, section 5).
pub(super) fn over_ipv6(frame: &[u8], src: Addr, dst: Addr) -> Vec<u8> {
    let udp = &frame[34..];
    let (flow_label, len) = (&udp[..2], &udp[4..6]);
    [&frame[..12], &[0x86, 0xdd, 0x60, 0], flow_label, len, &[17, 64], &src, &dst, udp].concat()
}

fn from_h2(packet: Tunnel) -> Vec<u8> {
    over_ipv6(&packet.bytes(), H2_6, H1_6)
}

fn overlay_packet() -> Tunnel {
    tunnel(H2, H1, Kind::Overlay, udp(ON_H2, 2, C1, 1).ip())
}

#[test]
fn packets_of_both_families_leave_with_an_outer_ipv6_header() {
    let mut d = Datapath::load();
    let of_ipv6 = udp6(inside(C1), 1, inside(ON_H2), 2).source_mac(endpoint_mac(ip_be(C1)));
    let with_options = udp(C1, 1, ON_H2, 2).options(1);
    let sent = [tcp(C1, 1, ON_H2, 2).bytes(), icmp(C1, ON_H2).bytes(), with_options.bytes(), of_ipv6.bytes()];
    let over_ipv4 = sent.clone().map(|packet| d.from(d.at.c1, packet).bytes());
    let to_h3 = d.from(d.at.c1, udp(C1, 1, ON_H3, 2)).bytes();
    for flags in [0, HOST_NATIVE] {
        d.model.host.flags |= flags;
        set_peer(&mut d, SEND_IPV6);
        for (packet, over_ipv4) in sent.iter().zip(&over_ipv4) {
            let expected = over_ipv6(over_ipv4, H1_6, H2_6);
            d.from(d.at.c1, packet.clone()).verdict(REDIRECTED).packet(expected).mark(TUNNEL_MARK);
        }
        d.from(d.at.c1, udp(C1, 1, ON_H3, 2)).packet(to_h3.clone());
    }
    set_peer(&mut d, SEND_IPV4);
    d.from(d.at.c1, sent[0].clone()).packet(over_ipv4[0].clone());
}

#[test]
fn a_published_port_reaches_its_backend_over_ipv6_and_xdp_leaves_that_to_tc() {
    let mut d = Datapath::load();
    let request = || tcp(OUTSIDE, 50_000, H1, AT_H2);
    let over_ipv4 = d.arrives(request()).bytes();
    d.model.next_hops.values_mut().for_each(|next_hop| next_hop.node_id = 0);
    set_peer(&mut d, SEND_IPV6);
    d.arrives(request())
        .packet(over_ipv6(&over_ipv4, H1_6, H2_6))
        .counters([Counter::Pushed, Counter::PublishedPushed]);
    d.meets_xdp(request()).verdict(XDP_PASSED).untouched();
}

#[test]
fn a_tunnel_packet_is_accepted_in_either_family_and_passes_the_same_checks() {
    let mut d = Datapath::load();
    let of_ipv6 = tunnel(H2, H1, Kind::Overlay, udp6(inside(ON_H2), 2, inside(C1), 1).ip());
    let packets = [overlay_packet(), of_ipv6, tunnel(H2, H1, Kind::Overlay, icmp(ON_H2, C1).ip())];
    let delivered = packets.clone().map(|packet| d.arrives(packet).bytes());
    d.arrives(from_h2(overlay_packet())).passed();
    for send in [SEND_IPV4, SEND_IPV6] {
        set_peer(&mut d, send);
        for (packet, delivered) in packets.iter().zip(&delivered) {
            d.arrives(from_h2(packet.clone())).verdict(REDIRECTED).packet(delivered.clone()).counters(POPPED);
            d.arrives(packet.clone()).packet(delivered.clone());
        }
    }
    d.arrives(over_ipv6(&overlay_packet().bytes(), OUTSIDE6, H1_6)).dropped(DropReason::TunnelStranger);
    d.arrives(udp6(H2_6, 50_000, H1_6, TUNNEL_PORT)).dropped(DropReason::TunnelBadHeader);
    let is_dropped = |d: &mut Datapath, packet, reason: DropReason| {
        assert_eq!(d.arrives(from_h2(packet)).verdict(DROPPED).outcome.counters, [(reason.name(), 1)].into());
    };
    is_dropped(&mut d, Tunnel { vni: VNI + 1, ..overlay_packet() }, DropReason::TunnelVni);
    is_dropped(&mut d, tunnel(H2, H1, Kind::Overlay, udp(ON_H3, 2, C1, 1).ip()), DropReason::TunnelForeignSource);
    d.model.host.flags |= HOST_ENCRYPTS | HOST_REQUIRES_ENCRYPTION;
    d.write_tables().unwrap();
    is_dropped(&mut d, overlay_packet(), DropReason::ClearText);
    d.from(d.at.c1, udp(C1, 1, ON_H2, 2)).dropped(DropReason::NoEncryption);
}

#[test]
fn other_ipv6_traffic_is_served_as_before() {
    let mut d = Datapath::load();
    set_peer(&mut d, SEND_IPV6);
    d.arrives(tcp6(H2_6, 50_000, H1_6, 22)).passed();
    let served = [Counter::PublishedLocal, Counter::FlowsCreated, Counter::Delivered];
    d.arrives(tcp6(OUTSIDE6, 50_000, H1_6, AT_C1).flags(0x02)).counters(served);
    d.leaves(0, udp6(H1_6, 1, H2_6, 53)).passed();
    d.leaves(0, udp6(H1_6, 1, OUTSIDE6, TUNNEL_PORT)).passed();
}

#[test]
fn only_the_dataplane_may_send_to_a_peers_ipv6_tunnel_port() {
    let mut d = Datapath::load();
    set_peer(&mut d, SEND_IPV4);
    let forged = over_ipv6(&tunnel(H1, H2, Kind::Overlay, udp(C1, 1, ON_H2, 2).ip()).bytes(), H1_6, H2_6);
    d.leaves(0, forged.clone()).dropped(DropReason::UnmarkedTunnel);
    d.leaves(TUNNEL_MARK, forged).passed();
}

#[test]
fn a_flow_whose_slot_has_moved_changes_family_on_its_way() {
    let mut d = Datapath::load();
    let handed = |src, previous| Tunnel {
        ingress: if src == H2 { 2 } else { 3 },
        label: Label::new(Kind::Ingress, C1_ID),
        previous: [previous, 0, 0],
        ..tunnel(src, H1, Kind::Ingress, tcp(OUTSIDE, 50_000, src, AT_C1).flags(0x10).ip())
    };
    let (to_h2, to_h3) = (d.arrives(handed(H3, 2)).bytes(), d.arrives(handed(H2, 3)).bytes());
    assert_eq!((&to_h2[30..34], &to_h3[30..34]), (&H2[..], &H3[..]));
    set_peer(&mut d, SEND_IPV6);
    d.arrives(handed(H3, 2)).verdict(REDIRECTED).packet(over_ipv6(&to_h2, H1_6, H2_6));
    d.arrives(from_h2(handed(H2, 3))).verdict(REDIRECTED).packet(to_h3);
}

#[test]
fn a_packet_for_a_host_without_a_common_family_is_dropped() {
    let mut d = Datapath::load();
    set_peer(&mut d, SEND_NOTHING);
    d.from(d.at.c1, udp(C1, 1, ON_H2, 2)).dropped(DropReason::NoCommonFamily);
    d.arrives(tcp(OUTSIDE, 50_000, H1, AT_H2)).dropped(DropReason::NoCommonFamily);
    d.model.host.flags |= HOST_ENCRYPTS;
    d.write_tables().unwrap();
    d.from(d.at.c1, udp(C1, 1, ON_H2, 2)).dropped(DropReason::NoCommonFamily);
}
