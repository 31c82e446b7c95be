//! The maps from which DNS queries are answered.

use aya_ebpf::{
    bindings::BPF_F_NO_PREALLOC,
    btf_maps::{Array, HashMap},
    macros::btf_map,
};
use remuda_abi::dns::{NAMES_MAX, NameAnswer, NameKey, Zone};

/// Endpoint's address -> whose bare names it sees. Written by the agent.
#[btf_map]
pub static DNS_ASKERS: HashMap<u32, u32, 4096, { BPF_F_NO_PREALLOC as usize }> = HashMap::new();
/// Name -> its addresses. Written by the agent; full: the name server answers.
#[btf_map]
pub static DNS_NAMES: HashMap<NameKey, NameAnswer, { NAMES_MAX }, { BPF_F_NO_PREALLOC as usize }> = HashMap::new();
/// 0 -> what "no such data" says. Written by the agent.
#[btf_map]
pub static DNS_ZONE: Array<Zone, 1> = Array::new();

/// Copies a name's entry, if it has one.
#[inline(always)]
pub fn copy(key: &NameKey, to: &mut NameAnswer) -> Option<()> {
    let (from, to) = (DNS_NAMES.get_ptr(key)?.cast::<u32>(), core::ptr::from_mut(to).cast::<u32>());
    // VERIFIER: volatile, or LLVM would load all words first and spill them.
    for word in 0..size_of::<NameAnswer>() / 4 {
        // SAFETY: both point to a `NameAnswer`, which consists of aligned words.
        unsafe { to.add(word).write_volatile(from.add(word).read_volatile()) };
    }
    Some(())
}
