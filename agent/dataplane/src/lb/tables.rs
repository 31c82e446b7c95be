//! Places Maglev tables in map RINGS. Frontends with equal slots share one region.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use remuda_agent_model::action::{FleetRing, Frontend};
use remuda_ring::Ring;

use super::arena::Arena;
use super::held::Held;
use super::rings::{self, Kept, Rings};
use crate::bpf::{self, mapped::Mapped};

/// The first slot and the number of slots.
pub(super) type Region = (u32, u32);

/// The parts of the load balancer that a placement works on.
pub(super) struct Tables<'a> {
    pub(super) hash_seed: u32,
    pub(super) held: &'a Held,
    pub(super) rings: &'a Rings,
    pub(super) regions: &'a mut Arena,
    pub(super) map: &'a Mapped,
}

/// A frontend's table and its place.
#[derive(Clone)]
pub(super) struct Table {
    pub(super) region: Region,
    pub(super) ring: Arc<Ring>,
    /// The previous frontend of the batch has the same table.
    pub(super) is_repeated: bool,
}

/// The latest placement of a batch, which the other ports of a range reuse. It must be dropped before a region is released.
#[derive(Default)]
pub(super) struct Latest(Option<(Inputs, Option<Table>)>);

/// Everything that a table depends on, other than the backends' hosts, which do not change during a batch.
#[derive(PartialEq)]
struct Inputs {
    seed: u64,
    /// The backends that serve, that drain, and whose host is dead.
    members: [Vec<u32>; 3],
    fleet: Option<FleetRing>,
    before: Option<Region>,
    history: Option<Kept>,
}

impl Tables<'_> {
    /// Places the fleet's table, or the successor of the one at `before`. Returns `None` if the map is full.
    ///
    /// The caller gets a reference to the region, unless that is `referenced`, to which it already has one.
    pub(super) fn place(
        &mut self,
        frontend: &Frontend,
        before: Option<Region>,
        referenced: Region,
        latest: &mut Latest,
    ) -> Option<Table> {
        let inputs = Inputs {
            seed: rings::seed_of(self.hash_seed, frontend),
            members: [&frontend.backends, &frontend.draining, &frontend.silent].map(Vec::clone),
            fleet: frontend.ring.clone(),
            before,
            history: self.rings.history(frontend.id).cloned(),
        };
        if let Some((_, table)) = latest.0.as_ref().filter(|(earlier, _)| *earlier == inputs) {
            let table = Table { is_repeated: true, ..table.clone()? };
            return self.refer(table.region, referenced).map(|_| table);
        }
        let (ring, slots) = self.compute(frontend, before);
        let region = match self.find(&slots, before) {
            Some(region) => self.refer(region, referenced),
            None => self.write(&slots),
        };
        let table = region.map(|region| Table { region, ring: Arc::new(ring), is_repeated: false });
        latest.0 = Some((inputs, table.clone()));
        table
    }

    fn compute(&self, frontend: &Frontend, before: Option<Region>) -> (Ring, Vec<u64>) {
        let node_of = |id: u32| self.held.node_of(id);
        let ring = rings::of_fleet(self.hash_seed, frontend).unwrap_or_else(|| {
            let slots = before.and_then(|(base, count)| self.map.read(base, count));
            rings::next(self.hash_seed, frontend, slots.map(|slots| self.rings.behind(frontend, &slots, &node_of)))
        });
        let slots = rings::encoded(&ring, &rings::heard(&frontend.silent, &node_of));
        (ring, slots)
    }

    /// A region that has these slots, preferably `before`. Other tables usually differ in their first slot.
    fn find(&self, slots: &[u64], before: Option<Region>) -> Option<Region> {
        let count = slots.len() as u32;
        let has_slots = |base: &u32| {
            let words = self.map.words().get(*base as usize..).and_then(|rest| rest.get(..slots.len()));
            words.is_some_and(|words| words.iter().zip(slots).all(|(word, slot)| word.load(Ordering::Relaxed) == *slot))
        };
        let own = before.filter(|(_, len)| *len == count).map(|(base, _)| base);
        own.into_iter().chain(self.regions.in_use(count)).find(has_slots).map(|base| (base, count))
    }

    fn refer(&mut self, region: Region, referenced: Region) -> Option<Region> {
        (region == referenced || self.regions.share(region.0)).then_some(region)
    }

    /// If only released regions have room, waits until no program can read them. Many tables change when a host dies.
    fn write(&mut self, slots: &[u64]) -> Option<Region> {
        let count = slots.len() as u32;
        let mut base = self.regions.take(count, Instant::now());
        if base.is_none() && self.regions.has_resting() && bpf::wait_for_programs().is_ok() {
            self.regions.wake_all();
            base = self.regions.take(count, Instant::now());
        }
        base.filter(|base| self.map.write(*base, slots)).map(|base| (base, count))
    }
}
