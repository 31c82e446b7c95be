//! Tests of the steps, with scripted host reports.

use remuda_api::link::HostFacts;
use remuda_api::spec::{NetworkSpec, StackSpec};

use super::*;
use crate::state::Live;

fn fleet(hosts: u32) -> State {
    let mut state = State::default();
    for id in 1..=hosts {
        let facts = HostFacts { features: vec![FEATURE.into()], uplink_mtu: 1500, ..HostFacts::default() };
        state.nodes.insert(id, Arc::new(Node { id, name: format!("h{id}"), facts, ..Node::default() }));
        state.live.insert(id, Live { state: HostState::Ready, ..Live::default() });
    }
    state
}

fn set(state: &mut State, setting: Encryption) {
    Arc::make_mut(&mut state.fleet).settings.encryption = setting;
    advance(state, 0);
}

fn key(node_id: u32, epoch: u32) -> PublicKey {
    PublicKey { epoch, key: format!("{node_id:032x}{epoch:032x}") }
}

/// The host reports that it has applied the current plan.
fn confirm(state: &mut State, node_id: u32, rest: HostReport) {
    let plan = state.fleet.encryption.plan.clone();
    let keys = plan.epochs.iter().map(|epoch| key(node_id, *epoch)).collect();
    hear(state, node_id, Some(&HostReport { applied: Some(plan), keys, ..rest }));
    advance(state, 0);
}

/// All hosts confirm, and none but the last causes a step.
fn step(state: &mut State) -> (Vec<u32>, u32, bool) {
    let before = state.fleet.encryption.plan.clone();
    for id in running(state).map(|node| node.id).collect::<Vec<_>>() {
        assert_eq!(state.fleet.encryption.plan, before, "the step did not wait for h{id}");
        confirm(state, id, HostReport::default());
    }
    let Plan { epochs, send_epoch, is_required } = state.fleet.encryption.plan.clone();
    (epochs, send_epoch, is_required)
}

fn encrypted(hosts: u32) -> State {
    let mut state = fleet(hosts);
    set(&mut state, Encryption::Wireguard);
    assert_eq!([step(&mut state), step(&mut state)], [(vec![1], 1, false), (vec![1], 1, true)]);
    state
}

#[test]
fn a_failed_probe_is_reported_while_the_session_still_exists() {
    let blocked = |mut state: State| {
        let fault = remuda_api::resource::Condition { kind: "tunnel-blocked".into(), message: "blocked".into() };
        state.live.get_mut(&2).unwrap().tunnel_warning = Some(fault);
        status(&state).failed_paths
    };
    assert_eq!(blocked(encrypted(2)), ["h2: blocked"]);
    assert!(blocked(fleet(2)).is_empty(), "that path is not an encrypted one");
}

#[test]
fn switching_off_does_not_take_a_report_from_switching_on_as_its_confirmation() {
    let mut state = encrypted(2);
    set(&mut state, Encryption::Off);
    assert!(state.fleet.encryption.plan.is_required, "both hosts may be about to drop clear text");
    assert_eq!([step(&mut state), step(&mut state)], [(vec![1], 1, false), (vec![1], 0, false)]);

    let mut state = encrypted(1);
    let late = HostReport { error: "cannot store the key".into(), ..report(&state, 1).expect("reported").clone() };
    hear(&mut state, 1, Some(&late));
    set(&mut state, Encryption::Off);
    assert!(state.fleet.encryption.plan.is_required, "it has applied the earlier plan despite its error");
    let stuck = HostReport { error: "no such device".into(), ..HostReport::default() };
    hear(&mut state, 1, Some(&stuck));
    set(&mut state, Encryption::Off);
    assert!(!state.fleet.encryption.plan.is_required, "a host that cannot apply the plan delays nothing");
}

#[test]
fn on_rotation_and_off_each_wait_for_every_host_at_every_step() {
    let mut state = encrypted(3);
    assert_eq!((phase(&state), state.tunnel_mtu(), state.underlay_port()), (Phase::On, 1440, 8446));
    rotate(&mut state, 0).expect("it is on");
    rotate(&mut state, 0).expect("a second request joins the first");
    assert_eq!([step(&mut state), step(&mut state)], [(vec![1, 2], 2, true), (vec![2], 2, true)]);
    assert_eq!(state.nodes[&1].public_keys, [key(1, 2)]);
    set(&mut state, Encryption::Off);
    assert_eq!([step(&mut state), step(&mut state)], [(vec![2], 0, false), (vec![], 0, false)]);
    assert_eq!((phase(&state), state.tunnel_mtu(), state.nodes[&1].public_keys.len()), (Phase::Off, 1500, 0));
    assert!(rotate(&mut state, 0).is_err());
    set(&mut state, Encryption::Wireguard);
    assert_eq!(state.fleet.encryption.plan.epochs, [3], "an epoch is used once");
}

#[test]
fn an_empty_environment_is_encrypted_before_its_first_host_joins() {
    let mut state = fleet(0);
    set(&mut state, Encryption::Wireguard);
    assert_eq!(phase(&state), Phase::On);
    let why = may_connect(&state, &HostFacts::default(), false).expect_err("the agent is too old");
    assert!(why.contains("cannot encrypt"), "{why}");
    assert!(may_connect(&state, &HostFacts::default(), true).is_err());
}

