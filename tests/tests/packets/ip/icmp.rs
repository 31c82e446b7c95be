//! ICMP errors follow the flow they are about; echoes to VIPs are answered.

use crate::{datapath::*, frame::*, world::*};
use remuda_abi::{
    addr::*,
    counter::{Counter, DropReason},
    tunnel::*,
};

const PORT: u16 = 40_000;
/// A router between this host and the client.
const ROUTER: Ip = [203, 0, 113, 9];
/// Unreachable port, too big, time exceeded, parameter problem: type, code and MTU.
const ERRORS: [((u8, u8), u16); 4] = [((3, 3), 0), ((3, 4), 1400), ((11, 0), 0), ((12, 0), 0)];

fn mac(ip: Ip) -> Mac {
    endpoint_mac(ip_be(ip))
}
fn delivered(f: Frame, to: Ip) -> Frame {
    f.source_mac(GATEWAY_MAC).destination_mac(mac(to))
}
/// An error about `about`, which quotes its headers and 8 bytes more. The quoted transport checksum, which nobody can
/// check, is left as it is by who translates; here it is left out.
fn error(src: Ip, dst: Ip, e: ((u8, u8), u16), about: &Frame) -> Frame {
    let mut quote = about.ip();
    let header = 20 + 4 * about.options;
    quote.truncate(header + 8);
    if about.proto == PROTO_UDP {
        quote[header + 6..header + 8].fill(0);
    }
    icmp_error(src, dst, e.0, e.1, &quote)
}

#[test]
fn a_vip_with_a_service_answers_pings() {
    let mut d = Datapath::load();
    let c1 = d.at.c1;
    for vip in [VIP_C2, VIP_LB, VIP_EMPTY] {
        for options in [0, 3] {
            let answer = icmp(vip, C1).payload(vec![0, 0, 0xff, 0xff, 0, 0, 0, 0]).options(options);
            d.from(c1, icmp(C1, vip).options(options))
                .verdict(REDIRECTED)
                .packet(answer.source_mac(GATEWAY_MAC).destination_mac(mac(C1)))
                .counters([Counter::PingAnswered]);
        }
    }
    d.from(c1, icmp(C1, NO_VIP)).dropped(DropReason::NoSuchVip);
    for other in [0, 13, 17] {
        d.from(c1, icmp(C1, VIP_C2).payload(vec![other, 0, 0, 0, 0, 0, 0, 0])).dropped(DropReason::IcmpUnknownFlow);
    }
    // The host's own endpoint asks, too; a published port's address is the kernel's to answer for.
    let peer = d.at.remuda0_peer;
    d.from(peer, icmp(HOST, VIP_C2)).counters([Counter::PingAnswered]);
    d.arrives(icmp(OUTSIDE, H1)).passed();
}

#[test]
fn a_backend_says_of_a_vips_packet_what_its_client_understands() {
    let mut d = Datapath::load();
    let (c1, c2) = (d.at.c1, d.at.c2);
    for f in [tcp, udp] {
        d.from(c1, f(C1, PORT, VIP_C2, 80));
        for e in ERRORS {
            for options in [0, 10] {
                let said = error(C2, C1, e, &f(C1, PORT, C2, 80).options(options));
                let heard = error(VIP_C2, C1, e, &f(C1, PORT, VIP_C2, 80).options(options));
                d.from(c2, said)
                    .verdict(REDIRECTED)
                    .packet(delivered(heard, C1))
                    .counters([Counter::IcmpTranslated, Counter::Delivered]);
            }
        }
    }
}

