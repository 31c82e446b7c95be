//! Checks for published ports that do not take every packet addressed to them
//! ([`FRONTEND_GUARDED`](remuda_abi::frontend::FRONTEND_GUARDED)).

use crate::{
    lb::handover,
    packet::{parse::Flow, width::Width},
    tables::Tables,
};
use remuda_abi::{
    flow::{FlowKey, KEY_ORIGINAL},
    frontend::{FRONTEND_BOUND, FRONTEND_OUTBOUND, Frontend},
};

/// Does the port answer at this address?
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn answers_at<W: Width>(frontend: &Frontend, ip_be: W::Addr) -> bool {
    frontend.flags & FRONTEND_BOUND == 0 || W::frontend_address(ip_be) == frontend.host_ip_be
}

/// Does a packet from outside belong to the host's stack, although it has the frontend's port number?
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn is_for_host<W: Width, T: Tables>(t: &T, vni: u32, frontend: &Frontend, flow: &Flow<W>) -> bool {
    if !answers_at::<W>(frontend, flow.ip.dst_be) || handover::is_for_host(t, frontend, flow) {
        return true;
    }
    frontend.flags & FRONTEND_OUTBOUND != 0
        && t.is_outbound(&FlowKey {
            vni,
            src_be: W::frontend_address(flow.ip.src_be),
            dst_be: W::frontend_address(flow.ip.dst_be),
            src_port_be: flow.src_port_be(),
            dst_port_be: flow.dst_port_be(),
            proto: flow.ip.proto,
            direction: KEY_ORIGINAL,
            pad: 0,
        })
}
