//! Hosts that reach a server which has just started.

use remuda_api::event::EventKind;
use remuda_api::link::Report;
use remuda_api::resource::HostState;

use crate::hosts::report::{self, Standing};
use crate::reconcile::tests::{add_host, fleet};
use crate::resume;
use crate::state::State;

fn restarted(added_hosts: u8) -> (State, Vec<u32>) {
    let mut state = fleet();
    (1..=added_hosts).for_each(|n| add_host(&mut state, n.into()));
    let ids = state.nodes.keys().copied().collect();
    (resume::with_live(state, |_| None), ids)
}

/// Whether the host's report was recorded as an event.
fn arrive(state: &mut State, node_id: u32) -> bool {
    let count = |state: &State| state.events.iter().filter(|event| event.kind == EventKind::HostReady.name()).count();
    let before = count(state);
    report::apply(state, node_id, &Report { generation: 1, ..Report::default() }, 1);
    assert_eq!(state.host_state(node_id), HostState::Ready);
    count(state) > before
}

#[test]
fn of_many_arrivals_only_the_last_are_events() {
    let (mut state, ids) = restarted(60);
    let recorded: Vec<bool> = ids.iter().map(|id| arrive(&mut state, *id)).collect();
    assert_eq!(recorded, [vec![false; ids.len() - 32], vec![true; 32]].concat());
}

#[test]
fn the_return_of_a_host_that_others_avoid_is_an_event_also_among_many_arrivals() {
    let (mut state, ids) = restarted(60);
    let suspect = Standing { state: HostState::Suspect, reason: "no heartbeat".into(), ..Standing::default() };
    report::host_state(&mut state, ids[0], suspect, 1);
    assert!(arrive(&mut state, ids[0]));
}
