//! The clocks of the packet path, cached per CPU.
//!
//! The verifier turns `bpf_jiffies64` into a load, whereas reading a clock takes two calls and a hardware counter. A value
//! can therefore be one jiffy behind that of another CPU, so compare ticks by their signed difference.

use aya_ebpf::{
    btf_maps::PerCpuArray,
    helpers::generated::{bpf_jiffies64, bpf_ktime_get_boot_ns, bpf_ktime_get_coarse_ns},
    macros::btf_map,
};
use remuda_abi::{flow::tick, next_hop::lease_tick};

#[repr(C)]
pub struct Clocks {
    jiffies: u64,
    pub lease_tick: u32,
    pub tick: u32,
}

#[btf_map]
static CLOCK: PerCpuArray<Clocks, 1> = PerCpuArray::new();

#[inline(always)]
pub fn now() -> Option<&'static Clocks> {
    let cell = CLOCK.get_ptr_mut(0)?;
    // SAFETY: this CPU's cell; packet programs do not nest on one CPU. Helpers without arguments.
    unsafe {
        if (*cell).jiffies != bpf_jiffies64() {
            (*cell).jiffies = bpf_jiffies64();
            (*cell).lease_tick = lease_tick(bpf_ktime_get_coarse_ns());
            (*cell).tick = tick(bpf_ktime_get_boot_ns());
        }
        Some(&*cell)
    }
}
