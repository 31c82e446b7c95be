//! VIPs and published ports, packet by packet, for what the socket hooks miss.

use crate::{datapath::*, frame::*, world::*};
use remuda_abi::{
    addr::*,
    counter::{Counter, DropReason},
    flow::{FlowState, timeout_ticks},
    tunnel::*,
};
use remuda_ebpf::place::PLACES;

const PORT: u16 = 40_000;
const FIN: u8 = 0x01;
const SYN: u8 = 0x02;
const RST: u8 = 0x04;
const ACK: u8 = 0x10;

fn mac(ip: Ip) -> Mac {
    endpoint_mac(ip_be(ip))
}
fn delivered(f: Frame) -> Frame {
    let to = mac(f.dst);
    f.source_mac(GATEWAY_MAC).destination_mac(to)
}

#[test]
fn a_vip_leads_to_its_backend_on_any_port_and_the_reply_shows_the_vip() {
    let mut d = Datapath::load();
    let (c1, c2) = (d.at.c1, d.at.c2);
    for port in [80, 5432] {
        d.from(c1, tcp(C1, PORT, VIP_C2, port))
            .verdict(REDIRECTED)
            .packet(delivered(tcp(C1, PORT, C2, port)))
            .counters([Counter::VipTranslated, Counter::Delivered]);
        d.from(c2, tcp(C2, port, C1, PORT))
            .verdict(REDIRECTED)
            .packet(delivered(tcp(VIP_C2, port, C1, PORT)))
            .counters([Counter::VipReplies, Counter::Delivered]);
    }
}

#[test]
fn each_port_of_a_balancers_vip_leads_to_its_own_targets_and_port() {
    let mut d = Datapath::load();
    let (c1, c2) = (d.at.c1, d.at.c2);
    d.from(c1, tcp(C1, PORT, VIP_LB, 80))
        .verdict(REDIRECTED)
        .packet(delivered(tcp(C1, PORT, C2, 8000)))
        .counters([Counter::VipTranslated, Counter::Delivered]);
    d.from(c2, tcp(C2, 8000, C1, PORT))
        .packet(delivered(tcp(VIP_LB, 80, C1, PORT)))
        .counters([Counter::VipReplies, Counter::Delivered]);
    let elsewhere = d.from(c1, tcp(C1, PORT, VIP_LB, 53)).counters([Counter::VipTranslated, Counter::Pushed]);
    assert_eq!(hex(&elsewhere.bytes()[64..]), hex(&tcp(C1, PORT, ON_H2, 8000).ip()));
    d.from(c2, udp(C2, PORT, VIP_LB, 53)).packet(delivered(udp(C2, PORT, C1, 5300)));
    d.from(c1, udp(C1, 5300, C2, PORT)).packet(delivered(udp(VIP_LB, 53, C2, PORT)));
    for other in [tcp(C1, PORT, VIP_LB, 81), udp(C1, PORT, VIP_LB, 80)] {
        d.from(c1, other).refused(DropReason::NoBackend);
    }
}

#[test]
fn traffic_between_the_same_two_beside_the_vip_is_not_touched() {
    let mut d = Datapath::load();
    let (c1, c2) = (d.at.c1, d.at.c2);
    d.from(c1, tcp(C1, PORT, VIP_C2, 80));
    d.from(c2, tcp(C2, 81, C1, PORT)).packet(delivered(tcp(C2, 81, C1, PORT))).counters([Counter::Delivered]);
}

/// Sends a packet from C1, and returns the source port that the backend sees.
fn seen_port(d: &mut Datapath, frame: Frame) -> u16 {
    let c1 = d.at.c1;
    let bytes = d.from(c1, frame).verdict(REDIRECTED).bytes();
    u16::from_be_bytes([bytes[34], bytes[35]])
}