#[test]
fn a_backend_elsewhere_says_it_through_the_tunnel_and_so_do_routers() {
    let mut d = Datapath::load();
    let c1 = d.at.c1;
    d.from(c1, udp(C1, PORT, VIP_H2, 53));
    let said = error(ON_H2, C1, ERRORS[0], &udp(C1, PORT, ON_H2, 53));
    let heard = error(VIP_H2, C1, ERRORS[0], &udp(C1, PORT, VIP_H2, 53));
    d.arrives(tunnel(H2, H1, Kind::Overlay, said.ip()).bytes()).packet(delivered(heard, C1)).counters([
        Counter::Popped,
        Counter::IcmpTranslated,
        Counter::Delivered,
    ]);
    // Whoever else speaks, speaks in its own name.
    let other = [10, 42, 2, 9];
    let said = error(other, C1, ERRORS[2], &udp(C1, PORT, ON_H2, 53));
    let heard = error(other, C1, ERRORS[2], &udp(C1, PORT, VIP_H2, 53));
    d.arrives(tunnel(H2, H1, Kind::Overlay, said.ip()).bytes()).packet(delivered(heard, C1));
}

#[test]
fn errors_about_a_direct_flow_with_another_source_port_are_translated_in_both_directions() {
    let mut d = Datapath::load();
    let (c1, c2) = (d.at.c1, d.at.c2);
    d.from(c1, udp(C1, PORT, VIP_C2, 53));
    let sent = d.from(c1, udp(C1, PORT, C2, 53)).bytes();
    let moved = u16::from_be_bytes([sent[34], sent[35]]);
    assert_ne!(moved, PORT);
    let from_client = |port| error(C1, C2, ERRORS[0], &udp(C2, 53, C1, port));
    d.from(c1, from_client(PORT)).packet(delivered(from_client(moved), C2));
    let from_backend = |port| error(C2, C1, ERRORS[0], &udp(C1, port, C2, 53));
    d.from(c2, from_backend(moved)).packet(delivered(from_backend(PORT), C1));
}

#[test]
fn a_client_says_of_a_vips_answer_what_its_backend_understands() {
    let mut d = Datapath::load();
    let c1 = d.at.c1;
    d.from(c1, udp(C1, PORT, VIP_C2, 53));
    for e in ERRORS {
        let said = error(C1, VIP_C2, e, &udp(VIP_C2, 53, C1, PORT));
        let heard = error(C1, C2, e, &udp(C2, 53, C1, PORT));
        d.from(c1, said)
            .verdict(REDIRECTED)
            .packet(delivered(heard, C2))
            .counters([Counter::IcmpTranslated, Counter::Delivered]);
    }
    let said = error(C1, VIP_C2, ERRORS[0], &udp(VIP_C2, 54, C1, PORT));
    d.from(c1, said).dropped(DropReason::IcmpUnknownFlow);
}

#[test]
fn a_container_that_is_its_own_client_hears_itself() {
    let mut d = Datapath::load();
    let c1 = d.at.c1;
    d.from(c1, udp(C1, PORT, VIP_C1, 53));
    let said = error(C1, HAIRPIN_OCTETS, ERRORS[0], &udp(HAIRPIN_OCTETS, PORT, C1, 53));
    let heard = error(VIP_C1, C1, ERRORS[0], &udp(C1, PORT, VIP_C1, 53));
    d.from(c1, said).packet(delivered(heard, C1)).counters([Counter::IcmpTranslated, Counter::Delivered]);
    let said = error(C1, VIP_C1, ERRORS[0], &udp(VIP_C1, 53, C1, PORT));
    let heard = error(HAIRPIN_OCTETS, C1, ERRORS[0], &udp(C1, 53, HAIRPIN_OCTETS, PORT));
    d.from(c1, said).packet(delivered(heard, C1)).counters([Counter::IcmpTranslated, Counter::Delivered]);
}

#[test]
fn a_router_outside_is_heard_by_the_backend_of_a_published_port() {
    let mut d = Datapath::load();
    d.arrives(udp(OUTSIDE, PORT, H1, AT_C1));
    for e in ERRORS {
        for options in [0, 10] {
            let said = error(ROUTER, H1, e, &udp(H1, AT_C1, OUTSIDE, PORT).options(options));
            let heard = error(ROUTER, C1, e, &udp(C1, 53, OUTSIDE, PORT).options(options));
            d.arrives(said)
                .verdict(REDIRECTED)
                .packet(delivered(heard, C1))
                .counters([Counter::IcmpTranslated, Counter::Delivered]);
        }
    }
    // The client itself, about the answer's port.
    let said = error(OUTSIDE, H1, ERRORS[0], &udp(H1, AT_C1, OUTSIDE, PORT));
    let heard = error(OUTSIDE, C1, ERRORS[0], &udp(C1, 53, OUTSIDE, PORT));
    d.arrives(said).packet(delivered(heard, C1));
}

