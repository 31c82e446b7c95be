//! The exit codes that a waiter gets from a host's reports.

use remuda_api::link::{ContainerExit, ContainerStatus, Report};
use remuda_api::resource::HostState;
use remuda_decide::state::{Container, Live, Node, Service, Stage};

use super::*;

const NAME: &str = "shop-web-1";
const FIRST: &str = "2030-01-01T00:00:00.000Z";
const SECOND: &str = "2030-01-01T00:01:00.000Z";

fn status(state: &str, spec_revision: u64, started: &str) -> ContainerStatus {
    let (name, state, started) = (NAME.into(), state.into(), started.into());
    ContainerStatus { name, state, spec_revision, started, ..ContainerStatus::default() }
}

/// A state with one running container, and a waiter for it.
fn running() -> (State, Waiter) {
    let mut state = State::default();
    let service = Service { id: 1, stack: "shop".into(), name: "web".into(), ..Service::default() };
    state.services.insert(1, Arc::new(service));
    state.nodes.insert(1, Arc::new(Node { id: 1, ..Node::default() }));
    state.live.insert(1, Live { state: HostState::Ready, ..Live::default() });
    let (name, status) = (NAME.to_owned(), Some(status("running", 1, FIRST)));
    let container = Container { name, service_id: 1, node_id: 1, spec_revision: 1, status, ..Container::default() };
    state.containers.insert(NAME.into(), Arc::new(container));
    let task = Task::current(&state.services[&1], &state.containers[NAME]);
    let waiter = Waiter::new(&state, &task, Condition::NotRunning);
    (state, waiter)
}

/// Without a code, the report is that of an older agent.
fn report(state: &mut State, status: ContainerStatus, code: Option<i32>) {
    let exits = Vec::from_iter(code.map(|code| ContainerExit::new(NAME.into(), FIRST.into(), 1, code)));
    remuda_decide::hosts::report::apply(state, 1, &Report { containers: vec![status], exits, ..Report::default() }, 2);
}

fn retire(state: &mut State, change: impl FnOnce(&mut Container)) {
    let container = state.containers[NAME].clone();
    state.add_to_history(&container, 1);
    state.edit_container(NAME, change);
}

/// The waiter of a client that arrives when the container is in the history.
fn late(state: &State, early: &Waiter) -> Waiter {
    Waiter::new(state, &task_container::past(state, NAME, &early.task_id).expect("a past task"), Condition::NotRunning)
}

#[test]
fn a_stopped_container_has_its_real_exit_code_or_an_error() {
    for (code, is_service_removed) in [(Some(143), false), (Some(0), false), (None, false), (Some(137), true)] {
        let (mut state, mut waiter) = running();
        Arc::make_mut(state.services.get_mut(&1).expect("inserted")).removing = is_service_removed;
        retire(&mut state, |container| container.stage = Stage::Stopping);
        report(&mut state, status("stopping", 1, FIRST), None);
        assert_eq!(waiter.observe(&state), None);
        report(&mut state, status("stopped", 0, ""), code);
        assert_eq!(waiter.observe(&state), Some(code.ok_or(UNREPORTED)));
        if !is_service_removed {
            state.live.insert(1, Live::default());
            assert_eq!(late(&state, &waiter).observe(&state), Some(code.ok_or(UNREPORTED)));
        }
    }
}

#[test]
fn a_container_that_is_replaced_in_place_is_awaited_until_it_exits() {
    for code in [Some(143), Some(0), None] {
        let (mut state, mut early) = running();
        retire(&mut state, |container| container.spec_revision = 2);
        let mut late = late(&state, &early);
        assert_eq!([early.observe(&state), late.observe(&state)], [None; 2]);
        report(&mut state, status("running", 2, SECOND), code);
        assert_eq!([early.observe(&state), late.observe(&state)], [Some(code.ok_or(UNREPORTED)); 2]);
    }
}

#[test]
fn a_quick_restart_does_not_hide_the_exit_code() {
    let (mut state, mut waiter) = running();
    report(&mut state, ContainerStatus { restarts: 1, ..status("running", 1, SECOND) }, Some(3));
    assert_eq!(waiter.observe(&state), Some(Ok(3)));
}
