//! Replica numbers, names and history across replacements.

use remuda_api::engine::{EngineSpec, Mount};
use remuda_api::spec::VolumeSpec;
use remuda_api::update::{UpdateOrder, UpdateSpec};

use crate::persist::{self, Loaded, Write};
use crate::publish;
use crate::reconcile::tests::*;
use crate::replicas::leave::leave;
use crate::rollouts::revisions;
use crate::rollouts::tests::updates::{Play, quick};
use crate::state::Phase;

fn names(state: &State) -> Vec<String> {
    let mut names: Vec<String> = state.containers.values().map(|c| view::container(state, c).name).collect();
    names.sort();
    names
}

/// Every container has a unique public name that leads back to it, and endpoints have the same names.
fn check_names(state: &State) {
    for container in state.containers.values() {
        assert_eq!(state.container_named(&state.public_name(container)), Some(container));
    }
    for endpoint in publish::assignment(state, &publish::Shared::of(state), first_host(state)).endpoints {
        let container = state.container_named(&endpoint.name).expect("a known name");
        assert_eq!((container.endpoint_id, container.replica()), (endpoint.id, endpoint.replica));
    }
}

fn start_first() -> UpdateSpec {
    UpdateSpec { order: UpdateOrder::StartFirst, ..quick() }
}

#[test]
fn names_survive_updates_in_either_order() {
    for update in [quick(), start_first()] {
        let mut play = Play::new(update, 3);
        for version in ["2", "3"] {
            play.declare(update, 3, version);
            for _ in 0..60 {
                play.pass(100);
                check_names(&play.state);
                let serves = |n| play.state.container_named(&format!("s-web-{n}")).expect("a replica").is_serving();
                assert!(update.order == UpdateOrder::StopFirst || (1..=3).all(serves));
            }
            assert_eq!(play.versions(), [version; 3]);
            assert_eq!(names(&play.state), ["s-web-1", "s-web-2", "s-web-3"]);
        }
    }
}

#[test]
fn a_replacement_does_not_fill_a_gap_in_the_numbers() {
    let mut play = Play::new(quick(), 3);
    play.state.containers.remove("s-web-1");
    play.declare(quick(), 2, "2");
    play.pass(5_000);
    assert_eq!(names(&play.state), ["s-web-2", "s-web-3"]);
    let host = play.state.container_named("s-web-3").expect("a replica").node_id;
    play.state.nodes.remove(&host);
    play.state.live.remove(&host);
    play.pass(1_000);
    assert_eq!(names(&play.state), ["s-web-2", "s-web-3"]);
}

#[test]
fn a_cancelled_drain_leaves_one_container_per_replica() {
    for has_replacement_started in [false, true] {
        let mut play = Play::new(quick(), 3);
        let host = play.state.containers["s-web-1"].node_id;
        Arc::make_mut(play.state.nodes.get_mut(&host).expect("known")).availability = Availability::Drain;
        step(&mut play.state);
        if has_replacement_started {
            everyone_reports(&mut play.state);
        }
        Arc::make_mut(play.state.nodes.get_mut(&host).expect("known")).availability = Availability::Active;
        step(&mut play.state);
        assert_eq!(play.state.containers["s-web-1"].is_wanted(), !has_replacement_started);
        play.pass(1_000);
        assert_eq!(names(&play.state), ["s-web-1", "s-web-2", "s-web-3"]);
    }
}

#[test]
fn an_update_does_not_stop_a_moved_container_that_the_service_cannot_spare() {
    let mut play = Play::new(quick(), 2);
    let host = play.state.containers["s-web-1"].node_id;
    Arc::make_mut(play.state.nodes.get_mut(&host).expect("known")).availability = Availability::Drain;
    step(&mut play.state);
    everyone_reports(&mut play.state);
    play.state.edit_container("s-web-2", |container| container.status = None);
    Arc::make_mut(play.state.nodes.get_mut(&host).expect("known")).availability = Availability::Active;
    step(&mut play.state);
    assert_eq!(serving(&play.state), 2);
    play.declare(quick(), 2, "2");
    step(&mut play.state);
    assert_eq!(serving(&play.state), 2);
}

