//! What XDP asks beside all that tc does, answered from the maps and read-only data.

use crate::maps::{Maps, NEXT_HOPS, OWN4, PORT_RINGS};
use aya_ebpf::{
    btf_maps::PerCpuArray,
    helpers::generated::{bpf_jiffies64, bpf_ktime_get_coarse_ns},
    macros::btf_map,
};
use remuda_abi::{
    next_hop::{NextHop, lease_tick, next_hop_slot},
    port_ring::{PortRing, port_index},
};
use remuda_ebpf::tables::{Tables as _, Ways};

/// [`remuda_abi::names::global::XDP_LOCAL_ONLY`].
#[unsafe(no_mangle)]
static XDP_LOCAL_ONLY: aya_ebpf::Global<u32> = aya_ebpf::Global::new(0);

#[repr(C)]
#[derive(Clone, Copy)]
struct Read {
    jiffies: u64,
    lease_tick: u32,
    tick: u32,
}

/// 0 -> the clocks as this CPU read them last. Written by the program. They move with the jiffies, which the verifier makes a
/// plain load of, while asking one takes two calls.
#[btf_map]
static CLOCK: PerCpuArray<Read, 1> = PerCpuArray::new();

impl Ways for Maps {
    #[inline(always)]
    fn is_local_only(&self) -> bool {
        XDP_LOCAL_ONLY.load() != 0
    }
    #[inline(always)]
    fn port_ring(&self, proto: u8, port: u16) -> PortRing {
        port_index(proto, port).and_then(|at| PORT_RINGS.get(at)).copied().unwrap_or_default()
    }
    #[inline(always)]
    fn is_own_address(&self, ip_be: u32) -> bool {
        // SAFETY: only asked whether it is there.
        unsafe { OWN4.get(ip_be) }.is_some()
    }
    #[inline(always)]
    fn next_hop(&self, node_id: u16) -> Option<NextHop> {
        NEXT_HOPS.get(next_hop_slot(node_id)).copied()
    }
    #[inline(always)]
    fn lease_tick(&self) -> u32 {
        clocks().map_or(u32::MAX, |read| read.lease_tick)
    }
    #[inline(always)]
    fn recent_tick(&self) -> u32 {
        clocks().map_or(u32::MAX, |read| read.tick)
    }
}

#[inline(always)]
fn clocks() -> Option<Read> {
    let read = CLOCK.get_ptr_mut(0)?;
    // SAFETY: this CPU's cell; programs do not nest on one CPU. Helpers without arguments.
    unsafe {
        let jiffies = bpf_jiffies64();
        if (*read).jiffies != jiffies {
            *read = Read { jiffies, lease_tick: lease_tick(bpf_ktime_get_coarse_ns()), tick: Maps.tick() };
        }
        Some(*read)
    }
}
