//! The maps of blocked networks.

use crate::bpf::{maps::Maps, maps6::passing, open};
use aya_ebpf::{
    bindings::BPF_F_MMAPABLE,
    btf_maps::{Array, LpmTrie, lpm_trie::Key},
    macros::btf_map,
};
use remuda_abi::{
    addr::Ip6,
    block::{BLOCKS_MAX, Block, BlockKey, FILTER_WORDS, Padded, find},
};
use remuda_ebpf::tables::Tables;

/// Network -> its block. Written by the agent, after the filter; the programs count hits.
#[btf_map]
static BLOCKS4: LpmTrie<Padded, Block, BLOCKS_MAX> = LpmTrie::new();
#[btf_map]
static BLOCKS6: LpmTrie<Ip6, Block, BLOCKS_MAX> = LpmTrie::new();
/// The parts of the address space that have a block. Memory-mapped by the agent.
#[btf_map]
static BLOCK_FILTER: Array<u64, { FILTER_WORDS as usize }, { BPF_F_MMAPABLE as usize }> = Array::new();

const _: () = assert!(size_of::<BlockKey<Ip6>>() == size_of::<Key<Ip6>>());

#[inline(always)]
pub fn is_set(bit: u32) -> bool {
    BLOCK_FILTER.get(bit / 64).is_some_and(|word| word >> (bit % 64) & 1 != 0)
}

/// Returns 1 if a block covers the client. VERIFIER: a global function, so its paths do not multiply the caller's.
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn hits_block(ip_be: u32) -> u32 {
    u32::from(count(find(
        32,
        Maps.cached_tick(),
        #[inline(always)]
        |len| BLOCKS4.get(&Key::new(len, Padded::new(ip_be))),
    )))
}

#[inline(always)]
pub fn hits6(ip_be: Ip6) -> bool {
    count(find(
        128,
        Maps.cached_tick(),
        #[inline(always)]
        |len| {
            let key = passing(&BlockKey { prefix_len: len, net_be: ip_be })?;
            // SAFETY: the same two fields in the same places.
            BLOCKS6.get(unsafe { &*core::ptr::from_ref(key).cast::<Key<Ip6>>() })
        },
    ))
}

#[inline(always)]
fn count(block: Option<&Block>) -> bool {
    let Some(block) = block else { return false };
    open::add((&raw const block.hits).cast_mut().cast(), 1);
    true
}
