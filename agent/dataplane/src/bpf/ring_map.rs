//! Map RINGS, the arena of all rings: how large it is.
//!
//! The size of a map is fixed when it is made. A larger one takes the place of a smaller when an agent starts or needs room: it is
//! made beside it with the same content, pinned in its place, and the programs are then renewed in their links as at
//! every start. Programs that still read the old one find the same slots there, so no packet waits.

use std::fs;

use aya::maps::MapInfo;
use remuda_abi::names::map;

use super::mapped::Mapped;
use super::pins::{Pins, remove_if_there};
use crate::bpf;
use crate::error::{Attempt, KernelError};

/// The smallest and the largest arena: a ring of the largest size and the one that follows it; 128 Mi slots.
pub const ARENA_BYTES_MIN: u64 = 1 << 20;
pub const ARENA_BYTES_MAX: u64 = 1 << 30;
/// Unless said otherwise, this part of a host's memory, within these limits: 4 GiB of memory have room for 1,024 rings
/// of the smallest size.
const MEMORY_PARTS: u64 = 128;
const DEFAULT_BYTES_MIN: u64 = 8 << 20;
const DEFAULT_BYTES_MAX: u64 = 64 << 20;
const SLOT_BYTES: u64 = size_of::<u64>() as u64;

/// How many slots the arena of a host with so much memory has; `asked` is what its operator said.
pub(crate) fn arena_slots(asked_bytes: Option<u64>, memory_bytes: u64) -> u32 {
    let usual = || (memory_bytes / MEMORY_PARTS).clamp(DEFAULT_BYTES_MIN, DEFAULT_BYTES_MAX);
    let bytes = asked_bytes.unwrap_or_else(usual).clamp(ARENA_BYTES_MIN, ARENA_BYTES_MAX);
    (bytes / SLOT_BYTES) as u32
}

/// The size the map is to be loaded with: `wanted`, or what the pinned one has if that is more. A smaller one that is
/// pinned is replaced before; where the kernel has no memory for that, it stays.
pub(crate) fn prepare(pins: &Pins, wanted: u32) -> Result<u32, KernelError> {
    let path = pins.map(map::RINGS);
    let Ok(info) = MapInfo::from_pin(&path) else { return Ok(wanted) };
    let held = info.max_entries();
    if held >= wanted {
        return Ok(held);
    }
    let what = || format!("grow map {} from {held} to {wanted} slots", path.display());
    let old = bpf::open_pinned(&path).attempt(what)?;
    let new = match bpf::create_mappable_array(map::RINGS, SLOT_BYTES as u32, wanted) {
        Ok(new) => new,
        Err(error) => {
            tracing::warn!(%error, "{}; keeping the current size", what());
            return Ok(held);
        }
    };
    Mapped::open(&new, wanted)?.write(0, &Mapped::open(&old, held)?.read(0, held).unwrap_or_default());
    let beside = pins.next_map(map::RINGS);
    // One that a dying agent left is in the way.
    remove_if_there(&beside)?;
    bpf::pin(&new, &beside).attempt(what)?;
    fs::rename(&beside, &path).attempt(what)?;
    tracing::info!(slots = wanted, "enlarged the ring arena");
    Ok(wanted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_arena_is_a_part_of_memory_unless_somebody_says() {
        let slots = |asked, memory_gib: u64| (u64::from(arena_slots(asked, memory_gib << 30)) * SLOT_BYTES) >> 20;
        assert_eq!([slots(None, 0), slots(None, 2), slots(None, 4), slots(None, 512)], [8, 16, 32, 64]);
        assert_eq!([slots(Some(100 << 20), 1), slots(Some(1), 1), slots(Some(u64::MAX), 1)], [100, 1, 1024]);
        assert!(arena_slots(None, 4 << 30) >= 1000 * 4093, "a thousand published ports");
    }
}
