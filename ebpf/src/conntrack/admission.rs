//! Who may begin another flow: what a flood is held to. Packets of flows that have begun are never asked.

use crate::tables::Tables;
use remuda_abi::{admission::Budget, counter::DropReason, host::Host};

/// A flow from outside begins at a backend of this host.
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
