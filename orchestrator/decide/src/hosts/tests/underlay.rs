//! Hosts with IPv6 tunnel addresses: admission, assignments and the MTU.

use std::net::IpAddr;

use remuda_api::assignment::{Assignment, floating};
use remuda_api::health::HealthCheck;
use remuda_api::spec::NetworkMode;
use remuda_api::tunnel::family::{self, FEATURE, Family};

use crate::hosts::join::JoinError;
use crate::hosts::underlay;
use crate::publish::{self, Shared};
use crate::reconcile::tests::*;

/// `addresses` is the tunnel address, and for a dual-stack host also the IPv6 one.
fn facts(name: &str, addresses: &str) -> HostFacts {
    let (underlay_ip, underlay_ip6) = addresses.split_once(' ').unwrap_or((addresses, ""));
    HostFacts {
        name: name.into(),
        underlay_ip: underlay_ip.into(),
        underlay_ip6: underlay_ip6.into(),
        features: vec![FEATURE.into(), floating::FEATURE.into()],
        protocol_version: 1,
        ..HostFacts::default()
    }
}

fn outdated(name: &str, address: &str) -> HostFacts {
    HostFacts { features: Vec::new(), ..facts(name, address) }
}

/// Ready hosts h1, h2 and so on.
fn fleet_of(hosts: &[&str]) -> State {
    let mut state = fleet();
    Arc::make_mut(&mut state.fleet).prefix6 = "fd42::/96".parse().ok();
    for (addresses, n) in hosts.iter().zip(1..) {
        let id = join::join(&mut state, &facts(&format!("h{n}"), addresses), 0).expect(addresses);
        state.live.insert(id, Live { state: HostState::Ready, generation: u64::MAX, ..Live::default() });
    }
    state
}

fn assignment(state: &State, node_id: u32) -> Assignment {
    publish::assignment(state, &Shared::of(state), node_id)
}

fn endpoint_mtu(state: &State) -> u32 {
    assignment(state, 1).fleet.expect("a fleet").endpoint_mtu
}

#[test]
fn an_ipv6_address_is_normalised_and_an_unusable_one_is_rejected() {
    let mut state = fleet_of(&["2001:DB8:0::1", "192.0.2.2 2001:db8::2"]);
    assert_eq!(state.nodes[&1].facts.underlay_ip, "2001:db8::1");
    for (address, why) in [
        ("fe80::1", "can reach"),
        ("ff02::1", "can reach"),
        ("::ffff:192.0.2.9", "can reach"),
        ("::1", "can reach"),
        ("fd42::9", "IPv6 prefix fd42::/96"),
        ("2001:db8:0:0::1", "host `h1`"),
        ("2001:db8::2", "host `h2`"),
        ("240.0.0.7", "reserves"),
    ] {
        let error = join::join(&mut state, &facts("new", address), 0).expect_err(address).to_string();
        assert!(error.contains(why), "{address}: {error}");
    }
}

#[test]
fn a_dual_stack_host_with_an_unusable_ipv6_address_has_only_ipv4() {
    let state = fleet_of(&["192.0.2.1 2001:db8::1", "192.0.2.2 2001:db8::1", "192.0.2.3 fe80::3", "192.0.2.4 fd42::4"]);
    let stored: Vec<&str> = state.nodes.values().map(|node| node.facts.underlay_ip6.as_str()).collect();
    assert_eq!(stored, ["2001:db8::1", "", "", ""]);
}

#[test]
fn an_older_agent_and_a_host_with_only_ipv6_never_share_an_environment() {
    let mut state = fleet_of(&["2001:db8::1"]);
    let old = outdated("old", "192.0.2.9");
    assert!(matches!(join::join(&mut state, &old, 0), Err(JoinError::LacksIpv6(_))));
    assert!(underlay::may_connect(&state, &old, true).is_err());

    let mut state = fleet_of(&["192.0.2.1"]);
    join::join(&mut state, &old, 0).expect("joins");
    assert_eq!(join::join(&mut state, &facts("new", "2001:db8::3"), 0), Err(JoinError::PeerLacksIpv6("old".into())));

    let moved = facts("h1", "2001:db8::1");
    assert!(report::is_connection_news(&state, 1, Some(&moved), 0));
    report::update_facts(&mut state, 1, &moved, 0);
    let host = view::host(&state, &state.nodes[&1]);
    assert!(host.underlay_ip == "192.0.2.1" && host.problems[0].contains("upgrade every agent"), "{host:?}");

    report::update_facts(&mut state, 2, &facts("old", "192.0.2.9"), 0);
    report::update_facts(&mut state, 1, &moved, 0);
    let host = view::host(&state, &state.nodes[&1]);
    assert_eq!((host.underlay_ip.as_str(), host.problems.len()), ("2001:db8::1", 0));
}

