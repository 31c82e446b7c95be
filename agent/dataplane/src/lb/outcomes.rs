//! The maps that count the outcomes of connections per backend.

use std::os::fd::OwnedFd;

use remuda_abi::names::map;
use remuda_abi::outcome::{OutcomeKey, Outcomes};

use crate::bpf::maps::Raw;
use crate::bpf::pins::Pins;
use crate::bpf::{self, batch};
use crate::error::{Attempt, KernelError};

/// A handle that works without the lock on the dataplane. Addresses are in network order.
pub struct OutcomeMaps {
    watched: OwnedFd,
    outcomes: OwnedFd,
}

impl OutcomeMaps {
    pub(crate) fn open(pins: &Pins) -> Result<OutcomeMaps, KernelError> {
        let open = |name: &str| bpf::open_pinned(&pins.map(name)).attempt(|| format!("open map {name}"));
        Ok(OutcomeMaps { watched: open(map::WATCHED)?, outcomes: open(map::OUTCOMES)? })
    }

    /// The addresses that are counted, including those that an earlier agent wrote.
    pub fn watched(&self) -> Result<Vec<u32>, KernelError> {
        let all = batch::all::<u32, Raw<Outcomes>>(&self.watched).attempt(|| "read map WATCHED")?;
        Ok(all.into_iter().map(|(ip_be, _)| ip_be).collect())
    }

    /// Counts the connections to an address. Entries that exist keep their endpoint and flags until they are removed.
    pub fn watch(&self, ip_be: u32, endpoint_id: u32, flags: u32) -> Result<(), KernelError> {
        let first = Raw(Outcomes { endpoint_id, flags, ..Outcomes::default() });
        bpf::update(&self.watched, &ip_be, &first).attempt(|| "add a backend to map WATCHED")
    }

    pub fn unwatch(&self, ip_be: u32) -> Result<(), KernelError> {
        first_error(batch::remove(&self.watched, &[ip_be])).attempt(|| "remove a backend from map WATCHED")
    }

    pub fn read(&self) -> Result<Vec<(OutcomeKey, Outcomes)>, KernelError> {
        let all = batch::all::<Raw<OutcomeKey>, Raw<Outcomes>>(&self.outcomes).attempt(|| "read map OUTCOMES")?;
        Ok(all.into_iter().map(|(key, outcomes)| (key.0, outcomes.0)).collect())
    }

    pub fn remove(&self, keys: &[OutcomeKey]) -> Result<(), KernelError> {
        let keys: Vec<_> = keys.iter().copied().map(Raw).collect();
        first_error(batch::remove(&self.outcomes, &keys)).attempt(|| "remove entries from map OUTCOMES")
    }
}

pub(super) fn first_error(refused: batch::Refused) -> std::io::Result<()> {
    refused.into_iter().next().map_or(Ok(()), |(_, error)| Err(error))
}