#[test]
fn a_direct_connection_can_reuse_the_ports_of_a_translated_one_that_has_ended() {
    let mut d = Datapath::load();
    let (c1, c2) = (d.at.c1, d.at.c2);
    let reply = |from, flags| tcp(from, 80, C1, PORT).flags(flags);
    for last in [FIN | ACK, RST] {
        d.from(c1, tcp(C1, PORT, VIP_C2, 80).flags(SYN));
        d.from(c2, reply(C2, SYN | ACK)).packet(delivered(reply(VIP_C2, SYN | ACK)));
        d.from(c1, tcp(C1, PORT, VIP_C2, 80).flags(last));
        d.from(c2, reply(C2, FIN | ACK)).packet(delivered(reply(VIP_C2, FIN | ACK)));
        assert_eq!(seen_port(&mut d, tcp(C1, PORT, C2, 80).flags(SYN)), PORT);
        for flags in [SYN | ACK, ACK, RST] {
            d.from(c2, reply(C2, flags)).packet(delivered(reply(C2, flags)));
        }
        d.age(timeout_ticks(PROTO_TCP, FlowState::Closed as u8) + 1).expect("entries are rewritten");
    }
}

#[test]
fn a_direct_flow_gets_another_port_while_a_translated_one_has_its_own() {
    // The client has closed only its side of the second connection, and can still receive.
    for (make, last) in [(tcp as fn(_, _, _, _) -> _, ACK), (tcp, FIN | ACK), (udp, ACK)] {
        let mut d = Datapath::load();
        let c2 = d.at.c2;
        for flags in [SYN, last] {
            assert_eq!(seen_port(&mut d, make(C1, PORT, VIP_C2, 80).flags(flags)), PORT);
        }
        let moved = seen_port(&mut d, make(C1, PORT, C2, 80).flags(SYN));
        assert_ne!(moved, PORT);
        for flags in [SYN | ACK, ACK] {
            for (seen, dialled) in [(moved, C2), (PORT, VIP_C2)] {
                let shown = delivered(make(dialled, 80, C1, PORT).flags(flags));
                d.from(c2, make(C2, 80, C1, seen).flags(flags)).packet(shown);
                assert_eq!(seen_port(&mut d, make(C1, PORT, dialled, 80)), seen);
            }
        }
    }
}

#[test]
fn a_direct_flow_with_another_port_can_send_fragments() {
    let mut d = Datapath::load();
    let c1 = d.at.c1;
    seen_port(&mut d, udp(C1, PORT, VIP_C2, 53));
    let moved = seen_port(&mut d, udp(C1, PORT, C2, 53));
    let long = |port| udp(C1, port, C2, 53).payload(vec![7; 90]).id(0x1234);
    for (sent, received) in fragments(&long(PORT), 32).into_iter().zip(fragments(&delivered(long(moved)), 32)) {
        d.from(c1, sent).packet(received);
    }
}

#[test]
fn a_direct_udp_flow_has_its_own_port_again_after_both_flows_have_expired() {
    let mut d = Datapath::load();
    let c2 = d.at.c2;
    assert_eq!(seen_port(&mut d, udp(C1, PORT, VIP_C2, 53)), PORT);
    assert_ne!(seen_port(&mut d, udp(C1, PORT, C2, 53)), PORT);
    d.age(timeout_ticks(PROTO_UDP, FlowState::Established as u8) + 1).expect("entries are rewritten");
    assert_eq!(seen_port(&mut d, udp(C1, PORT, C2, 53)), PORT);
    assert_ne!(seen_port(&mut d, udp(C1, PORT, VIP_C2, 53)), PORT);
    d.from(c2, udp(C2, 53, C1, PORT)).packet(delivered(udp(C2, 53, C1, PORT)));
}

#[test]
fn a_direct_udp_flow_takes_the_port_of_an_idle_translated_one_without_a_socket() {
    let mut d = Datapath::load();
    let c2 = d.at.c2;
    assert_eq!(seen_port(&mut d, udp(C1, PORT, VIP_C2, 53)), PORT);
    d.age(10).expect("entries are rewritten");
    assert_eq!(seen_port(&mut d, udp(C1, PORT, C2, 53)), PORT);
    let moved = seen_port(&mut d, udp(C1, PORT, VIP_C2, 53));
    for (seen, dialled) in [(PORT, C2), (moved, VIP_C2)] {
        d.from(c2, udp(C2, 53, C1, seen)).packet(delivered(udp(dialled, 53, C1, PORT)));
    }
}

