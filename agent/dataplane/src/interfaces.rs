//! The roles of the host's interfaces.

use std::collections::BTreeSet;

/// Which interfaces do what. Outbound traffic needs no set: it is masqueraded on every interface.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Interfaces {
    /// Carry the tunnel.
    pub tunnel: BTreeSet<String>,
    /// Serve published ports.
    pub published: BTreeSet<String>,
    /// The members of `published` that may run XDP.
    pub primary: BTreeSet<String>,
    /// The largest tunnel packet that this host sends, in bytes.
    pub mtu_bytes: u32,
    /// Published ports do not answer at the tunnel address, because its interface is not in `published`.
    pub is_tunnel_address_closed: bool,
}
