//! Containers that keep failing, and hosts that are dead or cut off.

use remuda_api::engine::{EngineSpec, Mount};
use remuda_api::health::HealthCommand;
use remuda_api::resource::{Condition, Health, ServiceState};
use remuda_api::update::{UpdateOrder, UpdateSpec};

use crate::placement::rebalance;
use crate::publish;
use crate::reconcile::next_deadline_ms;
use crate::reconcile::tests::*;
use crate::rollouts::tests::updates::{Play, quick};

/// Runs the fleet for `seconds`, during which no container can start on the `broken` hosts.
fn run(state: &mut State, broken: &[u32], seconds: std::ops::Range<u64>) {
    for now_ms in seconds.map(|second| second * 1_000) {
        state.revision += 1;
        reconcile(state, now_ms);
        everyone_reports(state);
        for container in state.containers.values_mut().filter(|c| c.is_wanted() && broken.contains(&c.node_id)) {
            let status = Arc::make_mut(container).status.as_mut().expect("reported");
            (status.state, status.reason) = ("failed".into(), "cannot pull".into());
        }
    }
}

fn three_hosts(spec: ServiceSpec) -> State {
    let mut state = fleet();
    (1..4).for_each(|n| add_host(&mut state, n));
    declare_service(&mut state, "web", spec);
    state
}

fn moves(state: &State) -> usize {
    state.events.iter().filter(|event| event.kind == "container-moved").count()
}

#[test]
fn containers_leave_a_host_where_they_keep_failing_and_updates_avoid_it() {
    let mut state = three_hosts(service(6, 0, None));
    run(&mut state, &[2], 1..20);
    assert_eq!((on_host(&state, 2).len(), next_deadline_ms(&state)), (2, Some(32_000)));
    run(&mut state, &[2], 20..40);
    assert_eq!((on_host(&state, 2).len(), serving(&state), moves(&state)), (0, 6, 2));
    assert_eq!(state.containers.values().map(|c| c.replica()).collect::<Vec<_>>(), [1, 2, 3, 4, 5, 6]);
    assert_eq!(view::host(&state, &state.nodes[&2]).problems, ["containers of s/web keep failing on this host"]);
    assert_eq!(rebalance::plan(&state), []);

    state.revision += 1;
    declare_service(&mut state, "web", ServiceSpec { user: Some("app".into()), ..service(6, 0, None) });
    run(&mut state, &[2], 400..440);
    let web = view::service(&state, state.service("s", "web").expect("declared"));
    assert_eq!((web.state, web.healthy), (ServiceState::Active, 6));
    run(&mut state, &[], 4_000..4_002);
    assert_eq!(rebalance::plan(&state).len(), 2, "the penalty has expired");
}

#[test]
fn a_penalty_ends_on_time_once_a_new_container_serves_on_the_host() {
    let mut state = three_hosts(service(3, 0, None));
    run(&mut state, &[], 1..4);
    let since_ms = state.containers["s-web-2"].verdict.since_ms;
    let web = Arc::make_mut(state.services.values_mut().next().expect("declared"));
    web.penalties.insert(2, crate::state::Penalty::new(web.spec_revision, true, since_ms - 1));
    assert_eq!(next_deadline_ms(&state), Some(since_ms + 10_000));
    reconcile(&mut state, since_ms + 10_000);
    assert_eq!(next_deadline_ms(&state), None);
}

#[test]
fn why_gives_no_reason_for_a_container_whose_lost_host_has_returned() {
    let mut state = fleet();
    add_host(&mut state, 1);
    declare_service(&mut state, "web", service(1, 0, None));
    settle(&mut state);
    let reason = |state: &State| crate::placement::why::container(state, &state.containers["s-web-1"]).reason;
    let ready = state.live[&1].clone();
    lose(&mut state, 1);
    step(&mut state);
    assert!(reason(&state).is_some());
    state.live.insert(1, ready);
    step(&mut state);
    assert_eq!(reason(&state), None);
}

