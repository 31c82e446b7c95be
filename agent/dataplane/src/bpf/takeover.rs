//! How this build's maps take the place of another build's while packets flow.
//!
//! A map that differs is made anew beside the old one, which the attached programs go on using. When this build's
//! programs are verified, the new map gets the old one's entries, the programs are replaced in their links, and the new map
//! takes the old one's name. An agent killed at any point of it leaves working programs, whose maps live as long as they
//! do; the next agent begins again.

use std::fs;
use std::io;

use aya::EbpfLoader;
use aya::maps::MapType;
use remuda_abi::names::map;

use super::capacity::{FLOW_MAPS, FLOW_MAPS6};
use super::layout::{Fate, Layout, Layouts, fate, fit};
use super::pins::{Pins, remove_if_there};
use super::{flow_slots, trial};
use crate::bpf;
use crate::error::{Attempt, KernelError};

/// Entries read in one call.
const AT_ONCE: u32 = 4096;
/// `enum` of linux/bpf.h: an entry that is there stays as it is.
const BPF_NOEXIST: u64 = 1;

/// The maps that are to be replaced.
pub(crate) struct Takeover {
    pins: Pins,
    changes: Vec<Change>,
}

struct Change {
    name: &'static str,
    found: Layout,
    wanted: Layout,
}

impl Takeover {
    /// Tells the loader where each map is, or is to be.
    pub(crate) fn begin(loader: &mut EbpfLoader<'_>, pins: &Pins, layouts: &Layouts) -> Result<Takeover, KernelError> {
        let mut changes = Vec::new();
        for (name, wanted) in layouts {
            let next = pins.next_map(name);
            let found = Layout::of_pin(&pins.map(name)).filter(|found| fate(*found, *wanted) != Fate::Kept);
            // Left by an agent that was killed. Programs may hand on to others by it: an array of them is emptied when
            // nobody in user space knows it any more.
            let is_in_use = wanted.kind == MapType::ProgramArray && Layout::of_pin(&next) == Some(*wanted);
            if found.is_none() || !is_in_use {
                remove_if_there(&next)?;
            }
            loader.map_pin_path(name, if found.is_some() { next } else { pins.map(name) });
            if let Some(found) = found {
                tracing::info!("migrating map {name} from {found} to {wanted}");
                changes.push(Change { name, found, wanted: *wanted });
            }
        }
        if changes.iter().any(|change| FLOW_MAPS.contains(&change.name) || FLOW_MAPS6.contains(&change.name)) {
            tracing::warn!(
                "replacing the conntrack tables; a connection that opens meanwhile can take a second longer"
            );
        }
        Ok(Takeover { pins: pins.clone(), changes })
    }

    /// Gives the new maps what the old ones hold: to be called right before the programs are replaced.
    pub(crate) fn copy(&self, layouts: &Layouts) {
        let is_rebuilt = |change: &Change| [map::FLOW_SLOTS4, map::FLOW_SLOTS6].contains(&change.name);
        self.changes
            .iter()
            .filter(|change| fate(change.found, change.wanted) == Fate::Copied && !is_rebuilt(change))
            .for_each(|c| self.tell(c, 0));
        let is_migrated = |name: &str| self.changes.iter().any(|change| change.name == name);
        let pin = |name: &str| if is_migrated(name) { self.pins.next_map(name) } else { self.pins.map(name) };
        if let Err(error) = flow_slots::rebuild(layouts, is_migrated, pin) {
            tracing::warn!(%error, "cannot index the migrated conntrack entries; they stay until they expire");
        }
    }

    /// Adds flows that began in the old maps until their programs were replaced, and lets the old maps go.
    pub(crate) fn finish(self) -> Result<(), KernelError> {
        let is_of_flows = |change: &&Change| {
            let tables = [&FLOW_MAPS[..], &FLOW_MAPS6, &[map::POLICY_FLOWS4, map::POLICY_FLOWS6]].concat();
            (tables.contains(&change.name) || change.wanted.kind == MapType::LruHash)
                && fate(change.found, change.wanted) == Fate::Copied
        };
        self.changes.iter().filter(is_of_flows).for_each(|change| self.tell(change, BPF_NOEXIST));
        for Change { name, .. } in &self.changes {
            let (next, path) = (self.pins.next_map(name), self.pins.map(name));
            fs::rename(&next, &path).attempt(|| format!("rename {} to {}", next.display(), path.display()))?;
        }
        Ok(())
    }

    /// Entries that are lost cost no packet: the agent writes its own again, and sockets know their flows.
    fn tell(&self, change: &Change, flags: u64) {
        let name = change.name;
        match self.copy_entries(change, flags) {
            Ok((count, 0)) => tracing::debug!(count, "migrated the entries of map {name}"),
            Ok((_, refused)) => tracing::warn!("{refused} entries of map {name} did not fit into the new map"),
            Err(error) => tracing::warn!(%error, "cannot migrate the entries of map {name}"),
        }
    }

    /// How many there were, and how many of them the new map refused.
    fn copy_entries(&self, change: &Change, flags: u64) -> io::Result<(usize, usize)> {
        let Change { name, found, wanted } = change;
        let old = bpf::open_pinned(&self.pins.map(name))?;
        let new = bpf::open_pinned(&self.pins.next_map(name))?;
        let (mut count, mut refused, mut place) = (0, 0, Some(bpf::Place::default()));
        while let Some(from) = place {
            let (key_bytes, value_bytes) = (found.key_bytes as usize, found.value_bytes as usize);
            let (keys, values, next) = trial::read_batch(&old, from, AT_ONCE, (key_bytes, value_bytes))?;
            for (key, value) in keys.chunks_exact(key_bytes).zip(values.chunks_exact(value_bytes)) {
                count += 1;
                match trial::put(&new, key, &fit(value, wanted.value_bytes as usize), flags) {
                    Err(error) if error.raw_os_error() != Some(libc::EEXIST) => refused += 1,
                    _ => {}
                }
            }
            place = next;
        }
        Ok((count, refused))
    }
}
