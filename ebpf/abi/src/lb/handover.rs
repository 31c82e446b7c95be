//! The owners of TCP connections to a published port that another program of the host also serves.

use crate::plain::plain;

/// Size of map HANDOVER, which has the open connections and evicts nothing.
pub const HANDOVER_MAX: usize = 32_768;
/// Size of map HANDOVER_RECENT, which has the handshakes, the closed connections and those for which HANDOVER has no room.
pub const HANDOVER_RECENT_MAX: usize = 16_384;

/// In the values of both maps: the connection belongs to the host's stack, and not to the frontend.
pub const HANDOVER_OF_HOST: u32 = 1;
/// In the values of map HANDOVER_RECENT: the client has closed the connection.
pub const HANDOVER_CLOSED: u32 = 2;

/// Key of maps HANDOVER and HANDOVER_RECENT. The value is a u32.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct HandoverKey {
    /// A hash of both addresses, which keeps the key small enough for the stacks of the IPv6 stages.
    pub addresses: u32,
    pub src_port_be: u16,
    pub dst_port_be: u16,
}
plain!(HandoverKey = 8 / 4);
