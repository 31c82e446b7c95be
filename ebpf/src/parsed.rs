//! The boundaries between parsing, deciding and forwarding a packet, at which the kernel's verifier starts afresh.
//!
//! The verifier follows every path through inlined code, so each branch multiplies the cost of all that follows it. In
//! the kernel, the three parts therefore run as global functions, one after the other, and share only a per-CPU map. Their
//! costs then add up, and each has the stack to itself. `bpf/subprograms.rs` lists them.

use crate::packet::{
    hook::Hook,
    verdict::{Stop, Verdict},
    width::Width,
};
use remuda_abi::host::Host;

/// All that is known about a packet after parsing it.
///
/// VERIFIER: this and its decision are copied whole, so they contain no pointer, `Option` or other enum with data.
pub trait Parsed<T>: Sized + 'static {
    type Width: Width;
    type Decision;

    /// Reads and updates the maps. It has no access to the packet.
    fn decide(&self, t: &T, host: &Host) -> Self::Decision;

    /// Rewrites the packet as decided, and returns where it goes.
    fn forward<H: Hook>(&self, decision: &Self::Decision, p: &mut H, t: &T, host: &Host) -> Result<Verdict, Stop>;
}

/// Decides and forwards. The caller must return the result unchanged, because the kernel does both after it has returned.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn finish<P: Parsed<T>, H: Hook, T>(p: &mut H, t: &T, host: &Host, parsed: P) -> Result<Verdict, Stop> {
    match p.defer(parsed) {
        Some(parsed) => parsed.forward(&parsed.decide(t, host), p, t, host),
        None => Ok(Verdict::Next),
    }
}