#[test]
fn a_host_whose_mtu_leaves_no_room_for_ipv6_cannot_join_a_host_with_only_ipv6() {
    let small = HostFacts { uplink_mtu: 1340, ..facts("small", "192.0.2.9 2001:db8::9") };
    let join_beside = |addresses| {
        let mut state = fleet_of(&[addresses]);
        std::sync::Arc::make_mut(&mut state.fleet).prefix6 = Some("fd00:1::/96".parse().expect("a prefix"));
        join::join(&mut state, &small, 0).err()
    };
    assert_eq!([join_beside("2001:db8::1"), join_beside("192.0.2.1")], [Some(JoinError::NoRoomForIpv6), None]);
}

#[test]
fn ipv6_addresses_are_published_and_the_mtu_is_lower_only_while_a_pair_needs_them() {
    let mut state = fleet_of(&["192.0.2.1 2001:db8::1", "192.0.2.2 2001:db8::2"]);
    let published = |state: &State| (assignment(state, 1).nodes[0].underlay_ip6.clone(), endpoint_mtu(state));
    let (unused, used) = ((String::new(), 1450), ("2001:db8::1".to_owned(), 1430));
    assert_eq!(published(&state), unused);
    let id = join::join(&mut state, &facts("h3", "2001:db8::3"), 0).expect("joins");
    assert_eq!(published(&state), used);
    state.nodes.remove(&id);
    assert_eq!(published(&state), unused);

    Arc::make_mut(state.nodes.get_mut(&2).expect("h2")).family.prefers_ipv6 = true;
    let nodes = assignment(&state, 1).nodes;
    assert_eq!((published(&state), family::between(&nodes[0], &nodes[1])), (used, Some(Family::Ipv6)));
    assert!(join::join(&mut state, &outdated("old", "192.0.2.9"), 0).is_err());
    report::update_facts(&mut state, 2, &outdated("h2", "192.0.2.2"), 0);
    assert_eq!(published(&state), unused);
    assert!(assignment(&state, 1).nodes.iter().all(|node| node.ipv6_peers.is_empty()));
}

#[test]
fn the_longer_header_counts_before_encryption_and_on_a_narrow_path() {
    let mut state = fleet_of(&["2001:db8::1", "2001:db8::2"]);
    for (path_mtu, expected) in [(Some(1400), 1330), (Some(1340), 1280), (None, 1430)] {
        Arc::make_mut(&mut state.fleet).path_mtu = path_mtu;
        assert_eq!(endpoint_mtu(&state), expected);
    }
    Arc::make_mut(&mut state.fleet).encryption.plan.epochs = vec![1];
    assert_eq!(state.tunnel_mtu(), remuda_api::encryption::inner_mtu(1480));
}

#[test]
fn containers_are_checked_at_an_ipv4_address_by_hosts_that_can_reach_them() {
    let mut state = fleet_of(&["2001:db8::1", "192.0.2.2", "192.0.2.3", "192.0.2.4", "192.0.2.5 2001:db8::5"]);
    let health_check = Some(HealthCheck { port: 80, ..HealthCheck::default() });
    let spec =
        ServiceSpec { mode: ServiceMode::Global, network_mode: NetworkMode::Host, health_check, ..service(1, 0, None) };
    declare_service(&mut state, "web", spec);
    settle(&mut state);
    let overlay_ip = crate::alloc::host_address(state.nodes[&1].blocks[0]).to_string();
    let on_h1 = assignment(&state, 1).endpoints.into_iter().find(|endpoint| endpoint.node_id == 1).expect("one");
    assert_eq!(on_h1.ip, overlay_ip);
    assert_eq!(state.checkers.of(on_h1.id).collect::<Vec<_>>(), [5]);
    assert!(assignment(&state, 5).checks.iter().any(|check| check.ip == overlay_ip));
    let checked_by_h1: Vec<String> = assignment(&state, 1).checks.into_iter().map(|check| check.ip).collect();
    assert!(checked_by_h1.iter().all(|ip| ip == "192.0.2.5"), "{checked_by_h1:?}");
}

#[test]
fn the_candidates_for_a_floating_address_have_its_family() {
    let mut state = fleet_of(&["2001:db8::1", "192.0.2.2", "192.0.2.3 2001:db8::3"]);
    let ips = ["203.0.113.1", "2001:db8:1::1"].map(|ip| ip.parse::<IpAddr>().expect("an address"));
    Arc::make_mut(&mut state.fleet).floating_ips = ips.into();
    let candidates = crate::floating::assigned(&state).into_iter().map(|one| BTreeSet::from_iter(one.candidates));
    assert_eq!(candidates.collect::<Vec<_>>(), [BTreeSet::from([2, 3]), BTreeSet::from([1, 3])]);
}

#[test]
fn a_host_that_joins_is_warned_about_peers_that_it_cannot_reach() {
    let state = fleet_of(&["192.0.2.1", "192.0.2.2 2001:db8::2", "2001:db8::3"]);
    let warnings = underlay::warnings(&state, 3);
    assert!(
        warnings.len() == 1 && warnings[0].contains("only IPv4 (h1) and those with only IPv6 (h3)"),
        "{warnings:?}"
    );
    assert!(state.events.iter().any(|event| event.message == warnings[0]));
    assert_eq!(underlay::warnings(&state, 2), [""; 0]);
}
