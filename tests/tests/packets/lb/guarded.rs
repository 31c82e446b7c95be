//! Published ports that are bound to one address, are behind the host's firewall, are in use by outbound flows, or are
//! shared with another program; and the relay address.

use crate::{datapath::*, frame::*, frame6::*, world::*};
use aya::maps::HashMap;
use remuda_abi::{
    addr::*,
    counter::{Counter, DropReason},
    flow::{FlowKey, KEY_ORIGINAL, VipFlow},
    frontend::*,
    names::{map, program},
};

const SYN: u8 = 0x02;
const NEW_LOCAL_FLOW: [Counter; 3] = [Counter::PublishedLocal, Counter::FlowsCreated, Counter::Delivered];

/// Gives every protocol's frontend at these ports the flag and address.
fn guarded(flags: u16, host_ip: Ip) -> Datapath {
    let mut d = Datapath::load();
    let is_chosen = |key: &FrontendKey| key.addr_be == 0 && [AT_C1, AT_H2].contains(&u16::from_be(key.port_be));
    for (_, frontend) in d.model.frontends.iter_mut().filter(|(key, _)| is_chosen(key)) {
        (frontend.flags, frontend.host_ip_be) = (flags, ip_be(host_ip));
    }
    d.write_tables().unwrap();
    d
}

fn syn(dialled: Ip, port: u16) -> Frame {
    tcp(OUTSIDE, 50_000, dialled, port).flags(SYN)
}

/// As the host's stack sends it through `remuda0`.
fn from_host(d: &mut Datapath, frame: Frame) -> Case {
    d.from(d.at.remuda0_peer, frame.source_mac(endpoint_mac(ip_be(HOST))))
}

#[test]
fn a_bound_port_answers_at_its_address_only() {
    let mut d = guarded(FRONTEND_BOUND, EXTERNAL);
    d.arrives(syn(EXTERNAL, AT_C1)).counters(NEW_LOCAL_FLOW);
    d.arrives(syn(H1, AT_C1)).passed();
    d.arrives(syn(H1, AT_C1).options(1)).passed();
    d.arrives(tcp6(OUTSIDE6, 50_000, H1_6, AT_C1)).passed();
    d.meets_xdp(syn(H1, AT_H2)).verdict(XDP_PASSED).untouched();
}

fn syn6(dialled: Addr, port: u16) -> Frame6 {
    tcp6(OUTSIDE6, 50_000, dialled, port).flags(SYN)
}

fn id_of(ip: Addr) -> Ip {
    address_id_be(Ip6::new(ip)).to_ne_bytes()
}

#[test]
fn a_port_bound_to_an_ipv6_address_answers_only_there() {
    let mut d = guarded(FRONTEND_BOUND, id_of(H1_6));
    d.arrives(syn6(H1_6, AT_C1)).counters(NEW_LOCAL_FLOW);
    d.arrives(syn6(H1_6, AT_H2)).counters([Counter::Pushed, Counter::PublishedPushed]);
    d.arrives(syn(H1, AT_C1)).passed();
    d.meets_xdp(syn6(H1_6, AT_H2)).verdict(XDP_PASSED).untouched();

    let mut d = guarded(FRONTEND_BOUND, id_of(H2_6));
    d.arrives(syn6(H1_6, AT_C1)).passed();
    d.arrives(syn6(H1_6, AT_C1).extension(60, [0, 1, 4, 0, 0, 0, 0])).passed();
    // A second service has the same number at this host's address.
    let remote = d.model.frontends[&FrontendKey::vip_port(VNI, 0, AT_H2.to_be(), PROTO_TCP)];
    let key = FrontendKey::vip_port(VNI, ip_be(id_of(H1_6)), AT_C1.to_be(), PROTO_TCP);
    d.model.frontends.insert(key, Frontend { host_ip_be: key.addr_be, ..remote });
    d.write_tables().unwrap();
    d.arrives(syn6(H1_6, AT_C1)).counters([Counter::Pushed, Counter::PublishedPushed]);
}

#[test]
fn a_firewalled_port_serves_a_new_ipv6_flow_only_when_the_host_hands_it_back() {
    let mut d = guarded(FRONTEND_FIREWALL, [0; 4]);
    d.arrives(syn6(H1_6, AT_C1)).passed();
    d.arrives(syn6(H1_6, AT_C1).extension(60, [0, 1, 4, 0, 0, 0, 0])).passed();
    d.arrives(udp6(OUTSIDE6, 50_000, H1_6, AT_C1)).passed();
    let handed_back = |port| syn6(H1_6, port).source_mac(endpoint_mac(ip_be(HOST)));
    d.from(d.at.remuda0_peer, handed_back(AT_C1)).verdict(REDIRECTED).counters(NEW_LOCAL_FLOW);
    d.arrives(tcp6(OUTSIDE6, 50_000, H1_6, AT_C1).flags(0x10)).counters([Counter::PublishedLocal, Counter::Delivered]);
    d.from(d.at.remuda0_peer, handed_back(AT_DSR)).dropped(DropReason::HostLoop);
}

