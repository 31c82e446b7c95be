//! Who may begin another flow: what a flood is held to. Packets of flows that have begun are never asked.

use crate::{packet::width::Width, tables::Tables};
use remuda_abi::{
    addr::Ip6,
    admission::Budget,
    counter::DropReason,
    host::Host,
    sources::{KIND_BUDGET, KIND_RATE, KIND_V6, SourceKey},
};

/// The key of an outside client in map SOURCES.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn source_key<W: Width>(client_be: W::Addr, frontend_id: u32, kind: u32) -> SourceKey {
    let tuple = W::socket_tuple(client_be, W::NONE, 0, 0);
    let [first, second, ..] = tuple.words;
    match tuple.is_v6 {
        true => SourceKey::new(Ip6::of_words_be([first, second, 0, 0]).high, frontend_id, kind | KIND_V6),
        false => SourceKey::new(first.into(), frontend_id, kind),
    }
}

/// Whether a new flow would exceed the frontend's `client_rate`. Otherwise it is counted.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn exceeds_rate<W: Width, T: Tables>(t: &T, client_be: W::Addr, frontend_id: u32, rate: u32) -> bool {
    rate != 0 && !t.is_within_rate(source_key::<W>(client_be, frontend_id, KIND_RATE), rate)
}

/// Whether the frontend's budget has no room for a new flow of this client. Otherwise it is counted.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn exceeds_budget<W: Width, T: Tables>(t: &T, host: &Host, client_be: W::Addr, frontend_id: u32) -> bool {
    let cost_ns = host.frontend_flow_cost_ns;
    cost_ns != 0 && !t.admits_fairly(source_key::<W>(client_be, frontend_id, KIND_BUDGET), cost_ns)
}

/// Applies the budget of a frontend to a new flow from outside, without fair admission.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn from_outside<T: Tables>(t: &T, host: &Host, frontend_id: u32) -> Result<(), DropReason> {
    let cost_ns = host.frontend_flow_cost_ns;
    if cost_ns != 0 && !t.admits(Budget::Frontend, frontend_id, cost_ns) {
        return Err(DropReason::FrontendFlooded);
    }
    Ok(())
}

/// An endpoint begins a flow that needs entries in tables it shares with others.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn from_endpoint<T: Tables>(t: &T, host: &Host, endpoint_id: u32) -> Result<(), DropReason> {
    let cost_ns = host.endpoint_flow_cost_ns;
    if cost_ns != 0 && !t.admits(Budget::Endpoint, endpoint_id, cost_ns) {
        return Err(DropReason::EndpointFloods);
    }
    Ok(())
}
