//! Which new connections pass.

use super::*;
use crate::frame6::{inside, tcp6};
use remuda_abi::{
    addr::DNS_OCTETS,
    connection::CONNECTION_INGRESS,
    counter::Counter,
    netpolicy::{ACTION_AUDIT, ACTION_DENY, LABEL_PUBLISHED, Ruling, TABLE_ENTRIES_MAX, rule_id},
    tunnel::Label,
};
use remuda_api::assignment::PolicyCidr;

fn from_range(cidr: &str, port: u32) -> PolicyRule {
    PolicyRule { cidrs: vec![PolicyCidr { cidr: cidr.into(), except: Vec::new() }], ..allow(&[], port) }
}

#[test]
fn an_allowed_packet_leaves_exactly_as_it_does_without_policy() {
    let mut d = Datapath::load();
    let frames = [
        syn(C1, 40_000, C2, 80),
        tcp(C1, 40_000, C2, 80),
        udp(C1, 40_000, ON_H2, 80).options(2),
        udp(ON_H2, 80, C1, 40_000),
        syn(C1, 40_001, OUTSIDE, 80),
        syn(C1, 40_002, VIP_H2, 80),
        tcp(ON_H2, 80, C1, 40_002).flags(SYN_ACK),
        syn(C1, 40_003, VIP_C1, 80),
        udp(C1, 40_004, HOST, 80),
        icmp(C1, VIP_C2),
        icmp(ON_H3, C2),
    ];
    let run = |d: &mut Datapath| {
        frames.clone().map(|frame| send(d, frame.src, frame).outcome).map(|o| (o.code, o.bytes, o.counters))
    };
    let without = run(&mut d);
    d.forget_flows().unwrap();
    enforce(&mut d, assignment(vec![Policy { otherwise: "allow".into(), ..only(ONE, true, Vec::new()) }]));
    assert_eq!(run(&mut d), without);
}

#[test]
fn rules_hold_in_both_directions_with_native_routing() {
    use remuda_abi::{addr::ip_be, native::*};
    let mut d =
        with_policies(vec![only(ONE, false, vec![allow(&[REMOTE], 80)]), only(TWO, true, vec![allow(&[REMOTE], 80)])]);
    let (mac, expires_tick) = (remuda_abi::addr::endpoint_mac(ip_be(ON_H2)), i32::MAX as u32);
    let peer = NativePeer { ifindex: d.at.uplink, mac, own_mac: mac, flags: NATIVE_SENDS_4, expires_tick };
    d.model.native_peers.insert(ip_be(H2), peer);
    d.model.host.flags |= HOST_NATIVE;
    d.write_tables().unwrap();
    assert_eq!([80, 81].map(|port| fate(&d.arrives(syn(ON_H2, 40_000, C1, port)))), [PASSES, INGRESS]);
    d.from(d.at.c2, syn(C2, 40_000, ON_H2, 80)).counters([Counter::NativeSent]);
    assert_eq!(sent(&mut d, syn(C2, 40_000, ON_H2, 81)), EGRESS);
}

#[test]
fn a_rule_holds_by_address_and_by_vip_in_both_families() {
    let mut d = with_policies(vec![only(TWO, false, vec![allow(&[ONE, REMOTE], 80)])]);
    let all = [(C1, C2, 80, PASSES), (C1, C2, 81, INGRESS), (C1, VIP_C2, 80, PASSES), (C1, VIP_C2, 81, INGRESS)];
    let remote = [(ON_H2, C2, 80, PASSES), (ON_H2, C2, 81, INGRESS), (ON_H3, C2, 80, INGRESS)];
    for (own_port, (from, to, port, expected)) in (40_000..).zip(all.into_iter().chain(remote)) {
        assert_eq!(sent(&mut d, syn(from, own_port, to, port)), expected, "{from:?} to {to:?}:{port}");
        let wide = tcp6(inside(from), own_port, inside(to), port).flags(SYN);
        assert_eq!(fate(&send(&mut d, from, wide.bytes())), expected, "IPv6 {from:?} to {to:?}:{port}");
    }
}

