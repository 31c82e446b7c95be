//! A replacement does not write beside its predecessor, and services that share a volume on purpose do.

use std::sync::Arc;

use remuda_api::engine::{EngineSpec, Mount};
use remuda_api::link::{Report, VolumeInventory};
use remuda_api::resource::Availability;
use remuda_api::spec::{ServiceSpec, StackSpec, VolumeSpec};
use remuda_api::update::{UpdateOrder, UpdateSpec};

use crate::hosts::report;
use crate::reconcile;
use crate::reconcile::tests::{add_host, everyone_reports, fleet, service, settle, step};
use crate::rollouts::revisions;
use crate::stack::declare;
use crate::state::State;

/// A fleet whose hosts report that they have no volumes.
pub(crate) fn hosts(count: u32) -> State {
    let mut state = fleet();
    (1..=count).for_each(|n| add_host(&mut state, n));
    state.nodes.values_mut().for_each(|node| Arc::make_mut(node).facts.volumes = Some(VolumeInventory::default()));
    state
}

/// A service that writes to a volume, or to a host path.
pub(crate) fn writer(replicas: u32, source: &str) -> ServiceSpec {
    let kind = if source.starts_with('/') { "bind" } else { "volume" }.into();
    let mounts = vec![Mount { kind, source: source.into(), target: "/data".into(), ..Mount::default() }];
    ServiceSpec { engine: EngineSpec { mounts, ..EngineSpec::default() }, ..service(replicas, 0, None) }
}

/// The service with another command. All its containers are replaced at once.
pub(crate) fn updated(spec: ServiceSpec, order: UpdateOrder) -> ServiceSpec {
    let update = UpdateSpec { parallelism: 0, monitor_ms: 0, order, ..UpdateSpec::default() };
    ServiceSpec { command: Some(vec!["new".into()]), update, ..spec }
}

/// Deploys the stack `s` with the volumes `data` and `other`, and returns the warnings.
pub(crate) fn deploy_with(
    state: &mut State,
    services: &[(&str, ServiceSpec)],
    data: VolumeSpec,
    prune: bool,
) -> Vec<String> {
    state.revision += 1;
    let before = state.clone();
    let services = services.iter().map(|(name, spec)| ((*name).to_owned(), spec.clone())).collect();
    let volumes = [("data".to_owned(), data), ("other".to_owned(), VolumeSpec::default())].into();
    let spec = StackSpec { name: "s".into(), services, volumes, ..StackSpec::default() };
    let declared = declare::stack(state, &spec, prune).expect("room");
    revisions::remember(&before, state, "s", "test", "", 0);
    declared.warnings
}

pub(crate) fn deploy(state: &mut State, services: &[(&str, ServiceSpec)], prune: bool) -> Vec<String> {
    deploy_with(state, services, VolumeSpec::default(), prune)
}

fn running(services: &[(&str, ServiceSpec)]) -> State {
    let mut state = hosts(2);
    assert_eq!(deploy(&mut state, services, false), [""; 0]);
    settle(&mut state);
    assert!(state.containers.values().all(|container| container.is_serving()));
    state
}

/// Runs the fleet until it is at rest. At no step may two hosts' containers run with the same source.
fn assert_one_writer_at_a_time(state: &mut State, expected: &[&str]) {
    for _ in 0..10 {
        step(state);
        let mut writers = std::collections::BTreeMap::new();
        for container in state.containers.values().filter(|container| container.node_id != 0) {
            let reported = container.status.iter().map(|status| status.spec_revision);
            for revision in reported.chain([container.spec_revision]) {
                for mount in &state.services[&container.service_id].spec_as_of(revision).engine.mounts {
                    let first = writers.entry(&mount.source).or_insert(&container.service);
                    assert_eq!(*first, &container.service, "both write to {}", mount.source);
                }
            }
        }
        everyone_reports(state);
    }
    let is_done =
        |one: &&Arc<crate::state::Container>| one.is_serving() && one.is_current(&state.services[&one.service_id]);
    assert_eq!(state.containers.values().filter(is_done).map(|one| &one.service).collect::<Vec<_>>(), expected);
}

