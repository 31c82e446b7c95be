//! The tunnel over IPv6: the peers that have an IPv6 tunnel address, or no family in common with this host.
//!
//! Every other map identifies a host by 32 bits: its IPv4 tunnel address, or [`placeholder_be`] if it has none.

use crate::{addr::Ip6, plain::plain};

/// In [`crate::host::Host::flags`]: map PEERS6 has entries, so the programs consult it.
pub const HOST_TUNNEL6: u16 = 1 << 6;
/// How much longer an outer IPv6 header is than an outer IPv4 header.
pub const IPV6_EXTRA_BYTES: u16 = 20;
/// Size of maps PEERS6 and NODES6, the same as that of map NODES.
pub const PEERS6_MAX: usize = 16384;

/// Value of map PEERS6, whose key is that of map NODES. A peer without an entry is reached over IPv4.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Peer6 {
    /// Its IPv6 tunnel address, or [`Ip6::NONE`].
    pub ip_be: Ip6,
    /// [`SEND_IPV4`], [`SEND_IPV6`] or [`SEND_NOTHING`].
    pub send: u32,
}
plain!(Peer6 = 20 / 4);

/// The two hosts have no address family in common.
pub const SEND_NOTHING: u32 = 0;
/// Tunnel packets for the peer get an outer IPv4 header.
pub const SEND_IPV4: u32 = 4;
/// Tunnel packets for the peer get an outer IPv6 header.
pub const SEND_IPV6: u32 = 6;

/// The address that stands for a host without IPv4.
#[inline(always)]
pub const fn placeholder_be(node_id: u16) -> u32 {
    crate::tunnel::wireguard_address_be(node_id)
}

/// Whether this is a result of [`placeholder_be`].
#[inline(always)]
pub const fn is_placeholder(ip_be: u32) -> bool {
    ip_be & 0xffff_0000_u32.to_be() == placeholder_be(0)
}