#[test]
fn it_is_heard_on_the_backends_host_wherever_it_came_in() {
    let mut d = Datapath::load();
    // Here it came in: handed on untouched, the way the client's packets go.
    let said = error(ROUTER, H1, ERRORS[1], &tcp(H1, AT_H2, OUTSIDE, PORT));
    let expected = Tunnel {
        ingress: 1,
        label: Label::new(Kind::Ingress, ON_H2_ID),
        source_port: source_port(OUTSIDE, PORT, H1, AT_H2),
        outer_dst_mac: said.dst_mac,
        outer_src_mac: said.src_mac,
        ..tunnel(H1, H2, Kind::Ingress, said.ip())
    };
    d.arrives(said).packet(expected.bytes()).counters([Counter::Pushed, Counter::PublishedPushed]);
    // Here the backend is, behind a port that had to move.
    let handed = |inner: &Frame| {
        let label = Label::new(Kind::Ingress, C1_ID);
        Tunnel { ingress: 2, label, ..tunnel(H2, H1, Kind::Ingress, inner.ip()) }
    };
    d.arrives(udp(OUTSIDE, PORT, H1, AT_C1));
    let case = d.arrives(handed(&udp(OUTSIDE, PORT, H2, AT_C1)).bytes());
    let moved = u16::from_be_bytes([case.bytes()[34], case.bytes()[35]]);
    assert_ne!(moved, PORT);
    let said = error(ROUTER, H2, ERRORS[1], &udp(H2, AT_C1, OUTSIDE, PORT));
    let heard = error(ROUTER, C1, ERRORS[1], &udp(C1, 53, OUTSIDE, moved));
    d.arrives(handed(&said).bytes()).packet(delivered(heard, C1)).counters([
        Counter::Popped,
        Counter::IcmpTranslated,
        Counter::Delivered,
    ]);
}

#[test]
fn after_a_ring_change_a_previous_owner_is_asked() {
    let mut d = Datapath::load();
    let label = Label::new(Kind::Ingress, C1_ID);
    let said = error(ROUTER, H2, ERRORS[1], &udp(H2, AT_C1, OUTSIDE, PORT));
    let asked = Tunnel { ingress: 2, label, previous: [3, 0, 0], ..tunnel(H2, H1, Kind::Ingress, said.ip()) };
    let case = d.arrives(asked.bytes()).verdict(REDIRECTED).counters([Counter::HandedOn]);
    assert_eq!(case.bytes()[30..34], H3);
    // The last one who is asked does not know it either.
    let label = Label { hops: 1, ..label };
    let asked = Tunnel { ingress: 2, label, previous: [2, 0, 0], ..tunnel(H2, H1, Kind::Ingress, said.ip()) };
    d.arrives(asked.bytes()).dropped(DropReason::IcmpUnknownFlow);
}

#[test]
fn a_backend_of_a_published_port_is_heard_outside() {
    let mut d = Datapath::load();
    let c1 = d.at.c1;
    d.arrives(udp(OUTSIDE, PORT, H1, AT_C1));
    for e in ERRORS {
        let said = error(C1, OUTSIDE, e, &udp(OUTSIDE, PORT, C1, 53));
        let heard = error(H1, OUTSIDE, e, &udp(OUTSIDE, PORT, H1, AT_C1)).source_mac(mac(C1));
        d.from(c1, said).verdict(REDIRECTED).packet(heard).counters([Counter::IcmpTranslated, Counter::RepliesOut]);
    }
}