#[test]
fn a_renamed_service_starts_after_its_old_containers_have_stopped() {
    for source in ["data", "/srv/db"] {
        let mut state = running(&[("db", writer(2, source))]);
        assert_eq!(deploy(&mut state, &[("postgres", writer(2, source))], true), [""; 0]);
        step(&mut state);
        let why = &state.containers["s-postgres-2"].pending_reason;
        assert!(why.starts_with("waiting for s-db-1 to stop, because both would write to"), "{why}");
        assert_one_writer_at_a_time(&mut state, &["postgres", "postgres"]);
    }
}

#[test]
fn a_replacement_waits_for_a_predecessor_that_may_be_starting() {
    let job = ServiceSpec { job: true, ..service(1, 0, None) };
    for spec in [writer(1, "data"), writer(1, "/srv/db"), job, ServiceSpec { templates: true, ..service(1, 0, None) }] {
        let mut state = hosts(1);
        deploy(&mut state, &[("db", spec.clone())], false);
        step(&mut state);
        let id = state.service("s", "db").expect("declared").id;
        declare::scale(&mut state, id, 0);
        step(&mut state);
        declare::scale(&mut state, id, 1);
        step(&mut state);
        let reasons: Vec<_> = state.containers.values().map(|one| one.pending_reason.get(..11)).collect();
        assert_eq!(reasons, [None, Some("waiting for")], "{spec:?}");
        settle(&mut state);
        assert!(state.containers.values().map(|one| one.is_serving()).eq([true]));
    }
}

#[test]
fn a_service_that_was_renamed_while_its_host_was_lost_waits_for_the_old_container() {
    for source in ["data", "/srv/db"] {
        let mut state = hosts(1);
        deploy(&mut state, &[("db", writer(1, source))], false);
        settle(&mut state);
        let ready = state.live[&1].clone();
        crate::reconcile::tests::lose(&mut state, 1);
        deploy(&mut state, &[("postgres", writer(1, source))], true);
        step(&mut state);
        state.live.insert(1, ready);
        step(&mut state);
        assert!(state.containers["s-postgres-1"].pending_reason.starts_with("waiting for s-db-1 to stop"), "{source}");
        report::apply(&mut state, 1, &Report { gone: vec!["s-db-1".into()], ..Report::default() }, 0);
        step(&mut state);
        assert_eq!(state.containers["s-postgres-1"].node_id, 1);
    }
}

#[test]
fn a_service_does_not_wait_for_the_leftover_of_one_that_shares_its_data_on_purpose() {
    let mut state = running(&[("a", writer(1, "/srv/log"))]);
    let home = state.containers["s-a-1"].node_id;
    let ready = state.live[&home].clone();
    crate::reconcile::tests::lose(&mut state, home);
    step(&mut state);
    state.live.insert(home, ready);
    deploy(&mut state, &[("a", writer(1, "/srv/log")), ("b", writer(1, "/srv/log"))], false);
    step(&mut state);
    assert_eq!((state.nodes[&home].leftovers.len(), state.containers["s-b-1"].node_id), (1, home));
}

#[test]
fn a_volume_passes_from_one_service_to_another_without_an_overlap() {
    let next = |spec| updated(spec, UpdateOrder::StopFirst);
    let mut state = running(&[("a", service(1, 0, None)), ("b", writer(1, "data"))]);
    deploy(&mut state, &[("a", next(writer(1, "data"))), ("b", next(writer(1, "other")))], false);
    assert_one_writer_at_a_time(&mut state, &["a", "b"]);
    deploy(&mut state, &[("a", next(writer(1, "other"))), ("b", next(writer(1, "data")))], false);
    assert_one_writer_at_a_time(&mut state, &["a", "b"]);
}

