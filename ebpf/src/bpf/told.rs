//! Ways the kernel told a moment ago: each packet of a flow would ask it the same again.

use aya_ebpf::{
    bindings::bpf_fib_lookup as FibParams, btf_maps::PerCpuArray, helpers::generated::bpf_jiffies64, macros::btf_map,
};

/// A way and what was asked. Which interface the packet came in by is not part of it: no route of a host depends on that.
#[repr(C)]
#[derive(Clone, Copy)]
struct Told {
    src_be: u32,
    dst_be: u32,
    /// [`now`] when the kernel was asked; 0: never.
    tick: u32,
    ifindex: u32,
    family: u8,
    next_hop: [u32; 4],
}

/// Destination modulo the size -> the way there. Written by the programs; destinations that share a place take turns.
#[btf_map]
static TOLD_WAYS: PerCpuArray<Told, 64> = PerCpuArray::new();
const PLACES: u32 = 64;

/// In units of four jiffies. A cached next hop is valid until the unit ends, so a route change takes effect within 40 ms.
/// The neighbour's MAC address is looked up for each packet.
#[inline(always)]
fn now() -> u32 {
    // SAFETY: no arguments. The verifier replaces the call with a load.
    (unsafe { bpf_jiffies64() } >> 2) as u32 | 1 << 31
}

#[inline(always)]
fn place(dst_be: u32) -> u32 {
    // The last byte tells hosts of one network apart, the one before networks.
    ((dst_be >> 24) ^ (dst_be >> 16)) & (PLACES - 1)
}

/// VERIFIER: word by word. An assignment becomes a call of `memmove`, for whose frame Linux 6.1 finds no room on the stack.
#[inline(always)]
fn copy(from: &[u32; 4], to: &mut [u32; 4]) {
    for (from, to) in from.iter().zip(to) {
        // SAFETY: from a reference.
        unsafe { core::ptr::from_mut(to).write_volatile(*from) };
    }
}

/// Puts the way from one IPv4 address to another where the kernel would, if it was told just now.
///
/// VERIFIER: from cell to cell; some programs have no room on their stack for a way that comes from either.
#[inline(always)]
pub fn recall(src_be: u32, dst_be: u32, to: &mut FibParams) -> bool {
    let Some(told) = TOLD_WAYS.get(place(dst_be)) else { return false };
    if told.dst_be != dst_be || told.src_be != src_be || told.tick != now() {
        return false;
    }
    (to.ifindex, to.family) = (told.ifindex, told.family);
    // SAFETY: the union is four words, whatever the family.
    copy(&told.next_hop, unsafe { &mut to.__bindgen_anon_4.ipv6_dst });
    true
}

/// Puts the device `ifindex` where the kernel would put its answer, unless that is 0.
///
/// VERIFIER: volatile, so that the next hop is read back from the cell and needs no room on the stack.
#[inline(always)]
pub fn direct(ifindex: u32, dst_be: u32, to: &mut FibParams) -> bool {
    const AF_INET: u8 = 2;
    if ifindex == 0 {
        return false;
    }
    // SAFETY: all are fields of a reference.
    unsafe {
        (&raw mut to.ifindex).write_volatile(ifindex);
        (&raw mut to.family).write_volatile(AF_INET);
        (&raw mut to.__bindgen_anon_4.ipv4_dst).write_volatile(dst_be);
    }
    true
}

#[inline(always)]
pub fn remember(src_be: u32, dst_be: u32, way: &FibParams) {
    let Some(told) = TOLD_WAYS.get_ptr_mut(place(dst_be)) else { return };
    // SAFETY: this CPU's cell; programs do not nest on one CPU. The union is four words, whatever the family.
    unsafe {
        (*told).tick = 0;
        (*told).src_be = src_be;
        (*told).dst_be = dst_be;
        (*told).ifindex = way.ifindex;
        (*told).family = way.family;
        copy(&way.__bindgen_anon_4.ipv6_dst, &mut (*told).next_hop);
        (*told).tick = now();
    }
}
