//! The owners of TCP connections to a published port that another program of the host also serves.

use crate::plain::plain;

/// Size of map HANDOVER_OPEN, which has the open connections and evicts nothing.
pub const HANDOVER_OPEN_MAX: usize = 32_768;
/// Size of map HANDOVER, in which every connection starts. If it is full, the one that was idle longest loses its entry.
pub const HANDOVER_MAX: usize = 32_768;

/// In the values of both maps: the connection belongs to the host's stack, and not to the frontend.
pub const HANDOVER_OF_HOST: u32 = 1;
/// In the values of map HANDOVER: the client has closed the connection.
pub const HANDOVER_CLOSED: u32 = 2;

/// Key of maps HANDOVER_OPEN and HANDOVER. The value is a u32.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct HandoverKey {
    /// A hash of both addresses, which keeps the key small enough for the stacks of the IPv6 stages.
    pub addresses: u32,
    pub src_port_be: u16,
    pub dst_port_be: u16,
}
plain!(HandoverKey = 8 / 4);
