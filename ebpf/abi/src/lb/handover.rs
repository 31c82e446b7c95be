//! The owners of TCP connections to a published port that another program of the host also serves.

use crate::plain::plain;

/// Size of map HANDOVER. If more connections start during a handover, the one that was idle longest loses its entry.
pub const HANDOVER_MAX: usize = 32_768;

/// Key of map HANDOVER. The value (u32) is 1 if the connection belongs to the host's stack, and 0 if to the frontend.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct HandoverKey {
    /// A hash of both addresses, which keeps the key small enough for the stacks of the IPv6 stages.
    pub addresses: u32,
    pub src_port_be: u16,
    pub dst_port_be: u16,
}
plain!(HandoverKey = 8 / 4);
