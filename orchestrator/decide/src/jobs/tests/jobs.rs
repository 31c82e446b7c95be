//! Work that ends: done once, done again only where it was not done.

use crate::reconcile::tests::*;

fn job(replicas: u32, version: &str) -> ServiceSpec {
    let environment = BTreeMap::from([("VERSION".to_owned(), version.to_owned())]);
    ServiceSpec { job: true, environment, ..service(replicas, GIB, None) }
}

/// Hosts start what they are told; containers whose names `ends` lists have ended well.
fn report(state: &mut State, ends: &[&str]) {
    everyone_reports(state);
    for name in ends {
        let Some(held) = state.containers.get(*name).cloned() else { continue };
        let status = ContainerStatus { state: "complete".into(), ..held.status.clone().expect("it was told") };
        let said = Report { generation: u64::MAX, containers: vec![status], ..Report::default() };
        report::apply(state, held.node_id, &said, 0);
    }
}

fn shown(state: &State) -> (u32, Option<u32>, remuda_api::resource::Health) {
    let service = view::service(state, state.service("s", "work").expect("declared"));
    (service.running, service.completed, service.health)
}

#[test]
fn what_is_done_takes_no_room_and_is_not_done_again_when_its_host_is_lost_or_leaves() {
    let mut state = fleet();
    (1..4).for_each(|n| add_host(&mut state, n));
    declare_service(&mut state, "work", job(3, "1"));
    step(&mut state);
    report(&mut state, &["s-work-1", "s-work-2"]);
    step(&mut state);
    assert_eq!(shown(&state), (1, Some(2), remuda_api::resource::Health::Healthy));
    let (done, open) = (state.containers["s-work-1"].node_id, state.containers["s-work-3"].node_id);
    // All that a host has fits beside what is done.
    declare_service(&mut state, "filler", service(2, 4 * GIB, None));
    step(&mut state);
    assert!(state.containers.values().filter(|c| c.service == "filler").all(|c| c.node_id != 0));
    let filler = state.service("s", "filler").expect("declared").id;
    declare::remove(&mut state, filler);
    settle_jobs(&mut state);
    lose(&mut state, done);
    lose(&mut state, open);
    step(&mut state);
    assert_eq!(state.containers["s-work-1"].node_id, done, "nobody does it again");
    assert_ne!(state.containers["s-work-3"].node_id, open, "it was not done");
    assert_eq!(view::container(&state, &state.containers["s-work-1"]).state, ContainerState::Complete);
    state.nodes.remove(&done);
    state.live.remove(&done);
    step(&mut state);
    assert_eq!((state.containers.len(), state.containers["s-work-1"].state()), (3, ContainerState::Complete));
    assert_eq!(state.containers["s-work-1"].node_id, 0);
}

/// As [`settle`], but what is done stays done.
fn settle_jobs(state: &mut State) {
    for _ in 0..4 {
        step(state);
        report(state, &["s-work-1", "s-work-2"]);
    }
    step(state);
}

#[test]
fn another_spec_begins_the_work_anew_once_the_old_one_has_ended() {
    let mut state = fleet();
    (1..3).for_each(|n| add_host(&mut state, n));
    declare_service(&mut state, "work", job(2, "1"));
    step(&mut state);
    report(&mut state, &["s-work-1"]);
    state.revision += 1;
    declare_service(&mut state, "work", job(2, "2"));
    step(&mut state);
    let new = |state: &State| {
        let revision = state.service("s", "work").expect("declared").spec_revision;
        state.containers.values().filter(|c| c.is_wanted() && c.node_id != 0 && c.spec_revision == revision).count()
    };
    let waits = state
        .containers
        .values()
        .any(|c| c.pending_reason == "waiting for s-work-2a to stop, because both would run the same job");
    assert!(new(&state) == 0 && waits, "{:#?}", state.containers);
    settle(&mut state);
    assert_eq!((new(&state), state.containers.len()), (2, 2));
    assert!(view::service(&state, state.service("s", "work").expect("declared")).change.is_none());
}

#[test]
fn a_host_is_told_that_what_is_done_stays_and_is_not_started() {
    let mut state = fleet();
    add_host(&mut state, 1);
    declare_service(&mut state, "work", job(1, "1"));
    step(&mut state);
    report(&mut state, &["s-work-1"]);
    step(&mut state);
    let told = crate::publish::assignment(&state, &crate::publish::Shared::of(&state), first_host(&state));
    assert_eq!((told.containers[0].stop, told.containers[0].keep), (true, true));
    // The machine began anew, and nothing is left there.
    let nothing = Report { generation: u64::MAX, complete: true, ..Report::default() };
    let first = first_host(&state);
    report::apply(&mut state, first, &nothing, 0);
    step(&mut state);
    assert_eq!(state.containers["s-work-1"].state(), ContainerState::Complete);
}
