//! Replicas stay with the data in their bind sources, and data that stays behind is recorded.

use remuda_api::link::AnonymousVolume;
use remuda_api::placement::Constraint;
use remuda_api::resource::{Availability, DrainAction, DrainedContainer};
use remuda_api::spec::{ServiceMode, ServiceSpec};
use remuda_api::update::UpdateOrder;

use super::*;
use crate::reconcile::tests::{GIB, lose, service, settle, step};
use crate::state::Node;
use crate::volumes::tests::writers::{deploy, hosts as ready_hosts, updated, writer};
use crate::{persist, reconcile};

const PATH: &str = "/srv/db";

fn node(state: &mut State, id: u32) -> &mut Node {
    Arc::make_mut(state.nodes.get_mut(&id).expect("a host"))
}

fn report_source(state: &mut State, node_id: u32, name: &str, id: &str, has_data: bool) {
    node(state, node_id).facts.data_sources = vec![DataSource::new(name, id, has_data)];
    step(state);
}

/// Three hosts, with `s/db` on h2. Its spec no longer has the constraint that put it there.
fn on_h2(spec: ServiceSpec) -> State {
    let mut state = ready_hosts(3);
    (1..=3).for_each(|id| node(&mut state, id).facts.features.push(DATA_SOURCES_FEATURE.into()));
    let constraints = vec![Constraint { key: "node.hostname".into(), equal: true, value: "h2".into() }];
    for spec in [ServiceSpec { constraints, ..spec.clone() }, spec] {
        deploy(&mut state, &[("db", spec)], false);
        settle(&mut state);
    }
    state
}

fn with_data() -> State {
    let mut state = on_h2(writer(1, PATH));
    report_source(&mut state, 2, PATH, "disk2", true);
    state
}

fn newest(state: &State) -> &Container {
    state.containers.values().find(|container| container.is_staying()).expect("a container")
}

fn drain_h2(state: &mut State) -> DrainedContainer {
    let plan = crate::drain::plan(state, 2, 0, reconcile::reconcile).containers.remove(0);
    node(state, 2).availability = Availability::Drain;
    settle(state);
    plan
}

fn left_behind(state: &State) -> Vec<(&str, &str)> {
    let all = state.replica_data.values().flat_map(|data| &data.locations);
    all.filter(|one| one.usage == DataUsage::LeftBehind).map(|one| (one.host.as_str(), one.source.as_str())).collect()
}

fn abandon_h2(state: &mut State) -> Result<Vec<String>, String> {
    let service = state.service("s", "db").expect("deployed").clone();
    abandon(state, &service, "h2", "admin", 0)
}

#[test]
fn a_replica_waits_for_its_bind_source_until_the_data_is_abandoned() {
    let mut state = with_data();
    assert!(abandon_h2(&mut state).is_err_and(|why| why.contains("still uses its data")));
    report_source(&mut state, 1, PATH, "disk1", false);
    let plan = drain_h2(&mut state);
    let reason = &newest(&state).pending_reason;
    assert!(reason.starts_with("its data in /srv/db (mounted at /data) is on h2, which is drained"), "{reason}");
    assert_eq!((plan.action, plan.reason.as_ref()), (DrainAction::Wait, Some(reason)));
    assert_eq!(abandon_h2(&mut state), Ok(vec!["s-db-1: /srv/db (mounted at /data)".to_owned()]));
    settle(&mut state);
    assert!(newest(&state).is_serving() && state.replica_data.is_empty());
    assert!(abandon_h2(&mut state).is_err_and(|why| why.contains("is known to have data")));
}

