//! Connections that a host forwards into the overlay.

use super::*;
use remuda_abi::addr::RELAY_OCTETS;
use remuda_api::assignment::{Environment, PolicyCidr};

#[test]
fn only_the_hosts_own_addresses_are_exempt_from_ingress_rules() {
    let to_all = PolicyRule { any_endpoint: true, any_outside: true, ..allow(&[], 81) };
    let mut d = with_policies(vec![only(ONE, false, vec![allow(&[TWO], 80), to_all])]);
    for own in [HOST, H1] {
        assert_eq!(sent(&mut d, syn(own, 40_000, C1, 80)), PASSES);
        assert_eq!(sent(&mut d, tcp(C1, 80, own, 40_000).flags(SYN_ACK)), PASSES, "{own:?} gets no reply");
    }
    for forwarded in [MASQUERADED, [10, 42, 2, 0], OUTSIDE, H2, EXTERNAL] {
        assert_eq!(sent(&mut d, syn(forwarded, 40_000, C1, 80)), INGRESS, "{forwarded:?}");
        assert_eq!(sent(&mut d, syn(forwarded, 40_000, C1, 81)), PASSES, "{forwarded:?}");
        assert_eq!(sent(&mut d, tcp(C1, 81, forwarded, 40_000).flags(SYN_ACK)), PASSES, "{forwarded:?}");
    }
    assert_eq!(sent(&mut d, syn(MASQUERADED, 40_001, VIP_C1, 80)), INGRESS);
    assert_eq!(sent(&mut d, syn(MASQUERADED, 40_001, VIP_H2, 80)), PASSES);
}

#[test]
fn a_plain_docker_container_is_an_outside_client_of_a_published_port() {
    let to_outside = PolicyRule { any_outside: true, ..allow(&[], 80) };
    let mut d = with_policies(vec![only(ONE, false, vec![to_outside])]);
    assert_eq!(sent(&mut d, syn(MASQUERADED, 40_000, RELAY_OCTETS, AT_C1)), PASSES);
    assert_eq!(sent(&mut d, syn(MASQUERADED, 40_001, C1, 80)), INGRESS);
}

#[test]
fn a_container_cannot_send_from_the_address_of_forwarded_connections() {
    let mut d = Datapath::load();
    let forged = syn(MASQUERADED, 40_000, ON_H2, 80).source_mac(remuda_abi::addr::endpoint_mac(u32::from_ne_bytes(C1)));
    d.from(d.at.c1, forged).dropped(DropReason::SpoofedSource);
}

#[test]
fn a_port_is_open_to_routed_clients_only_if_the_rules_admit_all_of_them() {
    let from = |cidr: &str, except: &[&str], port| {
        let except = except.iter().map(ToString::to_string).collect();
        PolicyRule { cidrs: vec![PolicyCidr { cidr: cidr.into(), except }], ..allow(&[], port) }
    };
    let rules = vec![
        from("172.16.0.0/12", &[], 80),
        from("172.16.0.0/24", &[], 81),
        from("172.17.0.0/16", &[], 81),
        from("172.16.0.0/24", &[], 82),
        from("172.16.0.0/12", &["172.17.0.9/32"], 83),
        PolicyRule { any_outside: true, ..allow(&[], 84) },
    ];
    // As for a service that is off the flat network.
    let networks = Policy { name: "networks".into(), ..only(ONE, false, Vec::new()) };
    let routed_clients = vec!["172.16.0.0/24".into(), "172.17.0.0/24".into()];
    let environment = Some(Environment { routed_clients, ..Environment::default() });
    let mut d = Datapath::load();
    let policies = vec![networks, Policy { priority: 1, ..only(ONE, false, rules) }];
    enforce(&mut d, Assignment { environment, ..assignment(policies) });
    for (port, expected) in [(80, PASSES), (81, PASSES), (82, INGRESS), (83, INGRESS), (84, INGRESS)] {
        assert_eq!(sent(&mut d, syn([10, 42, 2, 63], 40_000, C1, port)), expected, "port {port}");
        assert_eq!(sent(&mut d, syn([10, 42, 2, 0], 40_000, C1, port)), INGRESS, "a masqueraded client");
    }
}
