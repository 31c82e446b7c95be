//! The per-CPU map in which the parts of a program pass on a parsed packet and the decision about it.
//!
//! VERIFIER: each function looks the cell up itself, because Linux 6.1 accepts no map key behind a pointer argument.

use aya_ebpf::{btf_maps::PerCpuArray, macros::btf_map};
use core::{any::TypeId, mem::MaybeUninit};

type Words = [u64; 32];

#[btf_map]
static SCRATCH: PerCpuArray<Words, 1> = PerCpuArray::new();

#[repr(C)]
pub struct Cell<P, D> {
    pub parsed: P,
    pub decision: MaybeUninit<D>,
}

/// This CPU's cell. Only tc programs use it, and none starts another between two uses.
#[inline(always)]
pub fn cell<P, D>() -> Option<*mut Cell<P, D>> {
    const { assert!(size_of::<Cell<P, D>>() <= size_of::<Words>() && align_of::<Cell<P, D>>() <= align_of::<Words>()) };
    SCRATCH.get_ptr_mut(0).map(<*mut Words>::cast)
}

/// Lets a global function leave a packet of one type to the next function.
pub struct Deferral {
    expected: TypeId,
    pub has_packet: bool,
}

impl Deferral {
    #[inline(always)]
    pub fn of<P: 'static>() -> Deferral {
        Deferral { expected: TypeId::of::<P>(), has_packet: false }
    }

    /// If the cell is missing, the next function drops the packet.
    #[inline(always)]
    pub fn keep<P: 'static>(&mut self, parsed: P) {
        // The compiler decides this, and the build rejects an object that can panic.
        assert!(self.expected == TypeId::of::<P>());
        if let Some(cell) = cell::<P, ()>() {
            // SAFETY: this CPU's cell, which has room for the packet.
            unsafe { (&raw mut (*cell).parsed).write(parsed) };
        }
        self.has_packet = true;
    }
}
