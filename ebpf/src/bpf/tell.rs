//! What is told of single packets and flows, to whoever drains ring buffer EVENTS. Costs a dropped packet one look-up
//! once its reason's share of the second is used up, and any other packet nothing.

use crate::bpf::maps::{EVENTS, SHARES, count};
use aya_ebpf::helpers::generated::bpf_ktime_get_boot_ns;
use remuda_abi::{
    counter::{Counter, DropReason},
    event::{DROPS_PER_SECOND, Event, EventKind, FLOWS_PER_SECOND, HEAD_BYTES, SHARE_OF_FLOWS},
    flow::tick,
    plain::Plain,
};

/// A drop, with the packet's first bytes. `load` copies so many bytes from the packet's start to an address; what it
/// cannot copy stays zero.
#[inline(always)]
pub fn drop(reason: DropReason, rule_id: u32, ifindex: u32, len_bytes: u32, load: impl FnOnce(*mut u8, u32) -> bool) {
    // SAFETY: no arguments.
    let now_ns = unsafe { bpf_ktime_get_boot_ns() };
    let is_wake = matches!(reason, DropReason::ServiceAsleep);
    let per_second = if is_wake { remuda_abi::event::WAKES_PER_SECOND } else { DROPS_PER_SECOND };
    if !is_admitted(reason as u32, per_second, tick(now_ns)) {
        return;
    }
    let Some(mut room) = EVENTS.reserve_bytes(size_of::<Event>(), 0) else { return count(Counter::EventsLost) };
    let event = room.as_mut_ptr().cast::<Event>();
    let head_bytes = at_least_one(len_bytes.min(HEAD_BYTES as u32));
    // SAFETY: the buffer's record, aligned, ours alone until it is submitted.
    unsafe {
        (*event).boot_ns = now_ns;
        (*event).kind = EventKind::Drop as u32;
        (*event).reason = reason as u32;
        (*event).ifindex = ifindex;
        (*event).len_bytes = len_bytes;
        (*event).rule_id = rule_id;
        // The buffer still holds what was told before.
        clear(&raw mut (*event).head);
        // VERIFIER: the length is between 1 and HEAD_BYTES, and the record has room for HEAD_BYTES there.
        let is_loaded = load((&raw mut (*event).head).cast(), head_bytes);
        (*event).head_bytes = if is_loaded { head_bytes } else { 0 };
    }
    room.submit(0);
}

/// Whether [`drop`] would take no sample of this reason. It is cheaper, because it needs no exact time.
#[inline(always)]
pub fn has_enough(reason: DropReason, now_tick: u32) -> bool {
    SHARES.get(reason as u32).is_some_and(|share| share.tick == now_tick && share.count >= DROPS_PER_SECOND)
}

/// What became of a flow: its key as it lies in the map of its width.
#[inline(always)]
pub fn flow<K: Plain>(kind: EventKind, key: &K) {
    // SAFETY: no arguments.
    let now_ns = unsafe { bpf_ktime_get_boot_ns() };
    if !is_admitted(SHARE_OF_FLOWS, FLOWS_PER_SECOND, tick(now_ns)) {
        return;
    }
    let Some(mut room) = EVENTS.reserve_bytes(size_of::<Event>(), 0) else { return count(Counter::EventsLost) };
    let event = room.as_mut_ptr().cast::<Event>();
    // SAFETY: the buffer's record, aligned, ours alone until it is submitted; a key is shorter than `head`.
    unsafe {
        (*event).boot_ns = now_ns;
        (*event).kind = kind as u32;
        (*event).reason = 0;
        (*event).ifindex = 0;
        (*event).len_bytes = 0;
        (*event).head_bytes = size_of::<K>() as u32;
        (*event).rule_id = 0;
        clear(&raw mut (*event).head);
        (&raw mut (*event).head).cast::<K>().write(*key);
    }
    room.submit(0);
}

/// Writes zeros over a plain value whose size is a multiple of 4.
///
/// VERIFIER: word by word, and so that LLVM does not see what it amounts to: it would call a function of its own, and
/// before Linux 6.4 a program that calls functions has every way through it walked by itself.
///
/// # Safety
/// `at` is a place for a `T`, aligned to 4.
#[inline(always)]
pub unsafe fn clear<T>(at: *mut T) {
    const { assert!(size_of::<T>().is_multiple_of(4)) };
    let mut word = 0;
    while word < size_of::<T>() / 4 {
        // SAFETY: within the place.
        unsafe { at.cast::<u32>().add(word).write_volatile(0) };
        word += 1;
    }
}

/// VERIFIER: before Linux 6.8 it learns nothing from `!= 0`, which is what LLVM makes of `max(1)`; from `>` it does.
#[inline(always)]
pub fn at_least_one(bytes: u32) -> u32 {
    let mut bytes = u64::from(bytes);
    // SAFETY: touches this register alone.
    unsafe { core::arch::asm!("if {0} > 0 goto +1", "{0} = 1", inout(reg) bytes, options(nomem, nostack)) };
    bytes as u32
}

/// Still within this second's share?
#[inline(always)]
fn is_admitted(share: u32, per_second: u32, now: u32) -> bool {
    let Some(share) = SHARES.get_ptr_mut(share) else { return false };
    // SAFETY: this CPU's cell; programs do not nest on one CPU.
    unsafe {
        if (*share).tick != now {
            (*share).tick = now;
            (*share).count = 0;
        }
        (*share).count += 1;
        (*share).count <= per_second
    }
}