#[test]
fn a_new_constraint_warns_and_the_old_container_serves_until_the_data_is_abandoned() {
    let mut state = with_data();
    let constraints = vec![Constraint { key: "node.hostname".into(), equal: true, value: "h1".into() }];
    let warnings = deploy(&mut state, &[("db", ServiceSpec { constraints, ..writer(1, PATH) })], false);
    assert!(warnings[0].starts_with("s-db-1 has to change hosts, but its data in /srv/db"), "{warnings:?}");
    settle(&mut state);
    assert!(newest(&state).node_id == 0 && state.containers["s-db-1"].is_serving());
    assert!(abandon_h2(&mut state).is_ok());
    settle(&mut state);
    assert!(newest(&state).node_id == 1 && state.replica_data.is_empty());
}

#[test]
fn the_location_outlives_the_service_its_name_and_a_restart_of_the_server() {
    for name in ["db", "renamed"] {
        let mut state = with_data();
        deploy(&mut state, &[], true);
        settle(&mut state);
        assert!(state.services.is_empty());
        let stored = persist::writes(&State::default(), &state).expect("valid records");
        let stored = stored.iter().filter_map(|write| match write {
            crate::table::Write::Put(key, json) => Some((key.as_str(), json.as_slice())),
            crate::table::Write::Delete(_) => None,
        });
        state.replica_data = Default::default();
        persist::load(&mut state, stored).expect("valid records");
        deploy(&mut state, &[(name, writer(1, PATH))], false);
        reconcile::reconcile(&mut state, 0);
        settle(&mut state);
        assert_eq!(newest(&state).node_id, 2, "{name}");
    }
}

#[test]
fn a_removed_host_keeps_the_replica_waiting_until_a_host_has_a_copy() {
    let mut state = with_data();
    state.nodes.remove(&2);
    settle(&mut state);
    assert!(newest(&state).pending_reason.contains("on h2, which left the fleet"));
    report_source(&mut state, 3, PATH, "disk3", true);
    let mut mounts = writer(1, PATH).engine.mounts;
    hosts::require(&state, newest(&state), &mut mounts);
    assert_eq!((newest(&state).node_id, mounts[0].must_exist), (3, true));
    settle(&mut state);
    assert_eq!(left_behind(&state), [("h2", PATH)]);
}

#[test]
fn a_replica_starts_on_a_directory_that_it_emptied_but_not_in_place_of_a_missing_one() {
    for (id, is_missing) in [("next-boot:disk2", false), ("", true), ("mount-point", true)] {
        let mut state = with_data();
        report_source(&mut state, 2, PATH, id, false);
        deploy(&mut state, &[("db", updated(writer(1, PATH), UpdateOrder::StopFirst))], false);
        settle(&mut state);
        assert_eq!(missing_data(&state, state.service("s", "db").expect("deployed")).count(), usize::from(is_missing));
        assert_eq!(newest(&state).pending_reason.contains("is missing on h2"), is_missing, "{id}");
        report_source(&mut state, 2, PATH, "next-boot:disk2", true);
        assert_eq!(newest(&state).node_id, 2);
    }
}

#[test]
fn a_shared_file_system_fails_over_and_leaves_nothing_behind() {
    let mut state = with_data();
    report_source(&mut state, 1, PATH, "disk1", true);
    report_source(&mut state, 3, PATH, "disk2", true);
    let plan = drain_h2(&mut state.clone());
    assert_eq!((plan.to.as_deref(), plan.data_left_behind.len()), (Some("h3"), 0));
    lose(&mut state, 2);
    settle(&mut state);
    assert_eq!((newest(&state).node_id, left_behind(&state).len()), (3, 0));
}

#[test]
fn a_replica_does_not_move_into_the_directory_of_another_one() {
    let mut state = with_data();
    node(&mut state, 2).availability = Availability::Pause;
    report_source(&mut state, 1, PATH, "other", true);
    deploy(&mut state, &[("db", writer(2, PATH))], false);
    settle(&mut state);
    assert_eq!(state.containers["s-db-2"].node_id, 1);
    node(&mut state, 2).availability = Availability::Active;
    assert_eq!(drain_h2(&mut state).action, DrainAction::Wait);
}