#[test]
fn a_translated_connection_leaves_the_ports_of_an_open_direct_one() {
    let mut d = Datapath::load();
    let c2 = d.at.c2;
    let through_vip = |flags| tcp(C1, PORT, VIP_C2, 80).flags(flags);
    assert_eq!(seen_port(&mut d, through_vip(SYN)), PORT);
    // The backend's socket of the direct connection answers with an ACK. The client's reset must not reach that socket.
    d.from(c2, tcp(C2, 80, C1, PORT)).packet(delivered(tcp(VIP_C2, 80, C1, PORT)));
    let moved = seen_port(&mut d, through_vip(RST));
    assert_ne!(moved, PORT);
    assert_eq!(seen_port(&mut d, through_vip(SYN)), moved);
    // With Fast Open, data follows before the client has acknowledged the SYN-ACK.
    for flags in [SYN | ACK, ACK, ACK] {
        d.from(c2, tcp(C2, 80, C1, moved).flags(flags)).packet(delivered(tcp(VIP_C2, 80, C1, PORT).flags(flags)));
    }
    assert_eq!(seen_port(&mut d, tcp(C1, PORT, C2, 80)), PORT);
    d.from(c2, tcp(C2, 80, C1, PORT)).packet(delivered(tcp(C2, 80, C1, PORT)));
}

#[test]
fn a_backend_can_dial_the_port_of_a_client_whose_connections_have_ended() {
    let mut d = Datapath::load();
    let c2 = d.at.c2;
    for flags in [SYN, RST] {
        for dialled in [VIP_C2, C2] {
            seen_port(&mut d, tcp(C1, PORT, dialled, 80).flags(flags));
        }
    }
    d.from(c2, tcp(C2, 80, C1, PORT).flags(SYN)).packet(delivered(tcp(C2, 80, C1, PORT).flags(SYN)));
    for flags in [SYN | ACK, ACK] {
        assert_eq!(seen_port(&mut d, tcp(C1, PORT, C2, 80).flags(flags)), PORT);
    }
}

#[test]
fn a_backend_elsewhere_is_reached_through_the_tunnel_and_its_reply_shows_the_vip() {
    let mut d = Datapath::load();
    let c1 = d.at.c1;
    let case = d.from(c1, udp(C1, PORT, VIP_H2, 53)).counters([Counter::VipTranslated, Counter::Pushed]);
    assert_eq!(hex(&case.bytes()[64..]), hex(&udp(C1, PORT, ON_H2, 53).ip()));
    d.arrives(tunnel(H2, H1, Kind::Overlay, udp(ON_H2, 53, C1, PORT).ip()).bytes())
        .packet(delivered(udp(VIP_H2, 53, C1, PORT)))
        .counters([Counter::Popped, Counter::VipReplies, Counter::Delivered]);
}

#[test]
fn two_vips_with_one_backend_and_one_client_port_are_told_apart() {
    let mut d = Datapath::load();
    let (c1, c2) = (d.at.c1, d.at.c2);
    d.from(c1, tcp(C1, PORT, VIP_C2, 80));
    let case = d.from(c1, tcp(C1, PORT, VIP_C2_TOO, 80)).counters([
        Counter::VipTranslated,
        Counter::PortMoved,
        Counter::Delivered,
    ]);
    let moved = u16::from_be_bytes([case.bytes()[34], case.bytes()[35]]);
    case.packet(delivered(tcp(C1, moved, C2, 80)));
    d.from(c2, tcp(C2, 80, C1, PORT)).packet(delivered(tcp(VIP_C2, 80, C1, PORT)));
    d.from(c2, tcp(C2, 80, C1, moved)).packet(delivered(tcp(VIP_C2_TOO, 80, C1, PORT)));
}

