//! IP options: skipped, but for source routes.

use crate::packet::{hook::Hook, *};
use core::hint::black_box;
use remuda_abi::counter::DropReason;

/// Does the packet want to choose its own way (RFC 791, 3.1; RFC 7126, 4.3 and 4.4)? `at` is where its IP header is. What
/// comes after an option that makes no sense is not looked at: no host acts on it.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn has_source_route<H: Hook>(p: &mut H, at: u16) -> Result<bool, DropReason> {
    p.pull(u32::from(at + MOST_BYTES));
    // VERIFIER: whoever reads the length again shall not know what is learned of it here: Linux 6.12 would go on where the
    // bounds of a length contradict each other.
    let header_bytes = u16::from(black_box(p.at::<Ipv4>(at)?.version_ihl) & 15) << 2;
    let (mut off, mut next) = (FIRST, FIRST);
    // VERIFIER: it goes byte by byte, not option by option: so it always knows where it is, and where the next option
    // begins is a number it need not remember.
    while off < MOST_BYTES && off < header_bytes {
        if off == next {
            // Behind the last byte of a packet there is no option that needs a second one.
            let Ok(option) = p.at::<IpOption>(at + off) else { return Ok(false) };
            match option.kind {
                END => return Ok(false),
                LOOSE_ROUTE | STRICT_ROUTE => return Ok(true),
                NOTHING => next += 1,
                // None is without these two bytes: 0 leads nowhere.
                _ => next += u16::from(option.bytes),
            }
        }
        off += 1;
    }
    Ok(false)
}

/// 1 if it is, else 0; LLVM shall not know that.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn is_zero(below_2_31: u32) -> u32 {
    black_box(below_2_31).wrapping_sub(1) >> 31
}

/// Where the first option is.
const FIRST: u16 = size_of::<Ipv4>() as u16;
/// An IP header with all options.
const MOST_BYTES: u16 = 60;
const END: u8 = 0;
const NOTHING: u8 = 1;
const LOOSE_ROUTE: u8 = 131;
const STRICT_ROUTE: u8 = 137;
