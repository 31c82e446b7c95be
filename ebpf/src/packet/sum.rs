//! The Internet checksum of a part of a packet, for answers we write ourselves.

use crate::packet::{hook::Hook, *};
use remuda_abi::counter::DropReason;

/// The sum of the words in `bytes` (a multiple of 4) from `at` on, as they lie: at most an ICMP header, an IP header with all
/// options or a fragment header, and TCP's.
///
/// VERIFIER: spelled out, as LLVM makes a loop count by `data_end`, which nobody may calculate with.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn sum<H: Hook>(p: &H, at: u16, bytes: u16) -> Result<u64, DropReason> {
    let a = four(p, at, 0, bytes)? + four(p, at, 16, bytes)? + four(p, at, 32, bytes)?;
    let b = four(p, at, 48, bytes)? + four(p, at, 64, bytes)? + four(p, at, 80, bytes)?;
    Ok(a + b)
}
#[cfg_attr(target_arch = "bpf", inline(always))]
fn four<H: Hook>(p: &H, at: u16, off: u16, bytes: u16) -> Result<u64, DropReason> {
    let a = word(p, at, off, bytes)? + word(p, at, off + 4, bytes)?;
    let b = word(p, at, off + 8, bytes)? + word(p, at, off + 12, bytes)?;
    Ok(a + b)
}
#[cfg_attr(target_arch = "bpf", inline(always))]
fn word<H: Hook>(p: &H, at: u16, off: u16, bytes: u16) -> Result<u64, DropReason> {
    match off < bytes {
        true => Ok(u64::from(p.at::<Be32>(at + off)?.raw())),
        false => Ok(0),
    }
}