/// The host of the second replica, and whether its agent is forbidden to create the bind source.
fn second(state: &State) -> (u32, bool) {
    let container = state.containers_of_replica("s-db-2").find(|one| one.is_staying()).expect("a second replica");
    let mut mounts = writer(2, PATH).engine.mounts;
    hosts::require(state, container, &mut mounts);
    (container.node_id, mounts[0].must_exist)
}

fn empty_starts(state: &State) -> usize {
    let notice = "starts on another host, without the data in /srv/db (mounted at /data)";
    state.events.iter().filter(|event| event.message.starts_with(notice)).count()
}

fn one_per_host(replicas: u32) -> ServiceSpec {
    ServiceSpec { max_replicas_per_node: 1, ..writer(replicas, PATH) }
}

/// A second replica that cannot start beside the data of the first one on h2.
fn scaled_up() -> State {
    let mut state = on_h2(one_per_host(1));
    report_source(&mut state, 2, PATH, "disk2", true);
    deploy(&mut state, &[("db", one_per_host(2))], false);
    settle(&mut state);
    state
}

#[test]
fn an_added_replica_prefers_a_host_with_the_files_of_the_first() {
    for (id, has_data, host) in [("disk3", false, 2), ("disk3", true, 2), ("disk2", true, 3)] {
        let mut state = with_data();
        report_source(&mut state, 3, PATH, id, has_data);
        assert_eq!(deploy(&mut state, &[("db", writer(2, PATH))], false), [""; 0]);
        step(&mut state);
        assert_eq!((second(&state), empty_starts(&state)), ((host, true), 0), "{id}");
    }
}

#[test]
fn an_added_replica_waits_until_its_bind_source_exists_on_another_host() {
    let mut state = scaled_up();
    assert_eq!(
        state.containers["s-db-2"].pending_reason,
        "another replica has data in /srv/db (mounted at /data) on h2, which cannot run this one; to start without the \
         data, create /srv/db on another host, or list /data in the label io.remuda.disposable"
    );
    report_source(&mut state, 3, PATH, "disk3", false);
    settle(&mut state);
    assert_eq!((second(&state), empty_starts(&state)), ((3, true), 1));
    report_source(&mut state, 3, PATH, "disk3", true);
    assert_eq!((second(&state), left_behind(&state).len()), ((3, false), 0));
}

#[test]
fn disposable_or_abandoned_data_releases_an_added_replica() {
    let mut state = scaled_up();
    let service_labels = [(DISPOSABLE_LABEL.to_owned(), "/data".to_owned())].into();
    deploy(&mut state, &[("db", ServiceSpec { service_labels, ..one_per_host(2) })], false);
    settle(&mut state);
    assert!(matches!(second(&state), (1.., false)));

    let mut state = scaled_up();
    lose(&mut state, 2);
    step(&mut state);
    let reason = &state.containers["s-db-2"].pending_reason;
    assert!(reason.contains("which is dead") && reason.ends_with("`remuda volume abandon s/db h2`"), "{reason}");
    assert!(abandon_h2(&mut state).is_ok());
    step(&mut state);
    assert!(matches!(second(&state), (1 | 3, false)));
}

#[test]
fn an_added_replica_does_not_start_on_the_mount_point_of_a_missing_disk() {
    let mut state = with_data();
    report_source(&mut state, 2, PATH, "mount-point", false);
    deploy(&mut state, &[("db", writer(2, PATH))], false);
    settle(&mut state);
    assert!(state.containers["s-db-2"].pending_reason.contains("on h2, which no longer has it"));
}