#[test]
fn hosts_and_the_dns_server_are_reached_and_get_through_whatever_the_rules_say() {
    let mut d = with_policies(vec![only(ONE, false, Vec::new()), only(ONE, true, Vec::new())]);
    for host in [HOST, [10, 42, 2, 1]] {
        assert_eq!(sent(&mut d, syn(host, 40_000, C1, 80)), PASSES, "a health check");
        assert_eq!(sent(&mut d, tcp(C1, 80, host, 40_000).flags(SYN_ACK)), PASSES);
        assert_eq!(sent(&mut d, syn(C1, 40_000, host, 80)), EGRESS);
    }
    assert_eq!(sent(&mut d, syn(C1, 40_000, DNS_OCTETS, 53)), PASSES);
    assert_eq!(sent(&mut d, tcp(DNS_OCTETS, 53, C1, 40_000).flags(SYN_ACK)), PASSES);
    assert_eq!(sent(&mut d, syn(C1, 40_000, VIP_C1, 80)), PASSES, "itself, through its VIP");
}

#[test]
fn a_published_port_is_open_to_the_ranges_in_the_rules_and_to_containers_that_dial_it() {
    let mut d =
        with_policies(vec![only(ONE, false, vec![from_range("198.51.100.0/24", 80), from_range("10.0.0.0/8", 80)])]);
    assert_eq!(fate(&d.arrives(syn(OUTSIDE, 40_000, H1, AT_C1))), PASSES);
    assert_eq!(fate(&d.arrives(tcp(OUTSIDE, 40_000, H1, AT_C1))), PASSES);
    assert_eq!(sent(&mut d, tcp(C1, 80, OUTSIDE, 40_000).flags(SYN_ACK)), PASSES);
    assert_eq!(fate(&d.arrives(syn([203, 0, 113, 77], 40_000, H1, AT_C1))), INGRESS);

    assert_eq!(sent(&mut d, syn(C2, 40_000, C1, 80)), INGRESS);
    assert_eq!(sent(&mut d, syn(C2, 40_001, H1, AT_C1)), PASSES);
    assert_eq!(sent(&mut d, tcp(C1, 80, C2, 40_001).flags(SYN_ACK)), PASSES);

    let label = Label::new(Kind::Overlay, LABEL_PUBLISHED);
    for frame in [syn(C2, 40_002, H1, AT_H2), tcp(C2, 40_002, H1, AT_H2)] {
        assert_eq!(
            send(&mut d, C2, frame).bytes()[50..56],
            label.mac().bytes(),
            "the receiver learns what was dialled"
        );
    }
    let inner = syn(ON_H2, 40_000, C1, 80);
    assert_eq!(sent(&mut d, inner.clone()), INGRESS);
    assert_eq!(fate(&d.arrives(Tunnel { label, ..tunnel(H2, H1, Kind::Overlay, inner.ip()) }.bytes())), PASSES);
}

#[test]
fn a_published_port_at_the_gateway_has_the_rules_of_the_hosts_address_and_is_closed_to_the_outside() {
    use remuda_abi::addr::GATEWAY_OCTETS;
    let fates = |except: Vec<String>| {
        let cidrs = vec![PolicyCidr { cidr: "0.0.0.0/0".into(), except }];
        let mut d = with_policies(vec![only(ONE, true, vec![PolicyRule { cidrs, ..allow(&[], AT_H2.into()) }])]);
        d.arrives(syn(OUTSIDE, 40_000, GATEWAY_OCTETS, AT_H2)).passed();
        [(40_000, H1), (40_001, GATEWAY_OCTETS)].map(|(port, to)| sent(&mut d, syn(C1, port, to, AT_H2)))
    };
    assert_eq!(fates(Vec::new()), [PASSES; 2]);
    assert_eq!(fates(vec![format!("{}/32", std::net::Ipv4Addr::from(H1))]), [EGRESS; 2]);
}

