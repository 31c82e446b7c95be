//! Encodes backends and the settings of frontends as the maps store them.

use std::borrow::Cow;

use remuda_abi::frontend::{
    BACKEND_DRAINING, BACKEND_HOST_NETWORK, BACKEND_LOCAL, Backend as BackendValue, FRONTEND_BOUND, FRONTEND_BY_PORT,
    FRONTEND_DEDICATED, FRONTEND_DSR, FRONTEND_ELSEWHERE, FRONTEND_FIREWALL, FRONTEND_HERE, FRONTEND_OFF_OVERLAY,
    FRONTEND_RANGES,
};
use remuda_agent_model::action::{Backend, Frontend, FrontendKey};

use crate::bpf::entries::be;

pub(super) fn backend_value(backend: &Backend, own_node_id: u16) -> BackendValue {
    let flag = |is_set: bool, flag: u32| if is_set { flag } else { 0 };
    BackendValue {
        ip_be: be(backend.ip),
        node_underlay_ip_be: be(backend.node_underlay_ip),
        endpoint_id: backend.endpoint_id,
        port_be: backend.port.to_be(),
        node_id: backend.node_id,
        flags: flag(backend.node_id == own_node_id, BACKEND_LOCAL)
            | flag(backend.host_network, BACKEND_HOST_NETWORK)
            | flag(backend.draining, BACKEND_DRAINING),
    }
}

pub(super) fn flags_of(frontend: &Frontend) -> u16 {
    let by_port = if frontend.by_port { FRONTEND_BY_PORT } else { 0 };
    let dsr = if frontend.settings.dsr { FRONTEND_DSR } else { 0 };
    let ranges = if frontend.settings.ranges.is_empty() { 0 } else { FRONTEND_RANGES };
    let is_here = frontend.settings.is_local || matches!(frontend.key, FrontendKey::HostPort { .. });
    let here = if is_here { FRONTEND_HERE } else { 0 };
    let dedicated = if matches!(frontend.key, FrontendKey::External { .. }) { FRONTEND_DEDICATED } else { 0 };
    let bound = if frontend.settings.host_ip.is_some() { FRONTEND_BOUND } else { 0 };
    let firewall = if frontend.settings.host_firewall { FRONTEND_FIREWALL } else { 0 };
    let elsewhere = if frontend.settings.is_elsewhere { FRONTEND_ELSEWHERE } else { 0 };
    let wakes = if frontend.settings.wakes { remuda_abi::frontend::FRONTEND_WAKES } else { 0 };
    let off_overlay = if frontend.settings.is_off_overlay { FRONTEND_OFF_OVERLAY } else { 0 };
    let handover = frontend.settings.port_handover.map_or(0, super::port_handover::flags);
    handover | wakes | off_overlay | by_port | dsr | ranges | here | bound | firewall | dedicated | elsewhere
}

/// The frontend with only the backends that outside clients reach.
pub(super) fn for_outside(frontend: &Frontend) -> Cow<'_, Frontend> {
    let Some(members) = &frontend.settings.outside else { return Cow::Borrowed(frontend) };
    Cow::Owned(Frontend { backends: members.backends.clone(), draining: members.draining.clone(), ..frontend.clone() })
}
