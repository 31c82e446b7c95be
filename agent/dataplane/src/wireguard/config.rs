//! The configuration of a WireGuard device, in the same form for both implementations.

use std::net::{Ipv4Addr, SocketAddr};

/// Keeps NAT mappings open, and makes every pair of hosts shake hands even without traffic.
const KEEPALIVE_S: u16 = 25;

/// A Curve25519 key.
pub type Key = [u8; 32];

/// Another host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Peer {
    pub public_key: Key,
    /// Where packets are sent. WireGuard replaces it with the source of each authentic packet.
    /// In a [`Change`], `None` keeps the current one.
    pub endpoint: Option<SocketAddr>,
    /// The only address that the peer has inside the device.
    /// In a [`Change`], `None` keeps the current one. Writing it again would drop packets for a moment.
    pub address: Option<Ipv4Addr>,
    /// Unix milliseconds, or 0 if there was none. Ignored in a [`Change`].
    pub last_handshake_ms: u64,
    /// The peer has no keepalive, so the device starts a handshake only if it has a packet to send.
    pub is_passive: bool,
}

impl Peer {
    /// WireGuard's persistent keepalive interval, in which 0 means off.
    pub(super) fn keepalive_s(&self) -> u16 {
        if self.is_passive { 0 } else { KEEPALIVE_S }
    }
}

/// What a device holds. It has no `Debug`, because of the private key.
#[derive(Clone, Default)]
pub struct Config {
    pub private_key: Option<Key>,
    pub port: u16,
    pub peers: Vec<Peer>,
}

/// What to change in a device. Removals come first.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Change {
    pub private_key: Option<Key>,
    pub port: Option<u16>,
    pub remove: Vec<Key>,
    pub put: Vec<Peer>,
}