#[test]
fn an_address_is_allowed_once_dns_has_returned_it_for_a_name() {
    let rule = PolicyRule { dns_names: vec!["*.example.com".into()], ..allow(&[], 443) };
    let mut d = Datapath::load();
    let policy = enforce(&mut d, assignment(vec![only(ONE, true, vec![rule, from_range("198.51.100.0/24", 80)])]));
    assert_eq!(sent(&mut d, syn(C1, 40_000, OUTSIDE, 443)), EGRESS);
    for address in [OUTSIDE.into(), OUTSIDE6.into()] {
        d.model
            .policy
            .rules
            .extend(policy.tables.iter().flat_map(|(number, table)| table.named(*number, address, |_| true)));
    }
    write_policy(&mut d);
    for (port, expected) in [(443, PASSES), (80, PASSES), (22, EGRESS)] {
        assert_eq!(sent(&mut d, syn(C1, 40_000, OUTSIDE, port)), expected, "port {port}");
    }
    assert_eq!(sent(&mut d, syn(C1, 40_000, [198, 51, 100, 8], 443)), EGRESS);
    assert_eq!(fate(&send(&mut d, C1, tcp6(inside(C1), 40_000, OUTSIDE6, 443).flags(SYN).bytes())), PASSES);
}

#[test]
fn audit_mode_counts_each_connection_once_and_drops_nothing() {
    let mut d = with_policies(vec![
        Policy { is_audit: true, ..only(TWO, false, Vec::new()) },
        only(ONE, true, vec![allow(&[TWO], 80)]),
    ]);
    send(&mut d, C1, syn(C1, 40_000, C2, 80))
        .verdict(REDIRECTED)
        .counters([Counter::Delivered, Counter::PolicyAudited]);
    send(&mut d, C1, tcp(C1, 40_000, C2, 80)).verdict(REDIRECTED).counters([Counter::Delivered]);
    assert_eq!(sent(&mut d, syn(C1, 40_000, C2, 81)), EGRESS);
    let recorded = d.model.policy.recorded.take();
    let found: Vec<_> =
        recorded.iter().map(|(key, ruling)| (key.endpoint_id, key.flags, u16::from_be(key.port_be), *ruling)).collect();
    let (audited, denied) =
        (Ruling::new(ACTION_AUDIT, rule_id("2/ingress")), Ruling::new(ACTION_DENY, rule_id("1/egress")));
    assert_eq!(found, [(C2_ID, CONNECTION_INGRESS, 80, audited), (C1_ID, 0, 81, denied)]);
}

#[test]
fn the_vip_of_a_hidden_service_answers_no_ping() {
    let mut d = with_policies(vec![Policy { hides_names: true, ..only(REMOTE, false, vec![allow(&[TWO], 80)]) }]);
    assert_eq!(sent(&mut d, icmp(C1, VIP_H2)), INGRESS);
    assert_eq!(sent(&mut d, icmp(C2, VIP_H2)), PASSES);
    assert_eq!(sent(&mut d, icmp(C1, VIP_C2)), PASSES);
}

#[test]
fn a_container_whose_policy_is_missing_or_too_large_is_closed() {
    let missing = Some(DropReason::PolicyMissing);
    let mut d = with_policies(vec![only(TWO, true, Vec::new())]);
    let internal = d.at.internal;
    assert_eq!(fate(&d.from(internal, syn(INTERNAL, 40_000, C1, 80))), missing, "it has no identity");
    assert_eq!(sent(&mut d, syn(C1, 40_000, INTERNAL, 80)), missing);

    let every_other = |protocol| (0..32_768).map(move |n| PolicyPorts { protocol, first: 2 * n, last: 2 * n });
    let ports: Vec<_> = (1..=5).chain([TCP]).flat_map(every_other).collect();
    assert!(ports.len() > TABLE_ENTRIES_MAX);
    let policy = enforce(&mut d, assignment(vec![only(TWO, false, vec![PolicyRule { ports, ..allow(&[ONE], 0) }])]));
    assert_eq!(policy.closed_identities().collect::<Vec<_>>(), [TWO]);
    assert_eq!(sent(&mut d, syn(C1, 40_000, C2, 80)), missing);
    assert_eq!(sent(&mut d, syn(C2, 40_000, C1, 80)), PASSES, "the other direction has no policy");
}