#[test]
fn a_port_bound_to_loopback_is_closed_to_the_outside_and_to_containers() {
    let mut d = guarded(FRONTEND_BOUND, [127, 0, 0, 1]);
    d.arrives(syn(H1, AT_C1)).passed();
    d.from(d.at.c2, tcp(C2, 50_000, H1, AT_C1).flags(SYN)).counters([Counter::SentToHost]);
    d.from(d.at.c2, tcp(C2, 50_000, RELAY_OCTETS, AT_C1).flags(SYN)).dropped(DropReason::MartianDestination);
}

#[test]
fn the_hosts_stack_reaches_a_published_port_at_the_relay_address() {
    let mut d = Datapath::load();
    let at_backend = udp(HOST, 50_000, C1, 53).source_mac(GATEWAY_MAC).destination_mac(endpoint_mac(ip_be(C1)));
    from_host(&mut d, udp(HOST, 50_000, RELAY_OCTETS, AT_C1)).verdict(REDIRECTED).packet(at_backend);
    let reply =
        udp(RELAY_OCTETS, AT_C1, HOST, 50_000).source_mac(GATEWAY_MAC).destination_mac(endpoint_mac(ip_be(HOST)));
    d.from(d.at.c1, udp(C1, 53, HOST, 50_000)).verdict(REDIRECTED).packet(reply);
    from_host(&mut d, udp(OUTSIDE, 50_000, RELAY_OCTETS, AT_C1)).dropped(DropReason::MartianDestination);
    from_host(&mut d, udp(HOST, 50_000, RELAY_OCTETS, 9)).dropped(DropReason::MartianDestination);
}

#[test]
fn a_relayed_udp_flow_keeps_its_backend_only_for_the_same_bound_address() {
    let mut d = guarded(FRONTEND_BOUND, H1);
    let to = |ip, frame: Frame| frame.source_mac(GATEWAY_MAC).destination_mac(endpoint_mac(ip_be(ip)));
    let reaches = |d: &mut Datapath, ip| {
        from_host(d, udp(HOST, 50_000, RELAY_OCTETS, AT_C1)).packet(to(ip, udp(HOST, 50_000, ip, 53)));
    };
    let publish = |d: &mut Datapath, host_ip, backend| {
        let port = d.model.frontends.get_mut(&FrontendKey::published(VNI, AT_C1.to_be(), PROTO_UDP)).unwrap();
        (port.host_ip_be, port.list_base, port.list_count) = (ip_be(host_ip), d.model.lists.len() as u32, 1);
        d.model.lists.push(backend);
        d.write_tables().unwrap();
    };
    reaches(&mut d, C1);
    publish(&mut d, H1, ON_C2);
    reaches(&mut d, C1);

    // The entries as a build before map ABI 19 wrote them.
    d.model.vip_flows.borrow_mut().values_mut().for_each(|entry| entry.backend_id = ON_C1);
    d.rewrite::<FlowKey, VipFlow>(map::VIPFLOWS4, |entry| entry.backend_id = ON_C1).unwrap();
    d.age(1).unwrap();
    reaches(&mut d, C1);

    publish(&mut d, [127, 0, 0, 1], ON_C2);
    reaches(&mut d, C2);
    let late_reply = || udp(C1, 53, HOST, 50_000);
    d.from(d.at.c1, late_reply()).packet(to(HOST, late_reply()));

    // The client's port is free again after each change.
    for (host_ip, backend, ip) in [(H1, ON_C1, C1), ([127, 0, 0, 1], ON_C2, C2)].repeat(5) {
        publish(&mut d, host_ip, backend);
        reaches(&mut d, ip);
    }

    // Without its reply entry, the flow's address is unknown.
    let is_of_c2 = |key: &FlowKey| key.src_be == ip_be(C2);
    let (reply, _) = d.model.vip_flows.borrow_mut().extract_if(|key, _| is_of_c2(key)).next().unwrap();
    let mut flows: HashMap<_, Raw<FlowKey>, Raw<VipFlow>> = d.ebpf.map_mut(map::VIPFLOWS4).unwrap().try_into().unwrap();
    flows.remove(&Raw(reply)).unwrap();
    publish(&mut d, H1, ON_C1);
    reaches(&mut d, C1);
}

#[test]
fn a_firewalled_port_serves_a_new_flow_only_when_the_host_hands_it_back() {
    let mut d = guarded(FRONTEND_FIREWALL, [0; 4]);
    d.arrives(syn(H1, AT_C1)).passed();
    d.arrives(udp(OUTSIDE, 50_000, H1, AT_C1)).passed();
    d.meets_xdp(syn(H1, AT_H2)).verdict(XDP_PASSED).untouched();
    from_host(&mut d, syn(H1, AT_C1)).verdict(REDIRECTED).counters(NEW_LOCAL_FLOW);
    d.arrives(tcp(OUTSIDE, 50_000, H1, AT_C1)).counters([Counter::PublishedLocal, Counter::Delivered]);
    from_host(&mut d, syn(H1, AT_H2)).counters([Counter::Pushed, Counter::PublishedPushed]);
    from_host(&mut d, syn(H1, AT_DSR)).dropped(DropReason::HostLoop);
}

