//! The maps of adaptive balancing, and the choice of a backend in the connect hooks. Rules: [`remuda_abi::load`].

use crate::bpf::{
    maps::{LAZY, Maps},
    open::add,
    pointer::opaque,
};
use aya_ebpf::{
    bindings::BPF_NOEXIST,
    btf_maps::{Array, HashMap},
    helpers::generated::{bpf_get_prandom_u32, bpf_ktime_get_boot_ns},
    macros::btf_map,
};
use core::hint::black_box;
use remuda_abi::{
    frontend::{Frontend, backend_port_be, ring_slot},
    load::*,
    outcome::{HOST_EJECTS, OutcomeKey},
};
use remuda_ebpf::tables::{OutcomeTables, Tables};

/// Backend id -> its weight, unless that is even. Written by the agent; full: the agent reports it.
#[btf_map]
static WEIGHTS: HashMap<u32, Weight, { LOADS_MAX }, LAZY> = HashMap::new();
/// Backend id -> what this host's sockets have seen of it. Written by the programs, and removed by the agent; full: the
/// backend is not timed. The agent adds the entries with [`LOAD_ACCEPTED`].
#[btf_map]
pub static LOADS: HashMap<u32, Load, { LOADS_MAX }, LAZY> = HashMap::new();
/// Socket cookie modulo the size -> the opening of its connection. Written by the programs; newer sockets overwrite.
#[btf_map]
static OPENINGS: Array<Opening, { OPENING_SLOTS as usize }> = Array::new();

#[repr(C)]
pub struct Draw {
    now_ns: u64,
    choice: Choice,
    list_base: u32,
    list_count: u32,
    start: u32,
    group: u32,
    /// The frontend's target port in the upper half, and the dialled port in the lower.
    ports_be: u32,
    is_v6: u32,
    /// 1 if some service ejects backends.
    ejects: u32,
}

/// See [`Tables::adaptive_hash`]. VERIFIER: a global function, so its loop is checked once.
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn adaptive_hash(list_base: u32, list_count: u32, ports_be: u32, is_v6: u32, random: u32) -> u32 {
    let start = ring_slot(random, list_count);
    let Some(first) = Maps.list_member(list_base.wrapping_add(start)) else { return random };
    // SAFETY: no arguments.
    let (now_ns, seed) = unsafe { (bpf_ktime_get_boot_ns(), bpf_get_prandom_u32()) };
    // A list repeats backends by their canary weight, so the first draw decides the group.
    let (choice, group) = (Choice::new(start, seed), weight(first).group);
    let ejects = Maps.host().map_or(0, |host| u32::from(host.flags & HOST_EJECTS != 0));
    let mut draw = Draw { now_ns, choice, list_base, list_count, start, group, ports_be, is_v6, ejects };
    for index in 0..CANDIDATES_MAX {
        if consider_backend(&raw mut draw, index) == 0 {
            break;
        }
    }
    hash_of(draw.choice.result(), list_count, seed).unwrap_or(random)
}

/// Returns 0 if the choice is complete. VERIFIER: a global function, so the loop that calls it has one path. It may use
/// 32 bytes of stack: with the log on, its three callers in `connect6` take the other 480.
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn consider_backend(draw: *mut Draw, index: u32) -> u32 {
    // SAFETY: the caller's stack. VERIFIER: the kernel requires the test for null, which LLVM knows to be needless.
    let Some(draw) = (unsafe { opaque(draw).as_mut() }) else { return 0 };
    let position = candidate(draw.start, index, draw.list_count).filter(|_| index < draw.list_count);
    let Some(position) = position else { return 0 };
    let Some(id) = Maps.list_member(draw.list_base.wrapping_add(position)) else { return 0 };
    let weight = weight(id);
    if weight.group != draw.group {
        return 1;
    }
    // VERIFIER: before the calls below, so that one word is kept on the stack instead of three.
    let weight = weight.at(draw.now_ns);
    // SAFETY: aligned words, copied at once.
    let open = unsafe { LOADS.get(id) }.map_or(0, |load| open_requests(load.open, draw.now_ns));
    // A backend that this host avoids has no open requests, which must not make it the least busy.
    let highest = WEIGHT_FULL - u32::from(draw.ejects != 0 && is_avoided(draw, id));
    u32::from(draw.choice.consider(position, weight.min(highest), open))
}

#[inline(always)]
fn is_avoided(draw: &Draw, backend_id: u32) -> bool {
    let Some(backend) = Maps.backend(backend_id) else { return false };
    let frontend = Frontend { target_port_be: (draw.ports_be >> 16) as u16, ..Frontend::default() };
    let port_be = backend_port_be(&frontend, &backend, draw.ports_be as u16);
    Maps.is_avoided(&OutcomeKey::of_family(backend.ip_be, port_be, draw.is_v6 != 0))
}

#[inline(always)]
fn weight(backend_id: u32) -> Weight {
    // SAFETY: copied at once.
    unsafe { WEIGHTS.get(backend_id) }.copied().unwrap_or(Weight::EVEN)
}

/// Counts a client's connection as open, and starts to time it. VERIFIER: a global function, so it is checked once.
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn begin_request(socket_cookie: u64, backend_id: u32) -> u32 {
    if LOADS.get_ptr(backend_id).is_none() {
        // VERIFIER: LLVM would write zeros that it knows of by a call of `memset`.
        let none = [black_box(0_u64); size_of::<Load>() / 8];
        // SAFETY: the same size and alignment, and every bit pattern is valid. Another CPU may have been faster.
        let _ = LOADS.insert(backend_id, unsafe { &*none.as_ptr().cast::<Load>() }, BPF_NOEXIST.into());
    }
    let Some((load, epoch)) = begin(socket_cookie, backend_id) else { return 0 };
    let word = open_word(load, epoch);
    // SAFETY: a word of a live map value. A count that two CPUs begin at once is too low until it expires.
    unsafe { if counts(*word, epoch) { add(word.cast(), 1) } else { *word = u64::from(epoch) << 32 | 1 } }
    0
}

/// Starts to time a connection, if map LOADS has `key`. Returns that entry and the current epoch.
#[inline(always)]
pub fn begin(socket_cookie: u64, key: u32) -> Option<(*mut Load, u32)> {
    let (load, opening) = (LOADS.get_ptr_mut(key)?, slot(socket_cookie)?);
    // SAFETY: live map values. Two sockets may share a slot, so the reader checks the cookie.
    unsafe {
        *opening = Opening::new(socket_cookie, key, bpf_ktime_get_boot_ns());
        add((&raw mut (*load).begun).cast(), 1);
        Some((load, (*opening).epoch))
    }
}

#[inline(always)]
pub fn slot(socket_cookie: u64) -> Option<*mut Opening> {
    OPENINGS.get_ptr_mut(socket_cookie as u32 & (OPENING_SLOTS - 1))
}

/// The word of [`Load::open`] for an epoch.
#[inline(always)]
pub fn open_word(load: *mut Load, epoch: u32) -> *mut u64 {
    // SAFETY: one of the two words of a live map value.
    unsafe { (&raw mut (*load).open).cast::<u64>().add(epoch as usize & 1) }
}