#[test]
fn a_drain_during_an_update_stops_no_container_whose_replacement_is_still_starting() {
    let update = UpdateSpec { parallelism: 0, order: UpdateOrder::StartFirst, ..quick() };
    let mut play = Play::new(update, 3);
    let host = play.state.containers["s-web-2"].node_id;
    Arc::make_mut(play.state.nodes.get_mut(&host).expect("known")).availability = Availability::Drain;
    play.declare(update, 3, "2");
    step(&mut play.state);
    everyone_reports(&mut play.state);
    let last = play.state.containers_of_replica("s-web-3").find(|c| c.is_staying()).expect("replaced").name.clone();
    play.state.edit_container(&last, |container| container.status = None);
    step(&mut play.state);
    assert_eq!(
        ["s-web-1", "s-web-2", "s-web-3"].map(|key| play.state.containers[key].is_wanted()),
        [false, false, true]
    );
}

#[test]
fn an_upgrade_gives_the_names_to_the_new_containers() {
    let mut play = Play::new(quick(), 2);
    let before = play.state.clone();
    play.declare(quick(), 2, "2");
    revisions::keep_old(&before, &mut play.state, "s", true);
    play.pass(5_000);
    assert_eq!(names(&play.state), ["s-web-1", "s-web-1a", "s-web-2", "s-web-2a"]);
    assert!(play.state.container_named("s-web-1").expect("new").is_serving());
    assert!(play.state.container_named("s-web-1a").expect("old").is_kept);
}

#[test]
fn a_global_service_keeps_the_number_of_each_host() {
    let mut state = fleet();
    (1..4).for_each(|n| add_host(&mut state, n));
    declare_service(&mut state, "web", ServiceSpec { mode: ServiceMode::Global, ..service(0, 0, None) });
    settle(&mut state);
    let numbers = |state: &State| state.containers.values().map(|c| (c.replica(), c.node_id)).collect::<Vec<_>>();
    let before = numbers(&state);
    leave(&mut state, "s-web-2", 0);
    settle(&mut state);
    assert_eq!(numbers(&state), before);
}

fn declare_members(play: &mut Play, replicas: u32, version: &str, volume: &VolumeSpec) {
    let mount = Mount { kind: "volume".into(), source: "d".into(), target: "/d".into(), ..Mount::default() };
    let stack = Arc::make_mut(play.state.stacks.get_mut("s").expect("declared"));
    stack.volumes.insert("d".into(), volume.clone());
    let engine = EngineSpec { mounts: vec![mount], ..EngineSpec::default() };
    let templates = !volume.per_container;
    play.declare_spec(ServiceSpec { engine, templates, update: quick(), ..service(replicas, 0, None) }, version);
    play.pass(8_000);
    assert_eq!(play.web().rollout.phase, Phase::Settled);
}

/// The volume and host of each container, by the name that its host is given.
fn members(state: &State) -> BTreeMap<String, (String, u32)> {
    let shared = publish::Shared::of(state);
    let assigned = state.nodes.keys().flat_map(|id| {
        publish::assignment(state, &shared, *id).containers.into_iter().map(move |container| (container, *id))
    });
    assigned.map(|(c, id)| (c.name, (c.engine.expect("a mount").mounts[0].source.clone(), id))).collect()
}

