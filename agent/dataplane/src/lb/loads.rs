//! The maps of adaptive balancing.

use std::os::fd::OwnedFd;

use remuda_abi::load::{Load, Weight};
use remuda_abi::names::map;

use super::outcomes::first_error;
use crate::bpf::maps::Raw;
use crate::bpf::pins::Pins;
use crate::bpf::{self, batch};
use crate::error::{Attempt, KernelError};

/// A handle that works without the lock on the dataplane.
pub struct LoadMaps {
    weights: OwnedFd,
    loads: OwnedFd,
}

impl LoadMaps {
    pub(crate) fn open(pins: &Pins) -> Result<LoadMaps, KernelError> {
        let open = |name: &str| bpf::open_pinned(&pins.map(name)).attempt(|| format!("open map {name}"));
        Ok(LoadMaps { weights: open(map::WEIGHTS)?, loads: open(map::LOADS)? })
    }

    pub fn weights(&self) -> Result<Vec<(u32, Weight)>, KernelError> {
        let all = batch::all::<u32, Raw<Weight>>(&self.weights).attempt(|| "read map WEIGHTS")?;
        Ok(all.into_iter().map(|(id, weight)| (id, weight.0)).collect())
    }

    pub fn set_weight(&self, backend_id: u32, weight: Weight) -> Result<(), KernelError> {
        bpf::update(&self.weights, &backend_id, &Raw(weight)).attempt(|| "add a backend to map WEIGHTS")
    }

    pub fn remove_weights(&self, backend_ids: &[u32]) -> Result<(), KernelError> {
        first_error(batch::remove(&self.weights, backend_ids)).attempt(|| "remove backends from map WEIGHTS")
    }

    pub fn loads(&self) -> Result<Vec<(u32, Load)>, KernelError> {
        let all = batch::all::<u32, Raw<Load>>(&self.loads).attempt(|| "read map LOADS")?;
        Ok(all.into_iter().map(|(key, load)| (key, load.0)).collect())
    }

    /// Starts to count under `key`, from zero.
    pub fn add_load(&self, key: u32) -> Result<(), KernelError> {
        bpf::update(&self.loads, &key, &Raw(Load::default())).attempt(|| "add a backend to map LOADS")
    }

    pub fn remove_loads(&self, keys: &[u32]) -> Result<(), KernelError> {
        first_error(batch::remove(&self.loads, keys)).attempt(|| "remove backends from map LOADS")
    }
}