#[test]
fn a_flow_with_no_port_left_at_its_backend_is_refused_until_another_is_over() {
    let mut d = Datapath::load();
    let c1 = d.at.c1;
    let ours = udp(C1, PORT, VIP_C2, 53);
    let mut taken = Vec::new();
    // Where it would go next is taken by a flow of the same client to another VIP of the same backend.
    for _ in 0..PLACES {
        d.forget_flows().expect("the entries go");
        taken.iter().for_each(|port| drop(d.from(c1, udp(C1, *port, VIP_C2_TOO, 53)).verdict(REDIRECTED)));
        let bytes = d.from(c1, ours.clone()).verdict(REDIRECTED).bytes();
        taken.push(u16::from_be_bytes([bytes[34], bytes[35]]));
    }
    d.forget_flows().expect("the entries go");
    taken.iter().for_each(|port| drop(d.from(c1, udp(C1, *port, VIP_C2_TOO, 53)).verdict(REDIRECTED)));
    d.from(c1, ours.clone()).dropped(DropReason::PortsTaken);
    d.age(timeout_ticks(PROTO_UDP, FlowState::Established as u8) + 1).expect("entries are rewritten");
    d.from(c1, ours.clone()).verdict(REDIRECTED).packet(delivered(udp(C1, PORT, C2, 53)));
}

#[test]
fn a_connection_that_its_client_has_ended_gives_its_port_at_the_backend_back_in_minutes() {
    let minutes = timeout_ticks(PROTO_TCP, FlowState::ClientDone as u8) + 1;
    for (last, is_taken) in [(ACK, true), (FIN | ACK, false)] {
        let mut d = Datapath::load();
        let c1 = d.at.c1;
        d.from(c1, tcp(C1, PORT, VIP_C2, 80).flags(ACK));
        d.from(c1, tcp(C1, PORT, VIP_C2, 80).flags(last));
        d.age(minutes).expect("entries are rewritten");
        let case = d.from(c1, tcp(C1, PORT, VIP_C2_TOO, 80)).verdict(REDIRECTED);
        let moved = case.outcome.counters.get(Counter::PortMoved.name());
        assert_eq!(moved.is_some(), is_taken, "{:?}", case.outcome.counters);
    }
}

/// Whom it leads to follows from the packet and the list, so that a flow needs its entry only where members have changed.
#[test]
fn a_flow_whose_entries_are_lost_goes_on_with_the_same_backend_and_port() {
    let mut d = Datapath::load();
    let (c2, mut pushed) = (d.at.c2, 0);
    for port in PORT..PORT + 20 {
        let packet = tcp(C2, port, H2, AT_RANGED).flags(ACK);
        let before = d.from(c2, packet.clone()).verdict(REDIRECTED);
        pushed += usize::from(before.outcome.counters.contains_key(Counter::Pushed.name()));
        let before = before.bytes();
        d.forget_flows().expect("the entries go");
        assert_eq!(hex(&d.from(c2, packet).verdict(REDIRECTED).bytes()), hex(&before));
    }
    assert!((1..20).contains(&pushed), "both backends had some: {pushed}");
}

#[test]
fn a_published_port_at_any_hosts_address_leads_to_a_backend() {
    let mut d = Datapath::load();
    let (c1, c2) = (d.at.c1, d.at.c2);
    for host in [H1, H2] {
        d.from(c2, tcp(C2, PORT + u16::from(host[3]), host, AT_C1))
            .packet(delivered(tcp(C2, PORT + u16::from(host[3]), C1, 80)))
            .counters([Counter::VipTranslated, Counter::Delivered]);
        d.from(c1, tcp(C1, 80, C2, PORT + u16::from(host[3])))
            .packet(delivered(tcp(host, AT_C1, C2, PORT + u16::from(host[3]))))
            .counters([Counter::VipReplies, Counter::Delivered]);
    }
}

#[test]
fn the_hosts_own_endpoint_dials_vips_too() {
    let mut d = Datapath::load();
    let (peer, c2) = (d.at.remuda0_peer, d.at.c2);
    d.from(peer, tcp(HOST, PORT, VIP_C2, 80)).packet(delivered(tcp(HOST, PORT, C2, 80)));
    d.from(c2, tcp(C2, 80, HOST, PORT))
        .packet(delivered(tcp(VIP_C2, 80, HOST, PORT)))
        .counters([Counter::VipReplies, Counter::SentToHost]);
}

