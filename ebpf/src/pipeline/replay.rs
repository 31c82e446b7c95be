//! Returns a SYN that the agent has kept to the hook that dropped it, so that it passes every check again.
//!
//! A process cannot send to the ingress of an interface, so the agent sends the frame through `remuda0`.

use crate::{
    packet::{
        Be32, ETH_BYTES, Packet,
        hook::Hook,
        verdict::{Stop, Verdict},
    },
    tables::Tables,
};
use core::hint::black_box;
use remuda_abi::{
    counter::{Counter, DropReason},
    endpoint::{ENDPOINT_HOST, Endpoint},
    event::HEAD_BYTES,
    tunnel::REPLAY_MARK,
};

const TRAILER_BYTES: u32 = 4;

/// Redirects a frame whose source MAC address is not its endpoint's, if it is such a replay. Any other is spoofed.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn redirect<H: Hook, T: Tables>(p: &mut H, t: &T, from: &Endpoint) -> Result<Verdict, Stop> {
    let frame_bytes = p.len().wrapping_sub(TRAILER_BYTES);
    let is_kept = (u32::from(ETH_BYTES)..=HEAD_BYTES as u32).contains(&frame_bytes);
    if from.flags & ENDPOINT_HOST == 0 || p.mark() != REPLAY_MARK || !is_kept {
        return Err(DropReason::SpoofedMac.into());
    }
    p.pull(p.len());
    // BOUNDS: the mask shows the verifier what was just compared.
    let ifindex = p.at::<Be32>(black_box(frame_bytes) as u16 & 127)?.get();
    p.cut(frame_bytes)?;
    p.set_mark(0);
    t.count(Counter::SynsReplayed);
    Ok(Verdict::HostStack { ifindex })
}
