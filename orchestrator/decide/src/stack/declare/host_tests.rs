//! Tests of the checks and warnings that depend on hosts.

use std::sync::Arc;

use remuda_api::link::HostFacts;
use remuda_api::network::{HOST_IP_FEATURE, PORT_PER_ADDRESS_FEATURE, SHARED_TABLES_FEATURE};
use remuda_api::resource::HostState;
use remuda_api::spec::reserved::{METRICS_MOVED_FEATURE, NAT6_FEATURE};
use remuda_api::spec::{PortSpec, PublishMode, ServiceSpec, StackSpec};
use remuda_api::update::UpdateOrder;

use super::ports::prepare;
use crate::stack::{accept, declare};
use crate::state::{Live, Node, State};

const API: &str = "192.0.2.1:8443";

/// One ready host for each list of listeners. The first one runs the server.
fn fleet(listeners: &[&[&str]]) -> State {
    let mut state = State::default();
    let fleet = Arc::make_mut(&mut state.fleet);
    fleet.vip_pools = vec!["10.43.0.0/16".parse().expect("a pool")];
    fleet.overlay_pools = vec!["10.42.0.0/16".parse().expect("a pool")];
    for (id, listening) in (1..).zip(listeners) {
        let facts = HostFacts {
            underlay_ip: format!("192.0.2.{id}"),
            listening: listening.iter().map(|line| (*line).to_owned()).collect(),
            features: vec![HOST_IP_FEATURE.into()],
            ..HostFacts::default()
        };
        state.nodes.insert(id, Arc::new(Node { id, name: format!("h{id}"), facts, ..Node::default() }));
        state.live.insert(id, Live { state: HostState::Ready, ..Live::default() });
    }
    state
}

fn stack(ports: Vec<PortSpec>) -> StackSpec {
    let web = ServiceSpec { command: Some(vec!["web".into()]), ports, ..ServiceSpec::default() };
    StackSpec { name: "s".into(), services: [("web".to_owned(), web)].into(), ..StackSpec::default() }
}

fn port(published: u16, host_ip: Option<&str>) -> PortSpec {
    PortSpec { target: 80, published: Some(published), host_ip: host_ip.map(Into::into), ..PortSpec::default() }
}

/// The errors of a deployment with one port.
fn errors(state: &State, port: PortSpec) -> String {
    let mut spec = stack(vec![port]);
    let mut faults = prepare(state, &mut spec, false, API).faults;
    faults.extend(accept::stack(state, "s", &spec, false));
    faults.into_iter().map(|fault| fault.message).collect()
}

#[test]
fn a_chosen_port_avoids_listeners_and_the_tunnel_until_the_range_is_full() {
    let mut state = fleet(&[&["30000/tcp nginx"]]);
    Arc::make_mut(&mut state.fleet).tunnel_port = Some(30_001);
    let automatic = |target| PortSpec { target, auto_publish: true, ..PortSpec::default() };
    let mut spec = stack(vec![automatic(80), port(30_002, None)]);
    assert_eq!(prepare(&state, &mut spec, false, API).faults, []);
    assert_eq!(spec.services["web"].ports[0].published, Some(30_003));
    let faults = prepare(&state, &mut stack((1..3_000).map(automatic).collect()), false, API).faults;
    assert!(matches!(&faults[..], [only] if only.message.contains("30000 to 32767 are in use")), "{faults:?}");
}

#[test]
fn a_listener_conflicts_only_on_the_hosts_that_have_the_address() {
    let state = fleet(&[&["22/tcp sshd"], &[]]);
    assert!(errors(&state, port(22, None)).contains("in use by sshd on host h1"));
    assert!(errors(&state, port(22, Some("127.0.0.1"))).contains("in use by sshd on host h1"));
    assert_eq!(errors(&state, port(22, Some("192.0.2.2"))), "");
    assert!(errors(&state, port(80, Some("localhost"))).contains("is not an address of a host"));
    assert!(errors(&state, port(80, Some("250.1.2.3"))).contains("is not an address of a host"));
}

#[test]
fn a_port_can_be_limited_to_an_ipv6_address_of_the_fleet() {
    let mut state = fleet(&[&[]]);
    let error = |state: &State, ip| accept::stack(state, "s", &stack(vec![port(8080, Some(ip))]), false).pop();
    let is_rejected = |state: &State, ip, why| error(state, ip).is_some_and(|error| error.message.contains(why));
    assert!(is_rejected(&state, "2001:db8::1", "no IPv6 prefix"));
    Arc::make_mut(&mut state.fleet).prefix6 = Some("fd00:1::/96".parse().expect("a prefix"));
    assert!(is_rejected(&state, "2001:db8::1", "host h1 must be upgraded"));
    let facts = &mut Arc::make_mut(state.nodes.get_mut(&1).expect("h1")).facts;
    facts.features.push(remuda_api::tunnel::family::FEATURE.into());
    facts.frontend_ips.push("2001:db8::1".into());
    assert_eq!(error(&state, "2001:db8::1"), None);
    assert!(is_rejected(&state, "2001:db8::2", "no host has that address"));
    assert!(is_rejected(&state, "::1", "loopback"));

    let mut spec = stack(vec![port(8080, Some("2001:db8::1")), port(8081, Some("2001:db8::2"))]);
    let warnings = prepare(&state, &mut spec, false, API).warnings;
    assert!(matches!(&warnings[..], [only] if only.contains("2001:db8::2, because no host has")), "{warnings:?}");
    assert_eq!(spec.services["web"].ports, [port(8080, Some("2001:db8::1"))]);
}

