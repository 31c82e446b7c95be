//! Gives the entries of a migrated flow table their [slots](remuda_abi::flow_table), so that they can be evicted.

use std::io;
use std::os::fd::OwnedFd;
use std::path::PathBuf;

use remuda_abi::flow_table::{CHUNK_SLOTS, FIRST_OF_IPV6, Usage, chunk_key};
use remuda_abi::names::map;

use super::layout::{Layouts, fit};
use super::maps::Raw;
use super::trial;
use crate::bpf;

/// Entries per system call.
const BATCH: u32 = 4_096;
/// The number of each family's first table, its tables in the order of their numbers, and its slots.
const FAMILIES: [(u32, [&str; 3], &str); 2] = [
    (0, [map::CONNTRACK4, map::VIPFLOWS4, map::POLICY_FLOWS4], map::FLOW_SLOTS4),
    (FIRST_OF_IPV6, [map::CONNTRACK6, map::VIPFLOWS6, map::POLICY_FLOWS6], map::FLOW_SLOTS6),
];

/// Rewrites the slots of each address family that has a migrated map. `pin` returns where the new programs' map is.
pub(super) fn rebuild(
    layouts: &Layouts,
    is_migrated: impl Fn(&str) -> bool,
    pin: impl Fn(&str) -> PathBuf,
) -> io::Result<()> {
    let open = |name: &str| bpf::open_pinned(&pin(name));
    for (first, tables, slots) in FAMILIES {
        if !tables.into_iter().chain([slots, map::FLOW_USAGE]).any(&is_migrated) {
            continue;
        }
        let slot_bytes = (layouts.get(slots).ok_or(io::ErrorKind::NotFound)?.value_bytes / CHUNK_SLOTS) as usize;
        for (table, name) in (first..).zip(tables) {
            let layout = layouts.get(name).ok_or(io::ErrorKind::NotFound)?;
            let key_bytes = layout.key_bytes as usize;
            let keys = keys(&open(name)?, (key_bytes, layout.value_bytes as usize))?;
            write_chunks(&open(slots)?, table, &keys, key_bytes, slot_bytes)?;
            let mut usage = Usage::default();
            usage.slots = (keys.len() / key_bytes) as u64;
            bpf::update(open(map::FLOW_USAGE)?, &table, &Raw(usage))?;
        }
    }
    Ok(())
}

/// All keys of a table, back to back.
fn keys(table: &OwnedFd, bytes: (usize, usize)) -> io::Result<Vec<u8>> {
    let (mut keys, mut place) = (Vec::new(), Some(bpf::Place::default()));
    while let Some(from) = place {
        let (batch, _, next) = trial::read_batch(table, from, BATCH, bytes)?;
        keys.extend(batch);
        place = next;
    }
    Ok(keys)
}

fn write_chunks(slots: &OwnedFd, table: u32, keys: &[u8], key_bytes: usize, slot_bytes: usize) -> io::Result<()> {
    let count = CHUNK_SLOTS as usize;
    for (slot, keys) in (0..).step_by(count).zip(keys.chunks(count * key_bytes)) {
        let mut chunk: Vec<u8> = keys.chunks(key_bytes).flat_map(|key| fit(key, slot_bytes)).collect();
        chunk.resize(count * slot_bytes, 0);
        trial::put(slots, &chunk_key(table, slot).to_ne_bytes(), &chunk, 0)?;
    }
    Ok(())
}
