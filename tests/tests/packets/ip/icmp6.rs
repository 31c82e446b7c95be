//! ICMPv6 errors follow the flow they are about; echoes to VIPs are answered.

use crate::{datapath::*, frame::*, frame6::*, world::*};
use remuda_abi::{
    addr::*,
    counter::{Counter, DropReason},
    tunnel::*,
};

const PORT: u16 = 40_000;
/// A router between this host and the client.
const ROUTER: Addr = [0x20, 1, 0xd, 0xb8, 0xee, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 9];
/// Unreachable port, too big, time exceeded, parameter problem: type, code and MTU.
const ERRORS: [((u8, u8), u32); 4] = [((1, 4), 0), ((2, 0), 1400), ((3, 0), 0), ((4, 0), 0)];

fn mac(ip: Ip) -> Mac {
    endpoint_mac(ip_be(ip))
}
fn delivered(f: Frame6, to: Ip) -> Frame6 {
    f.source_mac(GATEWAY_MAC).destination_mac(mac(to))
}
/// An error about `about`, which quotes its headers and 8 bytes more. The quoted transport checksum, which nobody can
/// check, is left as it is by who translates; here it is left out.
fn error(src: Addr, dst: Addr, e: ((u8, u8), u32), about: &Frame6) -> Frame6 {
    let mut quote = about.ip();
    let header = 40 + 8 * about.extensions.len();
    quote.truncate(header + 8);
    if about.rest.proto == PROTO_UDP {
        quote[header + 6..header + 8].fill(0);
    }
    icmp6_error(src, dst, e.0, e.1, &quote)
}

#[test]
fn a_vip_with_a_service_answers_pings() {
    let mut d = Datapath::load();
    let (c1, peer) = (d.at.c1, d.at.remuda0_peer);
    let echo = |kind: u8, bytes: usize| [vec![kind, 0, 0, 0, 0, 1, 0, 1], vec![7; bytes]].concat();
    for vip in [VIP_C2, VIP_LB, VIP_EMPTY] {
        for bytes in [0, 56, 1000] {
            let answer = delivered(icmp6(inside(vip), inside(C1), echo(129, bytes)), C1);
            d.from(c1, icmp6(inside(C1), inside(vip), echo(128, bytes)))
                .verdict(REDIRECTED)
                .packet(answer)
                .counters([Counter::PingAnswered]);
        }
    }
    d.from(c1, icmp6(inside(C1), inside(NO_VIP), echo(128, 0))).dropped(DropReason::NoSuchVip);
    for other in [129, 140] {
        d.from(c1, icmp6(inside(C1), inside(VIP_C2), echo(other, 0))).dropped(DropReason::IcmpUnknownFlow);
    }
    // The host's own endpoint asks, too; a published port's address is the kernel's to answer for.
    d.from(peer, icmp6(inside(HOST), inside(VIP_C2), echo(128, 0))).counters([Counter::PingAnswered]);
    d.arrives(icmp6(OUTSIDE6, H1_6, echo(128, 0))).passed();
}