#[test]
fn a_number_is_free_at_another_address_once_all_agents_support_that() {
    let mut state = fleet(&[&[]]);
    let at = |addresses: &[&str]| stack(addresses.iter().map(|ip| port(8080, Some(ip))).collect());
    let both = at(&["127.0.0.1", "192.0.2.1"]);
    assert!(accept::stack(&state, "s", &both, false)[0].message.contains("upgrade the agent on host h1"));
    Arc::make_mut(state.nodes.get_mut(&1).expect("h1")).facts.features.push(PORT_PER_ADDRESS_FEATURE.into());
    assert_eq!(accept::stack(&state, "s", &both, false), []);
    let mut ids = |spec: &StackSpec| {
        state.revision += 1;
        declare::stack(&mut state, spec, false).expect("room");
        state.service("s", "web").expect("web").frontend_ids.clone()
    };
    let before = ids(&both);
    assert_ne!(before[0], before[1]);
    assert_eq!(ids(&at(&["192.0.2.9", "127.0.0.1"])), [before[1], before[0]]);
    for (address, is_free) in [(Some("127.0.0.2"), true), (Some("127.0.0.1"), false), (None, false)] {
        let other = StackSpec { name: "t".into(), ..stack(vec![port(8080, address)]) };
        assert_eq!(accept::stack(&state, "t", &other, false).is_empty(), is_free, "{address:?}");
    }
}

#[test]
fn the_api_port_can_be_a_host_port_if_the_scheduler_knows_the_listener() {
    let on_host = || PortSpec { mode: PublishMode::Host, ..port(8443, None) };
    assert_eq!(errors(&fleet(&[&["8443/tcp remuda"], &[]]), on_host()), "");
    assert!(errors(&fleet(&[&[], &[]]), on_host()).contains("reserved for the API"));
}

#[test]
fn the_nat_range_and_the_metrics_port_are_reserved_only_while_they_are_used() {
    let mut state = fleet(&[&[]]);
    assert_eq!(errors(&state, port(64_738, None)), "");
    assert!(errors(&state, port(8444, None)).contains("reserved for agent metrics"));
    Arc::make_mut(&mut state.fleet).prefix6 = Some("fd00:1::/96".parse().expect("a prefix"));
    assert!(errors(&state, port(64_738, None)).contains("reserved for outbound NAT"));
    Arc::make_mut(state.nodes.get_mut(&1).expect("h1")).facts.features.push(NAT6_FEATURE.into());
    assert_eq!(errors(&state, port(64_738, None)), "");
    Arc::make_mut(&mut state.fleet).prefix6 = None;
    Arc::make_mut(state.nodes.get_mut(&1).expect("h1")).facts.features = vec![METRICS_MOVED_FEATURE.into()];
    assert_eq!(errors(&state, port(8444, None)), "");
    assert!(errors(&state, port(64_738, None)).contains("outdated agents"));
}

#[test]
fn a_port_at_one_address_stays_private_while_an_agent_would_ignore_the_address() {
    let mut state = fleet(&[&[], &[]]);
    Arc::make_mut(state.nodes.get_mut(&2).expect("h2")).facts.features.clear();
    let mut spec = stack(vec![port(8080, Some("127.0.0.1"))]);
    assert!(accept::stack(&state, "s", &spec, false)[0].message.contains("upgrade it first"));
    let warnings = prepare(&state, &mut spec, false, API).warnings;
    assert!(warnings[0].contains("host h2 must be upgraded"), "{warnings:?}");
    assert_eq!(spec.services["web"].ports, [PortSpec { target: 80, ..PortSpec::default() }]);
}

#[test]
fn a_start_first_update_without_room_has_a_warning() {
    for (hosts, is_expected) in [(1, true), (2, false)] {
        let mut state = fleet(&vec![&[][..]; hosts]);
        let mut spec = stack(Vec::new());
        let web = spec.services.get_mut("web").expect("web");
        (web.max_replicas_per_node, web.update.order) = (1, UpdateOrder::StartFirst);
        state.revision += 1;
        assert_eq!(declare::stack(&mut state, &spec, false).expect("room").warnings, [""; 0]);
        let service_id = state.service("s", "web").expect("web").id;
        let running = crate::state::Container { service_id, node_id: 1, ..Default::default() };
        state.containers.insert("s-web-1".into(), Arc::new(running));
        spec.services.get_mut("web").expect("web").user = Some("app".into());
        state.revision += 1;
        let warnings = declare::stack(&mut state, &spec, false).expect("room").warnings;
        assert_eq!(
            warnings.iter().any(|line| line.contains("max_replicas_per_node is reached")),
            is_expected,
            "{hosts}"
        );
    }
}

#[test]
fn a_large_range_needs_agents_that_share_tables_and_keeps_its_ids() {
    let mut state = fleet(&[&[]]);
    let mut spec = stack((10_000..=20_000).map(|number| port(number, None)).collect());
    assert!(accept::stack(&state, "s", &spec, false)[0].message.contains("host h1 cannot serve more than 4096"));
    Arc::make_mut(state.nodes.get_mut(&1).expect("h1")).facts.features.push(SHARED_TABLES_FEATURE.into());
    assert_eq!(accept::stack(&state, "s", &spec, false), []);
    let mut ids = |spec: &StackSpec| {
        state.revision += 1;
        declare::stack(&mut state, spec, false).expect("room");
        state.service("s", "web").expect("web").frontend_ids.clone()
    };
    let before = ids(&spec);
    spec.services.get_mut("web").expect("web").ports.remove(0);
    assert_eq!(ids(&spec), before[1..]);
}
