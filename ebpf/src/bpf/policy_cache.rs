//! The cache in front of the maps of network policy: a set-associative array that all CPUs share without a lock.
//!
//! Every word of an entry holds the *stamp* under which it was written, and the last word its low byte. The stamp is the
//! sum of the epoch and of a slow clock, so it never decreases, and a policy change invalidates all entries. A writer
//! must first raise the stamp of a complete entry with a compare-and-swap, so an entry has one writer at a time and per
//! stamp. Words with equal stamps therefore belong together, in whatever order a CPU sees them.
//!
//! An IPv4 entry has two words, so that a set is one cache line. It omits twelve bits of the ports, because they follow from
//! the rest of the key and the index of the set.

use aya_ebpf::{bindings::BPF_F_MMAPABLE, btf_maps::Array, helpers::generated::bpf_jiffies64, macros::btf_map};
use core::arch::asm;
use remuda_abi::{
    addr::{Ip6, PROTO_TCP, PROTO_UDP},
    hash::flow_hash,
    netpolicy::{CACHE_SETS_MIN, CACHE_WAYS, PROTO_VERDICT, PolicyFlowKey},
};
use remuda_ebpf::{
    ipv6::V6,
    width::{V4, Width},
};

/// An entry is valid for up to 2^10 jiffies (1 to 10 s), so its flow stays in use in the flow map.
const PERIOD_BITS: u32 = 10;
/// Memory-mappable arrays start at a page boundary, which aligns the sets with cache lines.
const ALIGNED: usize = BPF_F_MMAPABLE as usize;
const OMITTED_BITS: u32 = CACHE_SETS_MIN.ilog2();
/// Odd, so that keys which differ only in the omitted bits have different sets.
const SPREAD: u32 = 0x9e37_79b1;

/// The fields of [`Entry::last`] above its address: the stored bits of the ports, the value, the protocol and the stamp.
const PORTS_AT: u32 = 32;
const VALUE_AT: u32 = 52;
const KIND_AT: u32 = 54;
const STAMP_AT: u32 = 56;
const VALUE_MASK: u32 = 3;
const _: () = assert!(PORTS_AT + 32 - OMITTED_BITS == VALUE_AT);

/// [`remuda_abi::names::global::POLICY_CACHE_MASK`].
#[unsafe(no_mangle)]
static POLICY_CACHE_MASK: aya_ebpf::Global<u32> = aya_ebpf::Global::new(CACHE_SETS_MIN - 1);

/// Written by the programs; a full set accepts no entry until its period ends.
#[btf_map]
static POLICY_CACHE4: Array<Set<0>, { CACHE_SETS_MIN as usize }, ALIGNED> = Array::new();
#[btf_map]
static POLICY_CACHE6: Array<Set<6>, { CACHE_SETS_MIN as usize }, ALIGNED> = Array::new();

type Set<const MORE: usize> = [Entry<MORE>; CACHE_WAYS];

/// The low half of each word is a part of an address.
#[repr(C)]
struct Entry<const MORE: usize> {
    first: u64,
    last: u64,
    more: [u64; MORE],
}

/// A key as it is stored now, without a value, and its set.
pub struct Place<const MORE: usize> {
    set: *mut Set<MORE>,
    first: u64,
    last: u64,
    more_be: [u32; MORE],
}

#[inline(always)]
pub fn place4(key: &PolicyFlowKey, epoch: u32) -> Option<Place<0>> {
    let (index, first, last) = encode::<V4>(key, epoch)?;
    Some(Place { set: POLICY_CACHE4.get_ptr_mut(index)?, first, last, more_be: [] })
}

#[inline(always)]
pub fn place6(key: &PolicyFlowKey<Ip6>, epoch: u32) -> Option<Place<6>> {
    let (index, first, last) = encode::<V6>(key, epoch)?;
    let set = POLICY_CACHE6.get_ptr_mut(index)?;
    let ([a0, a1, a2, _], [b0, b1, b2, _]) = (key.first_be.words_be(), key.second_be.words_be());
    Some(Place { set, first, last, more_be: [a0, a1, a2, b0, b1, b2] })
}

