//! The maps of port handovers. Every connection starts in an LRU map, and is copied to the other while it is open, so
//! that short connections cannot evict an idle one.

use crate::bpf::{
    lru,
    maps::{LAZY, Maps},
};
use aya_ebpf::{
    btf_maps::{HashMap, LruHashMap},
    macros::btf_map,
};
use remuda_abi::handover::{HANDOVER_CLOSED, HANDOVER_MAX, HANDOVER_OF_HOST, HANDOVER_OPEN_MAX, HandoverKey};
use remuda_ebpf::tables::HandoverTables;

/// Open connection -> its owner. Written by the programs; full: the connection is only in the other map.
#[btf_map]
static HANDOVER_OPEN: HashMap<HandoverKey, u32, HANDOVER_OPEN_MAX, LAZY> = HashMap::new();
/// Connection -> its owner. Written by the programs; full: the least recently used goes.
#[btf_map]
static HANDOVER: LruHashMap<HandoverKey, u32, HANDOVER_MAX> = LruHashMap::new();

impl HandoverTables for Maps {
    #[inline(always)]
    fn is_of_host(&self, key: &HandoverKey) -> Option<bool> {
        // SAFETY: copied at once.
        unsafe { HANDOVER.get(key).or_else(|| HANDOVER_OPEN.get(key)) }.map(|owner| *owner & HANDOVER_OF_HOST != 0)
    }
    #[inline(always)]
    fn set_of_host(&self, key: &HandoverKey, is_of_host: bool) {
        set_recent(key, u32::from(is_of_host));
    }
    #[inline(always)]
    fn keep_open(&self, key: &HandoverKey) {
        // SAFETY: copied at once.
        if HANDOVER_OPEN.get_ptr(key).is_none()
            && let Some(owner) = unsafe { HANDOVER.get(key) }
            && *owner & HANDOVER_CLOSED == 0
        {
            let _ = HANDOVER_OPEN.insert(key, owner, 0);
        }
    }
    #[inline(always)]
    fn set_closed(&self, key: &HandoverKey, is_of_host: bool) {
        set_recent(key, u32::from(is_of_host) | HANDOVER_CLOSED);
    }
}

#[inline(always)]
fn set_recent(key: &HandoverKey, value: u32) {
    // ORDER: a reader on another CPU finds the connection in one of the maps.
    lru::remember(&HANDOVER, key, &value);
    let _ = HANDOVER_OPEN.remove(key);
}
