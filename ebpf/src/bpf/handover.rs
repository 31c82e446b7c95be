//! The map of port handovers.

use crate::bpf::{lru, maps::Maps};
use aya_ebpf::{btf_maps::LruHashMap, macros::btf_map};
use remuda_abi::handover::{HANDOVER_MAX, HandoverKey};
use remuda_ebpf::tables::HandoverTables;

/// Connection -> 1 if it belongs to the host's stack. Written by the programs; full: the least recently used goes.
#[btf_map]
static HANDOVER: LruHashMap<HandoverKey, u32, HANDOVER_MAX> = LruHashMap::new();

impl HandoverTables for Maps {
    #[inline(always)]
    fn is_of_host(&self, key: &HandoverKey) -> Option<bool> {
        // SAFETY: copied at once.
        unsafe { HANDOVER.get(key) }.map(|owner| *owner != 0)
    }
    #[inline(always)]
    fn set_of_host(&self, key: &HandoverKey, is_of_host: bool) {
        lru::remember(&HANDOVER, key, &u32::from(is_of_host));
    }
}
