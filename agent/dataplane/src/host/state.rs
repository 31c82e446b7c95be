//! The parts of the dataplane that host and endpoint setup work on.

use std::collections::{BTreeMap, HashMap};

use remuda_abi::next_hop::NextHop;
use remuda_agent_model::options::{FlowRates, Xdp};

use crate::bpf::maps::Maps;
use crate::bpf::programs::Programs;
use crate::interfaces::Interfaces;
use crate::netlink::Netlink;
use crate::overlay::state::OverlayState;
use crate::overlay::xdp::Uplink;
use crate::settings::Record;

/// Borrowed from the `Kernel` for the duration of one operation.
pub(crate) struct HostState<'a> {
    pub(crate) node_id: u16,
    pub(crate) maps: &'a mut Maps,
    pub(crate) programs: &'a mut Programs,
    pub(crate) netlink: &'a mut Netlink,
    pub(crate) record: &'a mut Record,
    pub(crate) options_uplinks: &'a [String],
    /// None = the uplinks are those of the host's settings.
    pub(crate) interfaces: Option<&'a Interfaces>,
    pub(crate) flow_rates: FlowRates,
    pub(crate) xdp_wanted: Xdp,
    pub(crate) xdp: &'a mut BTreeMap<String, Uplink>,
    pub(crate) ways: &'a mut HashMap<u32, NextHop>,
}

impl HostState<'_> {
    pub(super) fn overlay(&mut self) -> OverlayState<'_> {
        OverlayState {
            node_id: self.node_id,
            maps: self.maps,
            programs: self.programs,
            netlink: self.netlink,
            xdp_wanted: self.xdp_wanted,
            xdp: self.xdp,
            ways: self.ways,
        }
    }

    pub(super) fn uplinks(&self) -> Vec<String> {
        self.record.host.as_ref().map_or_else(|| self.options_uplinks.to_vec(), |h| h.uplinks.clone())
    }
}