#[test]
fn through_another_ingress_it_goes_back_there_and_out() {
    let mut d = Datapath::load();
    let c1 = d.at.c1;
    let label = Label::new(Kind::Ingress, C1_ID);
    let inner = udp(OUTSIDE, PORT, H2, AT_C1).ip();
    d.arrives(Tunnel { ingress: 2, label, ..tunnel(H2, H1, Kind::Ingress, inner) }.bytes());
    let said = error(C1, OUTSIDE, ERRORS[0], &udp(OUTSIDE, PORT, C1, 53));
    let heard = error(H2, OUTSIDE, ERRORS[0], &udp(OUTSIDE, PORT, H2, AT_C1));
    let case = d.from(c1, said).counters([Counter::IcmpTranslated, Counter::Pushed, Counter::RepliesPushed]);
    assert_eq!(hex(&case.bytes()[64..]), hex(&heard.ip()));
    assert_eq!(case.bytes()[30..34], H2);
    // And at the ingress, from another host's backend.
    let reply = error(H1, OUTSIDE, ERRORS[0], &tcp(OUTSIDE, PORT, H1, AT_H2));
    let outer = Tunnel { ingress: 1, ..tunnel(H2, H1, Kind::Reply, reply.ip()) };
    let popped = Frame { dst_mac: outer.outer_dst_mac, src_mac: outer.outer_src_mac, ..reply };
    d.arrives(outer.bytes()).verdict(REDIRECTED).packet(popped).counters([Counter::Popped, Counter::RepliesOut]);
}

#[test]
fn nobody_speaks_for_a_published_port_but_who_serves_it() {
    let mut d = Datapath::load();
    let mut refuse = |from, reply: Frame, reason| {
        d.arrives(Tunnel { ingress: 1, ..tunnel(from, H1, Kind::Reply, reply.ip()) }.bytes()).dropped(reason);
    };
    let about = tcp(OUTSIDE, PORT, H1, AT_H2);
    refuse(H3, error(H1, OUTSIDE, ERRORS[0], &about), DropReason::TunnelNotOwner);
    refuse(H2, error(ROUTER, OUTSIDE, ERRORS[0], &about), DropReason::TunnelForeignReply);
    refuse(H2, error(H1, OUTSIDE, ERRORS[0], &tcp(OUTSIDE, PORT, H1, 22)), DropReason::TunnelForeignReply);
    refuse(H2, error(H1, STRANGER, ERRORS[0], &about), DropReason::IcmpForged);
    refuse(H2, error(H1, C1, ERRORS[0], &tcp(C1, PORT, H1, AT_H2)), DropReason::ReplyToOverlay);
    refuse(H2, icmp(H1, OUTSIDE), DropReason::NoPorts);
}

#[test]
fn a_process_of_the_host_is_heard_and_hears() {
    let mut d = Datapath::load();
    let sent = tcp(OUTSIDE, PORT, H1, AT_HOST);
    d.arrives(sent.clone());
    let said = error(H1, OUTSIDE, ERRORS[0], &tcp(OUTSIDE, PORT, H1, 9000));
    let heard = error(H1, OUTSIDE, ERRORS[0], &sent);
    d.leaves(0, said).verdict(NEXT).packet(heard).counters([Counter::IcmpTranslated, Counter::RepliesOut]);
    let said = error(ROUTER, H1, ERRORS[1], &tcp(H1, AT_HOST, OUTSIDE, PORT));
    let heard = error(ROUTER, H1, ERRORS[1], &tcp(H1, 9000, OUTSIDE, PORT));
    d.arrives(said).verdict(NEXT).packet(heard).counters([Counter::IcmpTranslated]);
    // What the host says of other things is not touched.
    d.leaves(0, error(H1, OUTSIDE, ERRORS[0], &tcp(OUTSIDE, PORT, H1, 22))).passed();
}