#[test]
fn frontends_without_backend_say_so() {
    let mut d = Datapath::load();
    let c1 = d.at.c1;
    d.from(c1, tcp(C1, PORT, VIP_EMPTY, 80)).refused(DropReason::NoBackend);
    d.from(c1, tcp(C1, PORT, H2, AT_NOBODY)).refused(DropReason::NoBackend);
    d.from(c1, tcp(C1, PORT, H2, AT_BROKEN)).dropped(DropReason::BrokenFrontend);
}

#[test]
fn a_container_reaches_itself_through_its_own_vip_under_another_name() {
    let mut d = Datapath::load();
    let c1 = d.at.c1;
    for f in [tcp, udp] {
        d.from(c1, f(C1, PORT, VIP_C1, 80))
            .verdict(REDIRECTED)
            .packet(delivered(f(HAIRPIN_OCTETS, PORT, C1, 80)))
            .counters([Counter::VipTranslated, Counter::Hairpinned, Counter::Delivered]);
        d.from(c1, f(C1, 80, HAIRPIN_OCTETS, PORT))
            .verdict(REDIRECTED)
            .packet(delivered(f(VIP_C1, 80, C1, PORT)))
            .counters([Counter::VipReplies, Counter::Delivered]);
    }
    // Nobody else answers by that name, and it cannot be dialled.
    let c2 = d.at.c2;
    d.from(c2, tcp(C2, 80, HAIRPIN_OCTETS, PORT)).dropped(DropReason::MartianDestination);
    d.from(c1, tcp(C1, 81, HAIRPIN_OCTETS, PORT)).dropped(DropReason::MartianDestination);
}

#[test]
fn one_client_port_through_the_vip_and_directly_at_the_same_time() {
    let mut d = Datapath::load();
    let (c1, c2) = (d.at.c1, d.at.c2);
    d.from(c1, tcp(C1, PORT, C2, 80)).packet(delivered(tcp(C1, PORT, C2, 80)));
    // The container's own kernel gives two sockets that dial different addresses one port, if they ask for it.
    d.from(c1, tcp(C1, PORT, VIP_C2, 81)).packet(delivered(tcp(C1, PORT, C2, 81)));
    d.from(c2, tcp(C2, 80, C1, PORT)).packet(delivered(tcp(C2, 80, C1, PORT))).counters([Counter::Delivered]);
    d.from(c2, tcp(C2, 81, C1, PORT)).packet(delivered(tcp(VIP_C2, 81, C1, PORT)));
}

#[test]
fn other_protocols_have_no_port_to_dial() {
    let mut d = Datapath::load();
    let c1 = d.at.c1;
    for proto in [33, 132, 136] {
        let other = |dst| Frame { proto, ..icmp(C1, dst).payload(vec![0; 24]) };
        d.from(c1, other(VIP_C2)).dropped(DropReason::OtherProtocol);
        d.from(c1, other(C2)).packet(delivered(other(C2))).counters([Counter::Delivered]);
        d.arrives(Frame { proto, ..icmp(OUTSIDE, H1).payload(vec![0; 24]) }).passed();
    }
}

#[test]
fn a_backend_that_went_away_is_replaced_with_the_next_packet() {
    let mut d = Datapath::load();
    let c1 = d.at.c1;
    d.from(c1, tcp(C1, PORT, VIP_C2, 80));
    // Its id now stands for another one.
    let moved = d.model.backends[&3];
    d.model.backends.insert(2, moved);
    d.write_tables().unwrap();
    let case = d.from(c1, tcp(C1, PORT, VIP_C2, 80)).counters([Counter::VipTranslated, Counter::Pushed]);
    assert_eq!(hex(&case.bytes()[64..]), hex(&tcp(C1, PORT, ON_H2, 80).ip()));
}