#[test]
fn an_old_agent_and_a_small_mtu_block_the_switch_and_are_named() {
    let mut state = fleet(3);
    Arc::make_mut(state.nodes.get_mut(&2).expect("h2")).facts.features.clear();
    Arc::make_mut(state.nodes.get_mut(&3).expect("h3")).facts.uplink_mtu = 640;
    set(&mut state, Encryption::Wireguard);
    let waiting = status(&state).waiting_for;
    assert!(
        waiting[0].starts_with("host h2 runs an agent") && waiting[1].starts_with("host h3 has an MTU"),
        "{waiting:?}"
    );
    assert_eq!(state.fleet.encryption.active(), None);
    assert_eq!(may_connect(&state, &state.nodes[&2].facts, true), Ok(()));
}

#[test]
fn a_missing_handshake_or_an_error_blocks_the_switch_unless_both_hosts_are_behind_nat() {
    let mut state = fleet(3);
    set(&mut state, Encryption::Wireguard);
    confirm(&mut state, 2, HostReport { unconnected: vec![3], ..HostReport::default() });
    confirm(&mut state, 3, HostReport { unconnected: vec![2], ..HostReport::default() });
    confirm(&mut state, 1, HostReport { translated: vec![2], ..HostReport::default() });
    assert_eq!(status(&state).waiting_for, ["h2 and h3 have no handshake on UDP port 8446"]);
    confirm(&mut state, 1, HostReport { translated: vec![2, 3], error: "no module".into(), ..HostReport::default() });
    assert_eq!(status(&state).waiting_for, ["host h1 cannot encrypt: no module"]);
    confirm(&mut state, 1, HostReport { translated: vec![2, 3], ..HostReport::default() });
    let now = status(&state);
    assert_eq!((now.phase, now.unconnected.len()), (Phase::Switching, 1));
    assert!(now.unconnected[0].reason.starts_with("both hosts are behind NAT"));
    assert!(condition(&state, &state.nodes[&2]).is_some_and(|found| found.message.contains("path to h3")));
}

#[test]
fn a_rotation_waits_for_a_host_without_its_agent_and_not_for_a_dead_one() {
    let mut state = encrypted(2);
    state.live.get_mut(&2).expect("h2").state = HostState::ControlLost;
    rotate(&mut state, 0).expect("it is on");
    confirm(&mut state, 1, HostReport { unprepared: vec![2], ..HostReport::default() });
    assert_eq!(state.fleet.encryption.plan.send_epoch, 1);
    state.live.get_mut(&2).expect("h2").state = HostState::Dead;
    advance(&mut state, 0);
    assert_eq!(state.fleet.encryption.plan.send_epoch, 2);
}

#[test]
fn a_host_cannot_claim_the_key_of_another_or_publish_a_malformed_one() {
    let mut state = encrypted(2);
    for bad in [key(1, 1), PublicKey { epoch: 1, key: "zz".into() }, key(2, 9)] {
        hear(&mut state, 2, Some(&HostReport { keys: vec![bad], ..HostReport::default() }));
        assert_eq!((state.nodes[&1].public_keys.len(), state.nodes[&2].public_keys.len()), (1, 0));
    }
    hear(&mut state, 1, None);
    assert_eq!(state.nodes[&1].public_keys, [key(1, 1)], "a restarting agent keeps its keys");
}

#[test]
fn a_network_that_asks_for_encryption_gets_a_warning_until_it_has_it() {
    let mut spec = StackSpec::default();
    spec.networks.insert("back".into(), NetworkSpec { encrypted: true, ..NetworkSpec::default() });
    assert!(warnings(&fleet(1), &spec)[0].contains("remuda env set encryption=wireguard"));
    assert_eq!(warnings(&encrypted(1), &spec), [""; 0]);
}

#[test]
fn an_encrypted_environment_names_the_traffic_that_bypasses_the_tunnel() {
    let services = serde_json::json!({
        "exporter": {"network_mode": "host"},
        "game": {"ports": [{"target": 7000, "published": 7000, "mode": "host"}]},
        "legacy": {"external": {"addresses": ["192.0.2.9"]}},
        "web": {"ports": [{"target": 80, "published": 80}]},
    });
    let spec = StackSpec { services: serde_json::from_value(services).unwrap(), ..StackSpec::default() };
    let [plain, on] = [fleet(1), encrypted(1)].map(|mut state| {
        for (id, (name, spec)) in (1..).zip(spec.services.clone()) {
            let service = crate::state::Service { id, stack: "s".into(), name, spec, ..Default::default() };
            state.services.insert(id, Arc::new(service));
        }
        Arc::make_mut(&mut state.fleet).settings.routed_clients = vec!["198.51.100.0/24".into()];
        (status(&state).clear_text_paths, warnings(&state, &spec))
    });
    assert_eq!(plain, (Vec::new(), Vec::new()));
    for (lines, names) in
        [(on.0, &["198.51.100.0/24", "s/exporter", "s/game", "s/legacy"][..]), (on.1, &["exporter", "game"])]
    {
        assert_eq!(lines.len(), names.len(), "{lines:?}");
        assert!(lines.iter().zip(names).all(|(line, name)| line.contains(name)), "{lines:?}");
    }
}
