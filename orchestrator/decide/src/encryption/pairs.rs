//! The pairs of hosts that have no WireGuard session.

use remuda_api::encryption::HostReport;
use remuda_api::resource::HostState;

use super::{lacks_only_next_key, report, running};
use crate::state::{Node, State};

/// Two running hosts. The first one reported the other.
pub(super) type Pair<'a> = (&'a Node, &'a Node);

/// Pairs without a session on the device in use. A host that cannot encrypt is reported on its own instead.
pub(super) fn unconnected(state: &State) -> impl Iterator<Item = Pair<'_>> {
    running(state).flat_map(|node| unconnected_of(state, node))
}

/// The part of [`unconnected`] that one host reports.
pub(super) fn unconnected_of<'a>(state: &'a State, node: &'a Node) -> impl Iterator<Item = Pair<'a>> {
    of_host(
        state,
        node,
        |report| &report.unconnected,
        |state, id| has_no_error(state, id) || lacks_only_next_key(state, id),
    )
}

/// The pairs that would lose their traffic by the switch. Two hosts behind NAT have none in clear text either.
pub(super) fn blocking(state: &State) -> impl Iterator<Item = Pair<'_>> {
    unconnected(state).filter(|pair| !is_behind_nat(state, pair.0.id) || !is_behind_nat(state, pair.1.id))
}

/// The pairs that would lose their traffic by the change to the next keys.
pub(super) fn unprepared(state: &State) -> impl Iterator<Item = Pair<'_>> {
    running(state).flat_map(|node| of_host(state, node, |report| &report.unprepared, has_no_error))
}

/// Whether another host receives its packets from an address that is not its own.
pub(super) fn is_behind_nat(state: &State, node_id: u32) -> bool {
    state.live.values().filter_map(|live| live.encryption.as_ref()).any(|report| report.translated.contains(&node_id))
}

fn has_no_error(state: &State, node_id: u32) -> bool {
    report(state, node_id).is_none_or(|report| report.error.is_empty())
}

/// The pairs in one list of a host's report, as far as both hosts have the device that the list is about.
fn of_host<'a>(
    state: &'a State,
    node: &'a Node,
    list: fn(&HostReport) -> &Vec<u32>,
    has_device: fn(&State, u32) -> bool,
) -> impl Iterator<Item = Pair<'a>> {
    let ids = report(state, node.id).filter(|_| has_device(state, node.id)).into_iter().flat_map(list);
    let ids =
        ids.filter(move |id| **id != node.id && state.host_state(**id) != HostState::Dead && has_device(state, **id));
    // Hosts without a common address family have no traffic in clear text either, and are reported on their own.
    ids.filter_map(move |id| Some((node, &**state.nodes.get(id)?)))
        .filter(|(one, other)| !one.lacks_common_family(other))
}
