//! What happens to a packet, and how a step ends early.

use crate::packet::hook::NextHop;
use remuda_abi::{counter::DropReason, stage::Stage};

/// What happens to the packet. Dropping one silently does not type-check.
#[must_use = "a packet's fate must reach the kernel"]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Not ours: the next program, then the kernel.
    Next,
    /// Back out of the interface it came in by.
    Answer,
    /// Into the endpoint behind this host-side veth.
    Endpoint {
        ifindex: u32,
    },
    /// Up the host stack, entering by this interface (usually `remuda0`) and its ingress hook.
    HostStack {
        ifindex: u32,
    },
    /// Out to the underlay.
    Leave(NextHop),
    /// Out of this uplink, with the MAC addresses that the frame has.
    Transmit {
        ifindex: u32,
    },
    /// On to another program, by tail call.
    Stage(Stage),
    Drop(DropReason),
}

/// Why a step ended early. One flat u32-sized enum: it shares memory with the Ok payload.
#[repr(u32)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    /// Not ours: the next program, then the kernel.
    Pass,
    Drop(DropReason),
    /// Another program's: nothing has been done to the packet.
    Stage(Stage),
}
impl From<DropReason> for Stop {
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn from(r: DropReason) -> Self {
        Stop::Drop(r)
    }
}
