//! Services that finish without being jobs.

use remuda_api::spec::RestartPolicy;

use crate::publish;
use crate::reconcile::tests::*;

fn declare_migration(state: &mut State, user: &str) {
    state.revision += 1;
    let spec = ServiceSpec { restart: RestartPolicy::Never, user: Some(user.into()), ..service(1, GIB, None) };
    declare_service(state, "migrate", spec);
    step(state);
}

fn only(state: &State) -> Arc<Container> {
    assert_eq!(state.containers.len(), 1);
    state.container_named("s-migrate-1").expect("one replica").clone()
}

fn complete(state: &mut State) {
    let held = only(state);
    let status = ContainerStatus {
        name: held.name.clone(),
        state: "complete".into(),
        spec_revision: held.spec_revision,
        ..ContainerStatus::default()
    };
    report::apply(state, held.node_id, &Report { containers: vec![status], ..Report::default() }, 0);
    step(state);
}

#[test]
fn a_finished_service_runs_again_only_with_a_new_spec() {
    let mut state = fleet();
    (1..3).for_each(|n| add_host(&mut state, n));
    declare_migration(&mut state, "a");
    complete(&mut state);
    let host = only(&state).node_id;
    let is_stopped = |state: &State| publish::assignment(state, &publish::Shared::of(state), host).containers[0].stop;
    // Its host reports nothing of it, as after `docker container prune`.
    report::apply(&mut state, host, &Report { complete: true, ..Report::default() }, 0);
    declare_migration(&mut state, "a");
    assert_eq!((only(&state).state(), is_stopped(&state)), (ContainerState::Complete, true));

    declare_migration(&mut state, "b");
    assert_eq!((only(&state).node_id, is_stopped(&state)), (host, false));
    complete(&mut state);

    lose(&mut state, host);
    step(&mut state);
    state.nodes.remove(&host);
    state.live.remove(&host);
    step(&mut state);
    assert_eq!((only(&state).state(), only(&state).node_id), (ContainerState::Complete, 0));
    declare_migration(&mut state, "c");
    assert_eq!((only(&state).state(), only(&state).node_id), (ContainerState::Starting, first_host(&state)));
}

#[test]
fn a_finished_container_that_is_being_removed_goes_with_its_host() {
    let mut state = fleet();
    add_host(&mut state, 1);
    declare_migration(&mut state, "a");
    complete(&mut state);
    declare::remove_stack(&mut state, "s");
    step(&mut state);
    assert!(state.containers.values().map(|one| one.is_wanted()).eq([false]));
    state.nodes.remove(&1);
    state.live.remove(&1);
    let mut of_earlier_release = state.clone();
    of_earlier_release.containers.values_mut().for_each(|container| Arc::make_mut(container).node_id = 0);
    for mut state in [state, of_earlier_release] {
        settle(&mut state);
        assert!(state.containers.is_empty() && state.services.is_empty(), "{:#?}", state.containers);
    }
}

#[test]
fn a_finished_replica_does_not_keep_a_replaced_one_running() {
    let mut state = fleet();
    (1..3).for_each(|n| add_host(&mut state, n));
    declare_service(&mut state, "work", ServiceSpec { restart: RestartPolicy::Never, ..service(2, 0, None) });
    settle(&mut state);
    state.edit_container("s-work-2", |container| container.is_done = true);
    state.edit_container("s-work-1", |container| container.is_superseded = true);
    settle(&mut state);
    assert_eq!(state.containers.keys().collect::<Vec<_>>(), ["s-work-1b", "s-work-2"]);
}
