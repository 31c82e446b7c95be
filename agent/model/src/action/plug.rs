//! The settings of a container's interface.

use std::net::{Ipv4Addr, Ipv6Addr};

/// How a unit is wired.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plug {
    /// The unit (container) name.
    pub name: String,
    pub endpoint_id: u32,
    pub ip: Ipv4Addr,
    /// The same in the fleet's IPv6 prefix.
    pub ip6: Option<Ipv6Addr>,
    pub mtu: u16,
    pub no_egress: bool,
    /// May reach link-local addresses, such as a cloud's metadata service.
    pub link_local: bool,
    /// May reach the API port of its own host, because it has a service identity.
    pub reaches_api: bool,
    /// Its TCP connections within the fleet may exceed `mtu` by the tunnel's header, because hosts route natively.
    pub has_full_mtu: bool,
    /// The socket hooks leave its connections alone, so they are translated per packet.
    pub is_per_packet: bool,
}
