//! Enlarges the maps of frontends while the agent runs, so that a host allocates only about the memory that they need.

use std::collections::BTreeSet;

use remuda_abi::names::map;
use remuda_agent_model::action::Frontend;

use crate::bpf::on_demand::Feature;
use crate::bpf::{self, capacity, ring_map};
use crate::error::Attempt;
use crate::lb::balance::{self, Results};
use crate::{Kernel, KernelError};

/// Each step reloads the programs that read the map, so steps are few.
const FACTOR: u32 = 4;
/// The size of the smallest table, rounded up.
const TABLE_SLOTS: u32 = 4_096;

impl Kernel {
    /// Writes frontends, and enlarges the map if their tables do not fit.
    pub(crate) fn put_frontends(&mut self, frontends: &[&Frontend]) -> Result<Results, KernelError> {
        if let Err(error) = self.switch_to_pinned_rings() {
            // VIPs have no tables.
            let mut put = |frontend: &&Frontend| match frontend.key.is_inside() {
                true => balance::put_frontends(&mut self.lb(), &[frontend])?.into_iter().collect(),
                false => Err(KernelError::Unusable(error.to_string())),
            };
            return Ok(frontends.iter().map(&mut put).collect());
        }
        for feature in Feature::ALL {
            if let Err(error) = self.prepare(feature, frontends) {
                let mut put = |frontend: &&Frontend| match feature.is_used_by(frontend) {
                    false => self.put_frontends(&[frontend])?.into_iter().collect(),
                    true => Err(KernelError::Unusable(error.to_string())),
                };
                return Ok(frontends.iter().map(&mut put).collect());
            }
        }
        let results = balance::put_frontends(&mut self.lb(), frontends)?;
        balance::retry_without_room(frontends, results, |waiting| {
            let Some(slots) = self.wanted_ring_slots(waiting) else { return Ok(None) };
            if let Err(error) = self.grow_rings(slots) {
                tracing::warn!(%error, "cannot enlarge the map of Maglev tables; trying again with the next change");
                return Ok(None);
            }
            balance::put_frontends(&mut self.lb(), waiting).map(Some)
        })
    }

    /// Allocates the maps of a feature for the first frontend that uses it.
    fn prepare(&mut self, feature: Feature, frontends: &[&Frontend]) -> Result<(), KernelError> {
        if self.allocated.contains(&feature) || !frontends.iter().any(|frontend| feature.is_used_by(frontend)) {
            return Ok(());
        }
        self.seen = None;
        self.programs.serve_feature(feature, &self.maps)?;
        self.renew_filters()?;
        self.allocated.push(feature);
        Ok(())
    }

    /// The next size of map RINGS, if it must and may grow. With half of it free, all tables can change at once when a host dies.
    fn wanted_ring_slots(&self, waiting: &[&Frontend]) -> Option<u32> {
        let table = |frontend: &&Frontend| frontend.ring.as_ref().map_or(frontend.id, |ring| ring.0.frontend_id);
        let tables = waiting.iter().map(table).collect::<BTreeSet<u32>>().len() as u32;
        let needed =
            self.balance.used_ring_slots().saturating_add(tables.saturating_mul(TABLE_SLOTS)).saturating_mul(2);
        let (size, limit) = (self.balance.ring_slots(), self.balance.ring_slots_max);
        (size < limit && (tables > 0 || needed > size)).then(|| needed.max(size.saturating_mul(FACTOR)).min(limit))
    }

    fn grow_rings(&mut self, slots: u32) -> Result<(), KernelError> {
        let size = self.balance.ring_slots();
        if ring_map::prepare(&self.pins, slots)? == size {
            // The kernel has no memory for it. From now on the map is reported as full at this size.
            self.balance.ring_slots_max = size;
            return Ok(());
        }
        self.has_stale_rings = true;
        self.switch_to_pinned_rings()
    }

    /// No table may change until this succeeds, because programs may read either map.
    fn switch_to_pinned_rings(&mut self) -> Result<(), KernelError> {
        if !self.has_stale_rings {
            return Ok(());
        }
        let what = || "switch the programs to a larger map of Maglev tables";
        let pinned = bpf::open_pinned(&self.pins.map(map::RINGS)).attempt(what)?;
        capacity::redirect(aya::maps::IterableMap::map(&self.maps.rings), &pinned).attempt(what)?;
        // A driver that rejects the new XDP program loses the old one, which the next observation must find.
        self.seen = None;
        self.programs.reload_stale()?;
        self.renew_filters()?;
        // It is not available with `nohz_full`. An old program could then drop the one packet that it is handling.
        let _ = bpf::wait_for_programs();
        self.balance.extend_rings(&self.maps)?;
        self.has_stale_rings = false;
        Ok(())
    }
}
