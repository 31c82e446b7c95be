//! Keeps map WEIGHTS equal to the wanted weights, and reads what is new in map LOADS.

use std::collections::{BTreeMap, BTreeSet};

use remuda_abi::flow::tick;
use remuda_abi::load::{LOAD_ACCEPTED, Weight};
use remuda_agent_dataplane::{KernelError, LoadMaps};
use remuda_load::Samples;

/// A weight lasts this many ticks of about a second, and is renewed after half of them.
const WEIGHT_TICKS: u32 = 10;

pub(super) struct Maps {
    maps: LoadMaps,
    written: BTreeMap<u32, Weight>,
    /// The last reading, by key.
    totals: BTreeMap<u32, Samples>,
}

impl Maps {
    /// What an earlier agent's programs have counted is not new.
    pub(super) fn adopt(maps: LoadMaps) -> Result<Maps, KernelError> {
        let mut adopted = Maps { written: maps.weights()?.into_iter().collect(), totals: BTreeMap::new(), maps };
        adopted.read().map(|_| adopted)
    }

    /// Returns the new samples by key.
    pub(super) fn read(&mut self) -> Result<Vec<(u32, Samples)>, KernelError> {
        let totals = self.maps.loads()?.iter().map(|(key, load)| (*key, load.into())).collect();
        let before = std::mem::replace(&mut self.totals, totals);
        let new =
            self.totals.iter().map(|(key, totals)| (*key, totals.since(&before.get(key).copied().unwrap_or_default())));
        Ok(new.filter(|(_, samples)| *samples != Samples::default()).collect())
    }

    /// Removes the entries of unknown backends from map LOADS, and adds those that time the outside clients of `local` ones.
    pub(super) fn tidy(&mut self, is_known: impl Fn(u32) -> bool, local: &BTreeSet<u32>) -> Result<(), KernelError> {
        let gone = self.totals.extract_if(.., |key, _| !is_known(key & !LOAD_ACCEPTED));
        self.maps.remove_loads(&gone.map(|(key, _)| key).collect::<Vec<_>>())?;
        let mut missing = local.iter().map(|id| id | LOAD_ACCEPTED).filter(|key| !self.totals.contains_key(key));
        missing.try_for_each(|key| self.maps.add_load(key))
    }

    /// A full map does not stop the updates of its entries. What fails is tried again in the next call.
    pub(super) fn write(&mut self, wanted: &BTreeMap<u32, Weight>, now_ns: u64) -> Result<(), KernelError> {
        let gone: Vec<u32> = self.written.keys().copied().filter(|id| !wanted.contains_key(id)).collect();
        self.maps.remove_weights(&gone)?;
        gone.iter().for_each(|id| _ = self.written.remove(id));
        let (now, mut result) = (tick(now_ns), Ok(()));
        for (id, weight) in wanted {
            let until = |until_tick: u32| Weight::new(weight.current, weight.resting, until_tick, weight.group);
            let lasts = |held: &Weight| held.current == held.resting || held.until_tick > now + WEIGHT_TICKS / 2;
            if !self.written.get(id).map_or(result.is_err(), |held| *held == until(held.until_tick) && lasts(held)) {
                let set = self.maps.set_weight(*id, until(now + WEIGHT_TICKS));
                self.written.extend(set.is_ok().then_some((*id, until(now + WEIGHT_TICKS))));
                result = result.and(set);
            }
        }
        result
    }
}