#[test]
fn a_container_that_fails_everywhere_tries_each_host_once() {
    let mut state = three_hosts(service(1, 0, None));
    run(&mut state, &[1, 2, 3], 1..300);
    assert_eq!(moves(&state), 2);
    let services = state.services.version();
    reconcile(&mut state, 300_000);
    assert_eq!(state.services.version(), services, "every rule would run again in every change");
    state.revision += 1;
    declare_service(&mut state, "web", ServiceSpec { user: Some("app".into()), ..service(3, 0, None) });
    run(&mut state, &[], 300..310);
    assert_eq!([1, 2, 3].map(|id| on_host(&state, id).len()), [1, 1, 1], "the spec was at fault, not the hosts");
}

#[test]
fn no_host_is_blamed_for_a_program_that_serves_for_a_moment_and_then_crashes_everywhere() {
    let mut state = three_hosts(service(1, 0, None));
    let mut served = 0;
    for second in 1..200 {
        let broken: &[u32] = if second % 8 < 5 { &[] } else { &[1, 2, 3] };
        run(&mut state, broken, second..second + 1);
        served += serving(&state);
        assert!(view::hosts(&state).iter().all(|host| host.problems.is_empty()), "after {second} s");
    }
    assert!(served > 0 && moves(&state) == 2, "{served} {}", moves(&state));
}

#[test]
fn replacements_that_stay_unhealthy_on_one_host_go_to_another() {
    let healthcheck = Some(HealthCommand::new(vec!["check".into()]));
    let mut state = three_hosts(ServiceSpec { healthcheck, ..service(3, 0, None) });
    for second in 1..40 {
        run(&mut state, &[], second..second + 1);
        for container in state.containers.values_mut().map(Arc::make_mut) {
            let health = if container.node_id == 2 { "unhealthy" } else { "healthy" };
            container.status.as_mut().expect("reported").health = health.into();
        }
    }
    assert_eq!((on_host(&state, 2).len(), serving(&state)), (0, 3));
}

#[test]
fn a_failing_container_with_local_data_never_moves() {
    for (kind, source) in [("volume", "data"), ("volume", ""), ("bind", "/srv")] {
        let mount = Mount { kind: kind.into(), source: source.into(), target: "/d".into(), ..Mount::default() };
        let engine = EngineSpec { mounts: vec![mount], ..EngineSpec::default() };
        let mut state = three_hosts(ServiceSpec { engine, ..service(1, 0, None) });
        run(&mut state, &[1], 1..100);
        assert_eq!((state.containers["s-web-1"].node_id, moves(&state), next_deadline_ms(&state)), (1, 0, None));
    }
}

#[test]
fn a_global_service_counts_only_hosts_that_are_up() {
    let spec = || ServiceSpec { mode: ServiceMode::Global, update: quick(), ..service(0, 0, None) };
    let mut play = Play::new(quick(), 0);
    play.declare_spec(spec(), "1");
    play.pass(2_000);
    play.state.live.get_mut(&3).expect("known").state = HostState::Dead;
    play.declare_spec(spec(), "2");
    play.pass(5_000);
    let web = view::service(&play.state, &play.web());
    assert_eq!((web.desired, web.healthy, web.reason), (2, 2, None));
    assert_eq!((web.state, web.health), (ServiceState::Active, Health::Healthy));
    play.state.live.get_mut(&3).expect("known").state = HostState::Ready;
    play.pass(5_000);
    assert_eq!(play.versions(), ["2"; 3]);
}