#[test]
fn a_backend_says_of_a_vips_packet_what_its_client_understands() {
    let mut d = Datapath::load();
    let (c1, c2) = (d.at.c1, d.at.c2);
    for f in [tcp6, udp6] {
        d.from(c1, f(inside(C1), PORT, inside(VIP_C2), 80));
        for e in ERRORS {
            // The quoted packet may have been a first fragment.
            for extended in [false, true] {
                let about = |dst| match extended {
                    true => f(inside(C1), PORT, dst, 80).fragment(1),
                    false => f(inside(C1), PORT, dst, 80),
                };
                let said = error(inside(C2), inside(C1), e, &about(inside(C2)));
                let heard = error(inside(VIP_C2), inside(C1), e, &about(inside(VIP_C2)));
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
    d.from(c1, udp6(inside(C1), PORT, inside(VIP_H2), 53));
    let (said, heard) = (udp6(inside(C1), PORT, inside(ON_H2), 53), udp6(inside(C1), PORT, inside(VIP_H2), 53));
    let inner = error(inside(ON_H2), inside(C1), ERRORS[0], &said);
    let shown = error(inside(VIP_H2), inside(C1), ERRORS[0], &heard);
    d.arrives(tunnel(H2, H1, Kind::Overlay, inner.ip()).bytes()).packet(delivered(shown, C1)).counters([
        Counter::Popped,
        Counter::IcmpTranslated,
        Counter::Delivered,
    ]);
    // Whoever else speaks, speaks in its own name.
    let other = inside([10, 42, 2, 9]);
    let inner = error(other, inside(C1), ERRORS[2], &said);
    let shown = error(other, inside(C1), ERRORS[2], &heard);
    d.arrives(tunnel(H2, H1, Kind::Overlay, inner.ip()).bytes()).packet(delivered(shown, C1));
}

#[test]
fn a_client_says_of_a_vips_answer_what_its_backend_understands() {
    let mut d = Datapath::load();
    let c1 = d.at.c1;
    d.from(c1, udp6(inside(C1), PORT, inside(VIP_C2), 53));
    for e in ERRORS {
        let said = error(inside(C1), inside(VIP_C2), e, &udp6(inside(VIP_C2), 53, inside(C1), PORT));
        let heard = error(inside(C1), inside(C2), e, &udp6(inside(C2), 53, inside(C1), PORT));
        d.from(c1, said)
            .verdict(REDIRECTED)
            .packet(delivered(heard, C2))
            .counters([Counter::IcmpTranslated, Counter::Delivered]);
    }
    let said = error(inside(C1), inside(VIP_C2), ERRORS[0], &udp6(inside(VIP_C2), 54, inside(C1), PORT));
    d.from(c1, said).dropped(DropReason::IcmpUnknownFlow);
}

#[test]
fn a_container_that_is_its_own_client_hears_itself() {
    let mut d = Datapath::load();
    let (c1, own, hairpin) = (d.at.c1, inside(C1), inside(HAIRPIN_OCTETS));
    d.from(c1, udp6(own, PORT, inside(VIP_C1), 53));
    let said = error(own, hairpin, ERRORS[0], &udp6(hairpin, PORT, own, 53));
    let heard = error(inside(VIP_C1), own, ERRORS[0], &udp6(own, PORT, inside(VIP_C1), 53));
    d.from(c1, said).packet(delivered(heard, C1)).counters([Counter::IcmpTranslated, Counter::Delivered]);
}

#[test]
fn a_router_outside_is_heard_by_the_backend_of_a_published_port() {
    let mut d = Datapath::load();
    d.arrives(udp6(OUTSIDE6, PORT, H1_6, AT_C1));
    for e in ERRORS {
        let said = error(ROUTER, H1_6, e, &udp6(H1_6, AT_C1, OUTSIDE6, PORT));
        let heard = error(ROUTER, inside(C1), e, &udp6(inside(C1), 53, OUTSIDE6, PORT));
        d.arrives(said)
            .verdict(REDIRECTED)
            .packet(delivered(heard, C1))
            .counters([Counter::IcmpTranslated, Counter::Delivered]);
    }
    // The client itself, about the answer's port.
    let said = error(OUTSIDE6, H1_6, ERRORS[0], &udp6(H1_6, AT_C1, OUTSIDE6, PORT));
    let heard = error(OUTSIDE6, inside(C1), ERRORS[0], &udp6(inside(C1), 53, OUTSIDE6, PORT));
    d.arrives(said).packet(delivered(heard, C1));
}

#[test]
fn it_is_heard_on_the_backends_host_wherever_it_came_in() {
    let mut d = Datapath::load();
    // Here it came in: handed on untouched, the way the client's packets go.
    let said = error(ROUTER, H1_6, ERRORS[1], &tcp6(H1_6, AT_H2, OUTSIDE6, PORT));
    let case = d.arrives(said.clone()).counters([Counter::Pushed, Counter::PublishedPushed]);
    assert_eq!(hex(&case.bytes()[64..]), hex(&said.ip()));
    let client = d.arrives(tcp6(OUTSIDE6, PORT, H1_6, AT_H2));
    assert_eq!(hex(&case.bytes()[26..64]), {
        // Lengths and the checksum over them aside, the same outer header.
        let mut head = client.bytes()[26..64].to_vec();
        head[12..14].copy_from_slice(&case.bytes()[38..40]);
        hex(&head)
    });
    // Here the backend is.
    let label = Label::new(Kind::Ingress, C1_ID);
    let handed = |inner: &Frame6| Tunnel { ingress: 2, label, ..tunnel(H2, H1, Kind::Ingress, inner.ip()) }.bytes();
    d.arrives(handed(&udp6(OUTSIDE6, PORT, H2_6, AT_C1)));
    let said = error(ROUTER, H2_6, ERRORS[1], &udp6(H2_6, AT_C1, OUTSIDE6, PORT));
    let heard = error(ROUTER, inside(C1), ERRORS[1], &udp6(inside(C1), 53, OUTSIDE6, PORT));
    d.arrives(handed(&said)).packet(delivered(heard, C1)).counters([
        Counter::Popped,
        Counter::IcmpTranslated,
        Counter::Delivered,
    ]);
    // Unknown here, a previous owner is asked; unknown to the last one, it ends.
    let said = error(ROUTER, H2_6, ERRORS[1], &udp6(H2_6, AT_C1, OUTSIDE6, PORT + 1));
    let asked = |hops, previous| {
        let label = Label { hops, ..label };
        Tunnel { ingress: 2, label, previous, ..tunnel(H2, H1, Kind::Ingress, said.ip()) }.bytes()
    };
    let case = d.arrives(asked(0, [3, 0, 0])).verdict(REDIRECTED).counters([Counter::HandedOn]);
    assert_eq!(case.bytes()[30..34], H3);
    d.arrives(asked(1, [2, 0, 0])).dropped(DropReason::IcmpUnknownFlow);
}

#[test]
fn a_backend_of_a_published_port_is_heard_outside() {
    let mut d = Datapath::load();
    let c1 = d.at.c1;
    d.arrives(udp6(OUTSIDE6, PORT, H1_6, AT_C1));
    for e in ERRORS {
        let said = error(inside(C1), OUTSIDE6, e, &udp6(OUTSIDE6, PORT, inside(C1), 53));
        let heard = error(H1_6, OUTSIDE6, e, &udp6(OUTSIDE6, PORT, H1_6, AT_C1)).source_mac(mac(C1));
        d.from(c1, said).verdict(REDIRECTED).packet(heard).counters([Counter::IcmpTranslated, Counter::RepliesOut]);
    }
}

#[test]
fn through_another_ingress_it_goes_back_there_and_out() {
    let mut d = Datapath::load();
    let c1 = d.at.c1;
    let label = Label::new(Kind::Ingress, C1_ID);
    let inner = udp6(OUTSIDE6, PORT, H2_6, AT_C1).ip();
    d.arrives(Tunnel { ingress: 2, label, ..tunnel(H2, H1, Kind::Ingress, inner) }.bytes());
    let said = error(inside(C1), OUTSIDE6, ERRORS[0], &udp6(OUTSIDE6, PORT, inside(C1), 53));
    let heard = error(H2_6, OUTSIDE6, ERRORS[0], &udp6(OUTSIDE6, PORT, H2_6, AT_C1));
    let case = d.from(c1, said).counters([Counter::IcmpTranslated, Counter::Pushed, Counter::RepliesPushed]);
    assert_eq!(hex(&case.bytes()[64..]), hex(&heard.ip()));
    assert_eq!(case.bytes()[30..34], H2);
    // And at the ingress, from another host's backend, and from nobody else.
    let about = tcp6(OUTSIDE6, PORT, H1_6, AT_H2);
    let reply = error(H1_6, OUTSIDE6, ERRORS[0], &about);
    let from = |host, reply: &Frame6| Tunnel { ingress: 1, ..tunnel(host, H1, Kind::Reply, reply.ip()) }.bytes();
    let case = d.arrives(from(H2, &reply)).verdict(REDIRECTED).counters([Counter::Popped, Counter::RepliesOut]);
    assert_eq!(hex(&case.bytes()[12..]), hex(&reply.bytes()[12..]));
    d.arrives(from(H3, &reply)).dropped(DropReason::TunnelNotOwner);
    d.arrives(from(H2, &error(ROUTER, OUTSIDE6, ERRORS[0], &about))).dropped(DropReason::TunnelForeignReply);
}

#[test]
fn a_process_of_the_host_is_heard_and_hears() {
    let mut d = Datapath::load();
    let sent = tcp6(OUTSIDE6, PORT, H1_6, AT_HOST);
    d.arrives(sent.clone());
    let said = error(H1_6, OUTSIDE6, ERRORS[0], &tcp6(OUTSIDE6, PORT, H1_6, 9000));
    let heard = error(H1_6, OUTSIDE6, ERRORS[0], &sent);
    d.leaves(0, said).verdict(NEXT).packet(heard).counters([Counter::IcmpTranslated, Counter::RepliesOut]);
    let said = error(ROUTER, H1_6, ERRORS[1], &tcp6(H1_6, AT_HOST, OUTSIDE6, PORT));
    let heard = error(ROUTER, H1_6, ERRORS[1], &tcp6(H1_6, 9000, OUTSIDE6, PORT));
    d.arrives(said).verdict(NEXT).packet(heard).counters([Counter::IcmpTranslated]);
    // What the host says of other things is not touched.
    d.leaves(0, error(H1_6, OUTSIDE6, ERRORS[0], &tcp6(OUTSIDE6, PORT, H1_6, 22))).passed();
}

#[test]
fn forged_errors_shrink_nobodys_mtu() {
    let mut d = Datapath::load();
    let (c1, c2) = (d.at.c1, d.at.c2);
    d.arrives(udp6(OUTSIDE6, PORT, H1_6, AT_C1));
    d.from(c1, udp6(inside(C1), PORT, inside(VIP_C2), 53));
    let big = ERRORS[1];
    // About somebody else's packet: of the overlay, to the outside, to a VIP.
    for about in [inside(ON_H2), OUTSIDE6, inside(VIP_C2)].map(|dst| tcp6(inside(C1), PORT, dst, 80)) {
        d.from(c2, error(inside(C2), inside(C1), big, &about)).dropped(DropReason::IcmpForged);
    }
    // To somebody who did not send it.
    let about = tcp6(inside(ON_H2), PORT, inside(C2), 80);
    d.from(c2, error(inside(C2), inside(C1), big, &about)).dropped(DropReason::IcmpForged);
    // From outside, about a flow that is not there.
    let unknown = udp6(H1_6, AT_C1, OUTSIDE6, PORT + 1);
    d.arrives(error(ROUTER, H1_6, big, &unknown)).dropped(DropReason::IcmpUnknownFlow);
    // With an MTU that no path has; its receivers do not look at the code.
    let known = udp6(H1_6, AT_C1, OUTSIDE6, PORT);
    for (code, mtu) in [(0, 0), (0, 1279), (7, 1279)] {
        d.arrives(error(ROUTER, H1_6, ((2, code), mtu), &known)).dropped(DropReason::IcmpBelowFloor);
        let about = tcp6(inside(C1), PORT, inside(C2), 80);
        d.from(c2, error(inside(C2), inside(C1), ((2, code), mtu), &about)).dropped(DropReason::IcmpBelowFloor);
    }
    for mtu in [1280, 1 << 16] {
        d.arrives(error(ROUTER, H1_6, ((2, 0), mtu), &known)).verdict(REDIRECTED);
    }
}

#[test]
fn what_is_about_nothing_here_is_the_kernels_or_the_containers() {
    let mut d = Datapath::load();
    let c2 = d.at.c2;
    d.arrives(error(ROUTER, H1_6, ERRORS[1], &tcp6(H1_6, 22, OUTSIDE6, PORT))).passed();
    let said = error(inside(C2), inside(C1), ERRORS[0], &tcp6(inside(C1), PORT, inside(C2), 80));
    d.from(c2, said.clone()).packet(delivered(said.clone(), C1)).counters([Counter::Delivered]);
    for quoted in [0, 7, 39, 40, 47] {
        let mut message = said.rest.payload.clone();
        message.truncate(8 + quoted);
        d.from(c2, icmp6(inside(C2), inside(C1), message)).dropped(DropReason::Truncated);
    }
}

#[test]
fn the_host_reports_packets_that_it_routes_but_only_to_its_own_containers() {
    let mut d = Datapath::load();
    for e in ERRORS {
        let to = |ip| error(inside(HOST), inside(ip), e, &tcp6(inside(ip), PORT, OUTSIDE6, 80));
        d.from(d.at.remuda0_peer, to(C1)).packet(delivered(to(C1), C1)).counters([Counter::Delivered]);
        d.from(d.at.remuda0_peer, to(ON_H2)).dropped(DropReason::IcmpForged);
    }
}