#[test]
fn forged_errors_shrink_nobodys_mtu() {
    let mut d = Datapath::load();
    let (c1, c2) = (d.at.c1, d.at.c2);
    d.arrives(udp(OUTSIDE, PORT, H1, AT_C1));
    d.from(c1, udp(C1, PORT, VIP_C2, 53));
    let big = ERRORS[1];
    // About somebody else's packet: of the overlay, to the outside, to a VIP.
    for about in [tcp(C1, PORT, ON_H2, 80), tcp(C1, PORT, OUTSIDE, 80), udp(C1, PORT, VIP_C2, 53), icmp(C1, ON_H2)] {
        d.from(c2, error(C2, C1, big, &about)).dropped(DropReason::IcmpForged);
    }
    // To somebody who did not send it.
    d.from(c2, error(C2, C1, big, &tcp(ON_H2, PORT, C2, 80))).dropped(DropReason::IcmpForged);
    // From outside, about a flow that is not there.
    d.arrives(error(ROUTER, H1, big, &udp(H1, AT_C1, OUTSIDE, PORT + 1))).dropped(DropReason::IcmpUnknownFlow);
    d.arrives(error(ROUTER, H1, big, &udp(H1, AT_C1, C1, PORT))).dropped(DropReason::OutsideForgedSource);
    // With an MTU that no path has.
    let tiny = |mtu| ((3, 4), mtu);
    for mtu in [0, 68, 575] {
        d.arrives(error(ROUTER, H1, tiny(mtu), &udp(H1, AT_C1, OUTSIDE, PORT))).dropped(DropReason::IcmpBelowFloor);
        d.from(c2, error(C2, C1, tiny(mtu), &tcp(C1, PORT, C2, 80))).dropped(DropReason::IcmpBelowFloor);
    }
    d.arrives(error(ROUTER, H1, tiny(576), &udp(H1, AT_C1, OUTSIDE, PORT))).verdict(REDIRECTED);
    // And nobody is sent elsewhere.
    d.from(c2, error(C2, C1, ((5, 1), 0), &tcp(C1, PORT, C2, 80))).dropped(DropReason::IcmpForged);
}

#[test]
fn what_is_about_nothing_here_is_the_kernels_or_the_containers() {
    let mut d = Datapath::load();
    let (c1, c2) = (d.at.c1, d.at.c2);
    d.arrives(error(ROUTER, H1, ERRORS[1], &tcp(H1, 22, OUTSIDE, PORT))).passed();
    d.arrives(error(ROUTER, H1, ERRORS[1], &icmp(H1, OUTSIDE))).passed();
    let said = error(C2, C1, ERRORS[0], &tcp(C1, PORT, C2, 80));
    d.from(c2, said.clone()).packet(delivered(said, C1)).counters([Counter::Delivered]);
    // What the host forwards from outside: its own tables have undone their translation.
    let peer = d.at.remuda0_peer;
    let said = error(ROUTER, C1, ERRORS[1], &tcp(C1, PORT, OUTSIDE, 80)).source_mac(mac(HOST));
    let heard = said.clone();
    d.from(peer, said).packet(delivered(heard, C1)).counters([Counter::Delivered]);
    let cut = error(C2, C1, ERRORS[0], &tcp(C1, PORT, C2, 80));
    for quoted in [0, 7, 19, 20, 27] {
        let mut short = cut.clone();
        short.payload.truncate(8 + quoted);
        d.from(c2, short).dropped(DropReason::Truncated);
    }
    let _ = c1;
}

#[test]
fn the_host_reports_packets_that_it_routes_but_only_to_its_own_containers() {
    let mut d = Datapath::load();
    for e in ERRORS {
        let sent = error(HOST, C1, e, &tcp(C1, PORT, OUTSIDE, 80));
        d.from(d.at.remuda0_peer, sent.clone()).packet(delivered(sent, C1)).counters([Counter::Delivered]);
        let to_remote = error(HOST, ON_H2, e, &tcp(ON_H2, PORT, OUTSIDE, 80));
        d.from(d.at.remuda0_peer, to_remote).dropped(DropReason::IcmpForged);
    }
}
