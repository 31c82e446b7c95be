//! Reports new flows from outside, and counts the outcomes of TCP connections per backend.

use crate::{
    conntrack::state,
    packet::{ETH_IPV4, width::Width},
    tables::{Addresses, Tables, TablesOf},
};
use remuda_abi::{
    addr::PROTO_TCP,
    event::EventKind,
    flow::{FlowKey, FlowState},
    host::HOST_TELLS_FLOWS,
    outcome::{Outcome, OutcomeKey},
    traffic::Failure,
};

/// A conntrack entry was created. `opens` is false for a packet in the middle of a connection.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(super) fn began<W: Width, T: TablesOf<W>>(t: &T, key: &FlowKey<W::Addr>, opens: bool) {
    if opens {
        note::<W, T>(t, key, Outcome::Began);
    }
    if t.host().is_some_and(|host| host.flags & HOST_TELLS_FLOWS != 0) {
        Addresses::<W>::tell(t, EventKind::FlowBegan, key);
    }
}

/// The backend sent a reset while the flow was in `flow_state`.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(super) fn failed<W: Width, T: Tables>(t: &T, key: &FlowKey<W::Addr>, flow_state: u8, why: Failure) {
    // A backend cannot know a flow that began with another one.
    if !state::is(flow_state, FlowState::Kept) {
        note::<W, T>(t, key, if why == Failure::Refused { Outcome::Refused } else { Outcome::Reset });
    }
}

/// `key` is the flow's conntrack key, whose source is the backend.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(super) fn note<W: Width, T: Tables>(t: &T, key: &FlowKey<W::Addr>, outcome: Outcome) {
    if key.proto == PROTO_TCP {
        let is_v6 = W::ETHER_TYPE != ETH_IPV4;
        t.note_outcome(&OutcomeKey::of_family(W::last_word(key.src_be), key.src_port_be, is_v6), outcome);
    }
}