/// The index of the set, and the first and last word.
#[inline(always)]
fn encode<W: Width>(key: &PolicyFlowKey<W::Addr>, epoch: u32) -> Option<(u32, u64, u64)> {
    const TCP: u32 = PROTO_TCP as u32;
    const UDP: u32 = PROTO_UDP as u32;
    let (kind, ports) = match (key.proto, u32::from_be(key.ports_be)) {
        (TCP, ports) => (0_u64, ports),
        (UDP, ports) => (1, ports),
        (PROTO_VERDICT, ports) => (2, ports),
        (proto, 0) => (3, proto),
        _ => return None,
    };
    let (stored, omitted, mask) = (ports >> OMITTED_BITS, ports % CACHE_SETS_MIN, POLICY_CACHE_MASK.load());
    if mask % CACHE_SETS_MIN != CACHE_SETS_MIN - 1 {
        return None;
    }
    let hash = flow_hash(0, W::fold(key.first_be), W::fold(key.second_be), stored);
    let index = hash.wrapping_add(omitted.wrapping_mul(SPREAD)) & mask;
    // The index shifts the period, so that the sets do not all expire at once.
    // SAFETY: no arguments. The verifier replaces the call with a load.
    let period = unsafe { bpf_jiffies64() }.wrapping_add(u64::from(index)) >> PERIOD_BITS;
    let stamp = period.wrapping_add(u64::from(epoch));
    let last = stamp << STAMP_AT | kind << KIND_AT | u64::from(stored) << PORTS_AT;
    Some((index, stamp << 32 | u64::from(W::last_word(key.first_be)), last | u64::from(W::last_word(key.second_be))))
}

impl<const MORE: usize> Place<MORE> {
    #[inline(always)]
    pub fn get(&self) -> Option<u32> {
        for way in 0..CACHE_WAYS {
            let entry = self.entry(way);
            // SAFETY: words of a live map value, each read once and whole.
            unsafe {
                let last = (&raw const (*entry).last).read_volatile() ^ self.last;
                let first = (&raw const (*entry).first).read_volatile() ^ self.first;
                if first | last & !(u64::from(VALUE_MASK) << VALUE_AT) == 0 {
                    return self.has_more(entry).then_some((last >> VALUE_AT) as u32);
                }
            }
        }
        None
    }

    /// `value` has two bits. This does nothing if the set is full or another CPU is faster.
    #[inline(always)]
    pub fn put(&self, value: u32) {
        let Some((entry, old)) = self.expired() else { return };
        // SAFETY: words of a live map value, each written whole, and only after this CPU has claimed the entry.
        unsafe {
            let old_byte = (old >> 32) as u8;
            let is_complete = ((&raw const (*entry).last).read_volatile() >> STAMP_AT) as u8 == old_byte;
            // Until it is overwritten, the old last word must not look like a new one.
            let is_distinct = old_byte != (self.last >> STAMP_AT) as u8;
            if !(is_complete & is_distinct) || !replace(&raw mut (*entry).first, old, self.first) {
                return;
            }
            for (nth, word_be) in self.more_be.iter().enumerate() {
                (&raw mut (*entry).more).cast::<u64>().add(nth).write_volatile(self.stamped(*word_be));
            }
            (&raw mut (*entry).last).write_volatile(self.last | u64::from(value & VALUE_MASK) << VALUE_AT);
        }
    }

    #[inline(always)]
    fn has_more(&self, entry: *mut Entry<MORE>) -> bool {
        let mut differences = 0;
        for (nth, word_be) in self.more_be.iter().enumerate() {
            // SAFETY: as in `get`.
            let stored = unsafe { (&raw const (*entry).more).cast::<u64>().add(nth).read_volatile() };
            differences |= stored ^ self.stamped(*word_be);
        }
        differences == 0
    }

    /// An entry with an older stamp, and its first word.
    #[inline(always)]
    fn expired(&self) -> Option<(*mut Entry<MORE>, u64)> {
        for way in 0..CACHE_WAYS {
            let entry = self.entry(way);
            // SAFETY: as in `get`.
            let first = unsafe { (&raw const (*entry).first).read_volatile() };
            if first < self.stamped(0) {
                return Some((entry, first));
            }
        }
        None
    }

    #[inline(always)]
    fn stamped(&self, data: u32) -> u64 {
        self.first >> 32 << 32 | u64::from(data)
    }

    #[inline(always)]
    fn entry(&self, way: usize) -> *mut Entry<MORE> {
        self.set.cast::<Entry<MORE>>().wrapping_add(way)
    }
}

/// Compare-and-swap. `word` must be an aligned word of a live map value.
#[inline(always)]
pub unsafe fn replace(word: *mut u64, old: u64, new: u64) -> bool {
    let found: u64;
    // VERIFIER: `core` has no compare-and-swap for this target. The instruction needs Linux 5.12, or 5.18 on arm64.
    // SAFETY: the caller's promise.
    unsafe {
        asm!("r0 = cmpxchg_64({} + 0, r0, {})", in(reg) word, in(reg) new, inout("r0") old => found, options(nostack));
    }
    found == old
}