#[test]
fn a_replica_that_was_placed_before_the_data_existed_starts_and_fails_over() {
    let mut state = ready_hosts(3);
    deploy(&mut state, &[("db", one_per_host(2))], false);
    settle(&mut state);
    let (first, other) = (state.containers["s-db-1"].node_id, state.containers["s-db-2"].node_id);
    report_source(&mut state, first, PATH, "disk", true);
    assert_eq!(second(&state), (other, false));
    deploy(&mut state, &[("db", updated(one_per_host(2), UpdateOrder::StopFirst))], false);
    (0..2).for_each(|_| settle(&mut state));
    let (replaced, events) = (second(&state), empty_starts(&state));
    assert!(![0, first].contains(&replaced.0) && !replaced.1, "{replaced:?}");
    lose(&mut state, replaced.0);
    step(&mut state);
    assert!(![0, first, replaced.0].contains(&second(&state).0));
    assert_eq!((second(&state).1, empty_starts(&state)), (false, events + 1));
}

#[test]
fn a_replica_on_an_empty_bind_source_is_found_while_only_a_sibling_has_data() {
    let mut state = ready_hosts(3);
    deploy(&mut state, &[("db", one_per_host(2))], false);
    settle(&mut state);
    let (first, other) = (state.containers["s-db-1"].node_id, state.containers["s-db-2"].node_id);
    // The last two rows are a directory that its application has emptied, and a replica with files of its own.
    for (first_has_data, other_has_data, is_found) in
        [(false, false, false), (true, false, true), (false, false, false), (true, true, false)]
    {
        report_source(&mut state, first, PATH, "disk", first_has_data);
        report_source(&mut state, other, PATH, "other", other_has_data);
        let found = without_sibling_data(&state, state.service("s", "db").expect("deployed"));
        let hosts = found.map(|(container, location)| (container.node_id, location.node_id));
        assert_eq!(hosts, is_found.then_some((other, first)), "{first_has_data} {other_has_data}");
    }
}

#[test]
fn empty_disposable_and_global_data_is_not_recorded() {
    let service_labels = [(DISPOSABLE_LABEL.to_owned(), "/cache, /data/".to_owned())].into();
    let disposable = ServiceSpec { service_labels, ..writer(1, PATH) };
    for (spec, has_data) in [(writer(1, PATH), false), (disposable, true)] {
        let mut state = on_h2(spec);
        report_source(&mut state, 2, PATH, "disk2", has_data);
        assert_eq!(unnamed_data(&state, state.service("s", "db").expect("deployed"), 0, 2), [""; 0]);
        let plan = drain_h2(&mut state);
        assert_eq!((plan.action, plan.data_left_behind.len()), (DrainAction::Move, 0));
        assert!(newest(&state).is_serving() && state.replica_data.is_empty());
    }
    let mut state = on_h2(ServiceSpec { mode: ServiceMode::Global, ..writer(1, PATH) });
    report_source(&mut state, 2, PATH, "disk2", true);
    assert!(state.replica_data.is_empty());
}

#[test]
fn an_unchanged_report_writes_nothing() {
    let mut state = with_data();
    let before = state.clone();
    learn::follow(&mut state, 5);
    assert!(state.replica_data.version() == before.replica_data.version());
    assert!(state.containers.version() == before.containers.version());
}

#[test]
fn an_anonymous_volume_fails_over_and_is_recorded_until_it_is_deleted() {
    let mut state = on_h2(service(1, 0, None));
    let volume =
        AnonymousVolume { name: "a1".into(), replica: "s-db-1".into(), target: "/in".into(), is_unused: false };
    node(&mut state, 2).facts.anonymous_volumes.push(volume);
    report_source(&mut state, 2, "a1", "disk2", true);
    let service = state.service("s", "db").expect("deployed").clone();
    assert_eq!(unnamed_data(&state, &service, 0, 2), ["an anonymous volume at /in"]);
    assert_eq!(drain_h2(&mut state).data_left_behind, ["/in"]);
    assert!(newest(&state).is_serving());
    node(&mut state, 2).facts.anonymous_volumes.clear();
    step(&mut state);
    assert_eq!(left_behind(&state), [("h2", "a1")]);
    report_source(&mut state, 2, "a1", "", false);
    assert!(state.replica_data.is_empty());
}