#[test]
fn replies_to_an_outbound_flow_reach_the_host_although_its_source_port_is_published() {
    let mut d = guarded(FRONTEND_OUTBOUND, [0; 4]);
    let reply = FlowKey {
        vni: VNI,
        src_be: ip_be(OUTSIDE),
        dst_be: ip_be(H1),
        src_port_be: 5432_u16.to_be(),
        dst_port_be: AT_C1.to_be(),
        proto: PROTO_TCP,
        direction: KEY_ORIGINAL,
        pad: 0,
    };
    d.model.outbound.insert(reply, 1);
    d.write_tables().unwrap();
    d.arrives(tcp(OUTSIDE, 5432, H1, AT_C1)).passed();
    let too_big = icmp_error(STRANGER, H1, (3, 4), 1300, &tcp(H1, AT_C1, OUTSIDE, 5432).ip());
    d.arrives(too_big).passed();
    d.arrives(syn(H1, AT_C1)).counters(NEW_LOCAL_FLOW);
}

fn set_flags(d: &mut Datapath, flags: u16) {
    let is_chosen = |key: &FrontendKey| key.addr_be == 0 && [AT_C1, AT_H2].contains(&u16::from_be(key.port_be));
    d.model.frontends.iter_mut().filter(|(key, _)| is_chosen(key)).for_each(|(_, frontend)| frontend.flags = flags);
    d.write_tables().unwrap();
}

#[test]
fn during_a_handover_each_connection_stays_with_the_owner_that_it_began_with() {
    const PUSHED: [Counter; 2] = [Counter::Pushed, Counter::PublishedPushed];
    let segment = |client_port| tcp(OUTSIDE, client_port, H1, AT_H2);
    let mut d = guarded(FRONTEND_NEW_TO_HOST | FRONTEND_UNKNOWN_TO_HOST, [0; 4]);
    d.arrives(segment(1).flags(SYN)).passed();
    d.arrives(udp(OUTSIDE, 1, H1, AT_C1)).passed();

    set_flags(&mut d, FRONTEND_UNKNOWN_TO_HOST);
    d.arrives(segment(1)).passed();
    d.arrives(segment(2)).passed();
    d.arrives(icmp_error(STRANGER, H1, (3, 4), 1300, &tcp(H1, AT_H2, OUTSIDE, 2).ip())).passed();
    d.arrives(segment(3).flags(SYN)).counters(PUSHED);
    d.arrives(segment(3)).counters(PUSHED);
    d.meets_xdp(segment(3)).verdict(XDP_PASSED).untouched();
    d.arrives(udp(OUTSIDE, 1, H1, AT_C1)).counters(NEW_LOCAL_FLOW);
    d.arrives(syn6(H1_6, AT_H2)).counters(PUSHED);
    d.arrives(tcp6(OUTSIDE6, 50_001, H1_6, AT_H2).flags(0x10)).passed();

    set_flags(&mut d, FRONTEND_NEW_TO_HOST);
    d.arrives(segment(2)).passed();
    d.arrives(segment(3)).counters(PUSHED);
    d.arrives(segment(4)).counters(PUSHED);
    d.arrives(tcp6(OUTSIDE6, 50_000, H1_6, AT_H2).flags(0x10)).counters(PUSHED);
    // The client reuses its port for a new connection.
    d.arrives(segment(3).flags(SYN)).passed();
    d.arrives(segment(3)).passed();
}

#[test]
fn during_a_handover_an_idle_connection_outlives_twenty_tables_of_closed_and_half_open_ones() {
    const SIZE: u16 = 256;
    const FIN: u8 = 0x01;
    const ACK: u8 = 0x10;
    let mut d = Datapath::load_with(&[map::HANDOVER_OPEN, map::HANDOVER].map(|name| (name, u32::from(SIZE))));
    set_flags(&mut d, FRONTEND_UNKNOWN_TO_HOST);
    let uplink = Entry { ifindex: d.at.uplink, mark: 0 };
    let mut is_served = |port: u16, flags: &[u8]| {
        flags.iter().all(|flags| {
            let packet = tcp(OUTSIDE, port, H1, AT_H2).flags(*flags).bytes();
            let outcome = d.in_kernel(program::UPLINK_INGRESS, &packet, uplink).unwrap();
            outcome.counters.contains_key(Counter::PublishedPushed.name())
        })
    };
    for port in 2_000..2_000 + 20 * SIZE {
        let flags: &[u8] = if port % 2 == 0 { &[SYN] } else { &[SYN, ACK, FIN | ACK, ACK] };
        assert!(is_served(port, flags), "port {port}");
        // By now, closed connections would have filled the map of open ones.
        assert!(port != 3_000 || is_served(1, &[SYN, ACK]));
    }
    assert!(is_served(1, &[ACK]));
    assert!(!is_served(2, &[ACK]), "a connection from before the handover belongs to the host");
}
