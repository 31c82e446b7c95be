//! Native routing: the peers with which this host exchanges container traffic without the tunnel (map NATIVE_PEERS).

use crate::{addr::Mac, plain::plain};

/// In [`crate::host::Host::flags`]: the native routing stages are loaded, and the main programs use them.
pub const HOST_NATIVE: u16 = 1 << 3;

/// skb mark of the agent's probes: "REMP". A probe is sent natively or dropped, never tunnelled. The kernel clears the
/// mark of a packet that leaves a container, so containers cannot set it.
pub const NATIVE_PROBE_MARK: u32 = 0x5245_4d50;

/// Size of map NATIVE_PEERS, the same as that of map NODES.
pub const NATIVE_PEERS_MAX: usize = 16384;

/// A host on the same link, keyed by its tunnel address. Native packets from it are accepted while the entry exists.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NativePeer {
    /// The uplink on that link.
    pub ifindex: u32,
    /// The peer's MAC address.
    pub mac: Mac,
    /// The uplink's MAC address.
    pub own_mac: Mac,
    /// [`NATIVE_SENDS_4`], [`NATIVE_SENDS_6`].
    pub flags: u32,
    /// The [`crate::flow::tick`] at which the flags expire. Without an agent nothing probes the path, so traffic returns to
    /// the tunnel.
    pub expires_tick: u32,
}
plain!(NativePeer = 28 / 4);

/// Probes have shown that the network delivers native IPv4 packets to the peer.
pub const NATIVE_SENDS_4: u32 = 1;
/// The same for IPv6.
pub const NATIVE_SENDS_6: u32 = 2;

impl NativePeer {
    /// Whether packets of the family with this flag are sent natively at `now_tick`.
    #[inline(always)]
    pub const fn sends(&self, flag: u32, now_tick: u32) -> bool {
        self.flags & flag != 0 && (self.expires_tick.wrapping_sub(now_tick) as i32) > 0
    }
}