#[test]
fn a_host_with_a_tunnel_fault_gets_no_new_containers_or_connections() {
    let mut state = three_hosts(service(3, 0, None));
    declare_service(&mut state, "single", service(1, 0, None));
    settle(&mut state);
    let faulty = state.containers["s-single-1"].node_id;
    state.live.get_mut(&faulty).expect("known").tunnel_fault = Some(Condition::default());
    declare_service(&mut state, "more", service(4, 0, None));
    declare_service(&mut state, "each", ServiceSpec { mode: ServiceMode::Global, ..service(0, 0, None) });
    settle(&mut state);
    let endpoints = publish::assignment(&state, &publish::Shared::of(&state), faulty).endpoints;
    let here = endpoints.iter().filter(|endpoint| endpoint.node_id == faulty);
    let here: BTreeSet<_> = here.map(|e| (state.services[&e.service_id].name.as_str(), e.serving)).collect();
    assert_eq!(here, [("single", true), ("web", false)].into());
    assert!(state.containers.values().all(|container| container.node_id != 0));
}

#[test]
fn a_host_with_a_full_disk_keeps_its_containers_and_gets_no_new_ones_until_it_has_room() {
    use remuda_api::inspection::{Disk, FEATURE, Inspection};
    let report_disk = |state: &mut State, role: &str, is_full: bool| {
        let inspection =
            Inspection { disks: vec![Disk { role: role.into(), is_full, ..Disk::default() }], ..Inspection::default() };
        report::apply(state, 2, &Report { inspection: Some(inspection), ..Report::default() }, 0);
        settle(state);
    };
    let mut state = three_hosts(service(3, 0, None));
    Arc::make_mut(state.nodes.get_mut(&2).expect("known")).facts.features.push(FEATURE.into());
    report_disk(&mut state, "volume:db", true);
    assert_eq!(on_host(&state, 2).len(), 1, "one full volume does not close the host");
    report_disk(&mut state, "docker", true);
    declare_service(&mut state, "more", service(4, 0, None));
    declare_service(&mut state, "each", ServiceSpec { mode: ServiceMode::Global, ..service(0, 0, None) });
    settle(&mut state);
    assert_eq!((on_host(&state, 2).len(), serving(&state)), (1, 9));
    report_disk(&mut state, "docker", false);
    assert_eq!((on_host(&state, 2).len(), serving(&state)), (2, 10));
}

#[test]
fn a_host_that_shuts_down_gets_no_new_containers_until_its_next_agent_reports() {
    let mut state = three_hosts(service(3, 0, None));
    settle(&mut state);
    let problems = vec![format!("{}: the host is shutting down", remuda_api::link::SHUTDOWN_PROBLEM)];
    report::apply(&mut state, 2, &Report { problems, ..Report::default() }, 0);
    declare_service(&mut state, "more", service(4, 0, None));
    declare_service(&mut state, "each", ServiceSpec { mode: ServiceMode::Global, ..service(0, 0, None) });
    step(&mut state);
    assert_eq!([0, 2].map(|id| on_host(&state, id).len()), [0, 1], "none is pending, and none is added to the host");
    settle(&mut state);
    assert_eq!((on_host(&state, 2).len(), serving(&state)), (2, 10));
}

#[test]
fn an_update_replaces_containers_although_every_disk_is_full() {
    for order in [UpdateOrder::StopFirst, UpdateOrder::StartFirst] {
        let mut state = three_hosts(service(3, 0, None));
        run(&mut state, &[], 1..4);
        for id in 1..4 {
            let node = Arc::make_mut(state.nodes.get_mut(&id).expect("known"));
            node.facts.features.push(remuda_api::inspection::FEATURE.into());
            state.live.get_mut(&id).expect("known").is_disk_full = true;
        }
        declare_service(
            &mut state,
            "web",
            ServiceSpec { user: Some("app".into()), update: UpdateSpec { order, ..quick() }, ..service(3, 0, None) },
        );
        run(&mut state, &[], 4..120);
        let web = state.service("s", "web").expect("declared");
        let updated = state.containers.values().filter(|c| c.is_serving() && c.is_current(web));
        assert_eq!(updated.count(), 3, "{order:?}");
    }
}
