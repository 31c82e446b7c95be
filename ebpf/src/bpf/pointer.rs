//! Hides from LLVM that a pointer is not null, so that it keeps the test which the verifier requires.

/// [`core::hint::black_box`] for a pointer, without a slot on the stack.
#[inline(always)]
pub fn opaque<T>(pointer: *mut T) -> *mut T {
    let mut address = pointer.expose_provenance();
    // SAFETY: changes nothing.
    unsafe { core::arch::asm!("{0} = {0}", inout(reg) address, options(nostack)) };
    core::ptr::with_exposed_provenance_mut(address)
}