#[test]
fn a_replica_keeps_its_volume_and_a_scale_down_removes_the_highest() {
    let per_container = VolumeSpec { per_container: true, ..VolumeSpec::default() };
    let templated = VolumeSpec { name: Some("d-{{.Task.Slot}}".into()), ..VolumeSpec::default() };
    for (volume, second) in [(per_container, "s_d_web_2"), (templated, "d-2")] {
        let mut play = Play::new(quick(), 0);
        declare_members(&mut play, 3, "1", &volume);
        let mut first = members(&play.state);
        assert_eq!(first["s-web-2"].0, second);
        declare_members(&mut play, 3, "2", &volume);
        assert_eq!(members(&play.state), first);

        let host = first["s-web-2"].1;
        lose(&mut play.state, host);
        step(&mut play.state);
        assert_eq!(members(&play.state), first, "it waits for the host that has its data");
        play.state.live.insert(host, Live { state: HostState::Ready, generation: u64::MAX, ..Live::default() });

        declare_members(&mut play, 2, "3", &volume);
        first.remove("s-web-3");
        assert_eq!(members(&play.state), first);
    }
}

#[test]
fn replicas_that_an_earlier_release_renumbered_keep_their_name_and_volume() {
    let volume = VolumeSpec { per_container: true, ..VolumeSpec::default() };
    let mut play = Play::new(quick(), 0);
    declare_members(&mut play, 3, "1", &volume);
    let old = std::mem::take(&mut play.state.containers);
    for (container, number) in old.values().cloned().zip([4, 1, 2]) {
        let name = format!("s-web-{number}");
        play.state.containers.insert(name.clone(), Arc::new(Container { name, ..(*container).clone() }));
    }
    let shuffled = members(&play.state);
    assert_eq!(shuffled["s-web-4"].0, "s_d_web_1");
    declare_members(&mut play, 3, "2", &volume);
    assert_eq!(members(&play.state), shuffled);
}

#[test]
fn start_first_without_room_stops_the_old_container_first() {
    let limited = ServiceSpec { max_replicas_per_node: 1, ..service(3, 0, None) };
    for spec in [limited, service(3, 0, Some(8_000)), service(3, 3 * GIB, None)] {
        let spec = ServiceSpec { update: start_first(), ..spec };
        let mut play = Play::new(quick(), 0);
        play.declare_spec(spec.clone(), "1");
        play.pass(2_000);
        play.least = usize::MAX;
        play.declare_spec(spec, "2");
        play.pass(8_000);
        assert_eq!((play.versions(), play.least), (vec!["2".to_owned(); 3], 2));
        assert_eq!(play.web().rollout.phase, Phase::Settled);
    }
}

#[test]
fn start_first_waits_for_room_that_a_stopping_container_will_free() {
    let spec = || ServiceSpec { update: start_first(), ..service(2, 0, Some(8_000)) };
    let mut play = Play::new(quick(), 0);
    play.declare_spec(spec(), "1");
    play.pass(2_000);
    play.least = usize::MAX;
    play.declare_spec(spec(), "2");
    play.pass(8_000);
    assert_eq!((play.versions(), play.least), (vec!["2".to_owned(); 2], 2));
}

#[test]
fn each_replica_keeps_four_past_containers_until_its_service_is_removed() {
    let mut play = Play::new(quick(), 2);
    for version in ["2", "3", "4", "5", "bad", "7"] {
        play.declare(quick(), 2, version);
        play.pass(4_000);
    }
    let history = view::history(&play.state, &play.web());
    assert_eq!(history.iter().map(|past| past.replica).collect::<Vec<_>>(), [1, 1, 1, 1, 2, 2, 2, 2]);
    assert_eq!((history[0].state, history[0].reason.as_deref()), (ContainerState::Failed, Some("exited with code 3")));
    assert_eq!((history[1].state, history[1].name.as_str()), (ContainerState::Stopped, "s-web-1"));

    let writes = persist::writes(&State::default(), &play.state).expect("encodable");
    let put = |write| if let Write::Put(key, value) = write { Some((key, value)) } else { None };
    let read = persist::read(Loaded { revision: 1, records: writes.into_iter().filter_map(put).collect() });
    assert_eq!(read.expect("readable").histories, play.state.histories);

    declare::remove_stack(&mut play.state, "s");
    play.pass(2_000);
    assert!(play.state.histories.is_empty());
}