#[test]
fn services_that_share_a_volume_wait_for_neither_an_update_nor_a_removal_of_the_other() {
    let mut state = running(&[("a", writer(1, "data")), ("b", writer(1, "data")), ("c", writer(1, "data"))]);
    let a = updated(writer(1, "data"), UpdateOrder::StopFirst);
    assert_eq!(deploy(&mut state, &[("a", a), ("b", writer(2, "data"))], true), [""; 0]);
    step(&mut state);
    assert!(state.containers["s-c-1"].is_alive());
    assert!(state.containers.values().all(|container| container.node_id != 0));
}

#[test]
fn a_second_writer_that_the_file_asks_for_gets_a_warning() {
    let mut state = running(&[("db", writer(1, "data"))]);
    let start_first = [("db", updated(writer(1, "data"), UpdateOrder::StartFirst))];
    let warnings = deploy(&mut state, &start_first, false);
    assert!(warnings.len() == 1 && warnings[0].contains("`order: start-first` and writes to s_data"), "{warnings:?}");
    step(&mut state);
    assert_eq!(state.containers.values().filter(|container| container.node_id != 0).count(), 2);
    let warnings = deploy(&mut state, &[("postgres", writer(1, "data"))], false);
    assert!(warnings.len() == 1 && warnings[0].ends_with("deploy with --prune"), "{warnings:?}");
    assert_eq!(deploy_with(&mut hosts(1), &start_first, on_network(), false), [""; 0]);
}

fn on_network() -> VolumeSpec {
    VolumeSpec { driver: Some("nfs".into()), ..VolumeSpec::default() }
}

#[test]
fn the_only_writer_of_a_network_volume_stops_before_it_moves() {
    let mut state = hosts(2);
    deploy_with(&mut state, &[("db", writer(1, "data"))], on_network(), false);
    settle(&mut state);
    let first = state.containers["s-db-1"].node_id;
    Arc::make_mut(state.nodes.get_mut(&first).expect("a host")).availability = Availability::Drain;
    for _ in 0..6 {
        step(&mut state);
        assert_eq!(state.containers.values().filter(|container| container.node_id != 0).count(), 1);
        everyone_reports(&mut state);
    }
    assert!(state.containers.values().all(|container| container.node_id != first && container.is_running()));
}

#[test]
fn a_rollback_does_not_start_the_kept_container_beside_the_new_one() {
    // A rollback validates the spec, and mounts need an engine.
    let first = ServiceSpec { image: Some("db".into()), ..writer(1, "data") };
    let mut state = hosts(1);
    state.nodes.values_mut().for_each(|node| Arc::make_mut(node).facts.runtimes = vec!["docker".into()]);
    deploy(&mut state, &[("db", first.clone())], false);
    settle(&mut state);
    let before = state.clone();
    deploy(&mut state, &[("db", updated(first, UpdateOrder::StopFirst))], false);
    revisions::keep_old(&before, &mut state, "s", true);
    settle(&mut state);
    assert!(state.containers["s-db-1"].is_shelved() && state.containers["s-db-1b"].is_serving());
    let db = state.service("s", "db").expect("deployed").clone();
    state.revision += 1;
    reconcile::go_back(&mut state, &db, &db.history[0], "test", "", 0).expect("the first spec is valid");
    for _ in 0..6 {
        step(&mut state);
        assert!(state.containers.values().filter(|one| one.is_wanted() && one.node_id != 0).count() <= 1);
        everyone_reports(&mut state);
    }
    let serving: Vec<_> =
        state.containers.values().filter(|one| one.is_serving()).map(|one| one.spec_revision).collect();
    assert_eq!(serving, [db.history[0].spec_revision]);
}

#[test]
fn requiring_a_bind_source_replaces_no_running_container() {
    let mut state = running(&[("db", writer(1, "/srv/db"))]);
    let revision = state.containers["s-db-1"].spec_revision;
    let mut as_swarm = writer(1, "/srv/db");
    as_swarm.engine.mounts[0].must_exist = true;
    deploy(&mut state, &[("db", as_swarm)], false);
    let db = state.service("s", "db").expect("deployed");
    assert_eq!((db.spec_revision, db.spec.engine.mounts[0].must_exist), (revision, true));
}
