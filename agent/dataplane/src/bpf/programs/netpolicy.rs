//! The stages of network policy and their flow maps, which a host loads and allocates only when it first has a policy.

use aya::maps::{Map, MapInfo};
use aya::programs::ProgramInfo;
use remuda_abi::names::map;
use remuda_abi::netpolicy::{HOST_POLICY, cache_sets};
use remuda_abi::stage::Stage;

use super::fingerprint::{Build, MapIds};
use super::{Programs, give_back_memory, has_pinned_ipv6};
use crate::bpf::pins::{Pins, remove_if_there};
use crate::bpf::{capacity, layout};
use crate::error::KernelError;

/// Whether an earlier agent left policy switched on. Its stages must then be there before any link is renewed.
pub(super) fn is_enforced(pins: &Pins) -> bool {
    layout::pinned_host(pins).is_some_and(|host| host.flags & HOST_POLICY != 0)
}

/// The maps of one address family that are allocated with its stages, and their sizes.
pub(super) fn flow_maps(is_v6: bool, flows: u32) -> [(&'static str, u32); 2] {
    let (table, cache) =
        if is_v6 { (map::POLICY_FLOWS6, map::POLICY_CACHE6) } else { (map::POLICY_FLOWS4, map::POLICY_CACHE4) };
    [(table, flows), (cache, cache_sets(flows))]
}

/// Unpins each cache unless the pinned program that reads it matches this build and the pinned maps. Another build's
/// entries may have another layout, and entries of another epoch map could become valid again. The earlier agent's
/// programs keep a discarded cache until they are replaced.
pub(super) fn discard_stale_caches(pins: &Pins, build: &Build) -> Result<(), KernelError> {
    let pinned_id = |name: &str| MapInfo::from_pin(pins.map(name)).ok().map(|info| (name.to_owned(), info.id()));
    let maps: MapIds = map::ALL.iter().copied().filter_map(pinned_id).collect();
    let (has_v6, has_policy) = (has_pinned_ipv6(pins), is_enforced(pins));
    for (cache, reader) in [(map::POLICY_CACHE4, Stage::PolicyCheck), (map::POLICY_CACHE6, Stage::PolicyCheckV6)] {
        let name = reader.program();
        let is_current = reader.is_needed(has_v6, has_policy)
            && ProgramInfo::from_pin(pins.program(name)).is_ok_and(|info| build.matches(name, &info, &maps));
        if !is_current {
            remove_if_there(&pins.map(cache))?;
        }
    }
    Ok(())
}

impl Programs {
    /// Call this before enabling policy enforcement.
    pub(crate) fn serve_policy(&mut self) -> Result<(), KernelError> {
        let is_missing = |this: &Programs, stage: Stage| {
            stage.is_policy() && stage.is_needed(this.has_v6, true) && !this.is_loaded(stage.program())
        };
        let missing: Vec<Stage> = Stage::all().filter(|stage| is_missing(self, *stage)).collect();
        if self.has_policy && missing.is_empty() {
            return Ok(());
        }
        self.has_policy = false;
        for stage in missing {
            for (name, entries) in flow_maps(stage.is_v6(), self.flows) {
                self.allocate(name, entries)?;
            }
            self.load_program(stage.program())?;
        }
        let has_v6 = self.has_v6;
        self.put_stages(|stage| stage.is_policy() && stage.is_needed(has_v6, true))?;
        self.has_policy = true;
        give_back_memory();
        Ok(())
    }

    pub(super) fn allocate(&mut self, name: &'static str, entries: u32) -> Result<(), KernelError> {
        let Some(Map::HashMap(idle) | Map::Array(idle)) = self.ebpf.map(name) else {
            return Err(KernelError::Unusable(format!("the embedded eBPF object has no map {name}")));
        };
        capacity::replace_idle(name, idle, &self.pins, &mut self.pinned, entries)
    }

    /// Releases the policy stages of an earlier agent that this one does not need, and with them their flow maps.
    pub(super) fn release_unused_policy(&mut self) -> Result<(), KernelError> {
        for stage in Stage::all() {
            if stage.is_policy() && !stage.is_needed(self.has_v6, self.has_policy) {
                // It fails if the slot is empty.
                let _ = self.stages.clear_index(&stage.index());
                remove_if_there(&self.pins.program(stage.program()))?;
            }
        }
        Ok(())
    }
}