#[test]
fn a_service_that_is_deployed_again_at_once_starts_empty_after_its_old_container() {
    for has_host_retired_it in [false, true] {
        let mut state = ready_hosts(1);
        deploy(&mut state, &[("db", service(1, 0, None))], false);
        settle(&mut state);
        let volume =
            AnonymousVolume { name: "a1".into(), replica: "s-db-1".into(), target: "/in".into(), is_unused: false };
        node(&mut state, 1).facts.anonymous_volumes.push(volume);
        report_source(&mut state, 1, "a1", "disk1", true);
        deploy(&mut state, &[], true);
        step(&mut state);
        node(&mut state, 1).facts.anonymous_volumes.retain(|_| !has_host_retired_it);
        deploy(&mut state, &[("db", service(1, 0, None))], false);
        step(&mut state);
        let reason = &newest(&state).pending_reason;
        assert!(reason.starts_with("waiting for") && reason.ends_with("its anonymous volumes"), "{reason}");
        let retired = anonymous::kept_on(&state, 1).expect("it reports volumes").retired;
        assert_eq!(retired.len(), usize::from(!has_host_retired_it));
        node(&mut state, 1).facts.anonymous_volumes.clear();
        settle(&mut state);
        assert!(newest(&state).is_serving());
        assert_eq!(left_behind(&state), [("h1", "a1")]);
    }
}

#[test]
fn a_second_import_adopts_the_volume_that_its_undo_has_retired() {
    let mut state = ready_hosts(1);
    deploy(&mut state, &[("db", service(1, 0, None))], false);
    settle(&mut state);
    let volume =
        AnonymousVolume { name: "a1".into(), replica: "s-db-1".into(), target: "/in".into(), is_unused: false };
    node(&mut state, 1).facts.anonymous_volumes.push(volume.clone());
    report_source(&mut state, 1, "a1", "disk1", true);
    deploy(&mut state, &[], true);
    node(&mut state, 1).facts.anonymous_volumes.clear();
    settle(&mut state);

    deploy(&mut state, &[("db", ServiceSpec { start_on_create: false, ..service(1, 0, None) })], false);
    settle(&mut state);
    anonymous::allow_adoption(&mut state, 1, "s-db-1");
    node(&mut state, 1).facts.anonymous_volumes.push(volume);
    for _ in 0..2 {
        assert!(anonymous::kept_on(&state, 1).expect("it reports volumes").retired.is_empty());
        deploy(&mut state, &[("db", service(1, 0, None))], false);
        settle(&mut state);
    }
    assert!(newest(&state).is_serving() && left_behind(&state).is_empty());
}

#[test]
fn an_operation_can_leave_a_bind_source_behind() {
    let mut state = with_data();
    lose(&mut state, 2);
    step(&mut state);
    let service = state.service("s", "db").expect("deployed").clone();
    assert_eq!(
        (newest(&state).node_id, unnamed_data(&state, &service, 0, 2)),
        (2, vec!["a bind mount at /data".into()])
    );
    leave_behind(&mut state, service.id, 0, 2, 0);
    settle(&mut state);
    assert_ne!(newest(&state).node_id, 2);
    assert_eq!(left_behind(&state), [("h2", PATH)]);
}

#[test]
fn a_start_first_update_without_room_beside_the_data_stops_first() {
    let large = ServiceSpec { engine: writer(1, PATH).engine, ..service(1, 3 * GIB, None) };
    let mut state = on_h2(large.clone());
    report_source(&mut state, 2, PATH, "disk2", true);
    deploy(&mut state, &[("db", updated(large, UpdateOrder::StartFirst))], false);
    settle(&mut state);
    let container = newest(&state);
    assert!(container.node_id == 2 && container.is_current(state.service("s", "db").expect("deployed")));
}
