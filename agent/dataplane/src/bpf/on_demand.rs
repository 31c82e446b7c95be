//! The maps that have one entry until the first frontend uses their feature. Once allocated, they stay.

use aya::maps::{IterableMap, MapData, MapInfo};
use remuda_abi::clients::CLIENT_SETS;
use remuda_abi::frontend::Policy;
use remuda_abi::handover::{HANDOVER_MAX, HANDOVER_OPEN_MAX};
use remuda_abi::names::map;
use remuda_abi::policy::AFFINITIES_MAX;
use remuda_agent_model::action::Frontend;

use super::maps::Maps;
use super::pins::Pins;

/// The size of a map that is not in use.
pub(crate) const IDLE: u32 = 1;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Feature {
    Handover,
    Affinity,
}

impl Feature {
    pub(crate) const ALL: [Feature; 2] = [Feature::Handover, Feature::Affinity];

    pub(crate) fn is_used_by(self, frontend: &Frontend) -> bool {
        match self {
            Feature::Handover => frontend.settings.port_handover.is_some(),
            Feature::Affinity => frontend.settings.policy == Policy::Source,
        }
    }

    /// Its maps with their full sizes, in the order of their allocation.
    pub(super) fn sizes(self) -> [(&'static str, u32); 2] {
        match self {
            Feature::Handover => [(map::HANDOVER_OPEN, HANDOVER_OPEN_MAX as u32), (map::HANDOVER, HANDOVER_MAX as u32)],
            Feature::Affinity => [(map::AFFINITY, AFFINITIES_MAX), (map::CLIENTS, CLIENT_SETS)],
        }
    }

    /// The same maps.
    pub(super) fn maps(self, maps: &Maps) -> [&MapData; 2] {
        match self {
            Feature::Handover => maps.handover.each_ref().map(IterableMap::map),
            Feature::Affinity => [maps.affinity.map(), maps.clients.map()],
        }
    }

    pub(crate) fn is_allocated(self, pins: &Pins) -> bool {
        let [_, (last, _)] = self.sizes();
        MapInfo::from_pin(pins.map(last)).is_ok_and(|info| info.max_entries() > IDLE)
    }

    pub(super) fn sizes_at_start(self, pins: &Pins) -> [(&'static str, u32); 2] {
        let is_allocated = self.is_allocated(pins);
        self.sizes().map(|(name, entries)| (name, if is_allocated { entries } else { IDLE }))
    }
}
