//! The IPv6 prefix of a dual-stack cluster.
//!
//! The dataplane knows an IPv6 address inside the cluster by its short form, the last 32 bits, so all these addresses
//! share one /96. The API server allocates the cluster IPs, so the prefix is the /96 around its range. A pod's short form
//! is its IPv4 address.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnetwork::{Ipv4Network, Ipv6Network};

const PREFIX_BITS: u8 = 96;
/// The short forms of cluster IPs lie here, where they cannot hide an IPv4 address.
const SHORT_SERVICE_RANGE: Ipv4Network = Ipv4Network::new_checked(Ipv4Addr::UNSPECIFIED, 8).unwrap();

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Prefix(Ipv6Addr);

impl Prefix {
    /// The prefix for a cluster whose first IPv6 service range is `range`, or why there is none.
    pub(crate) fn around(range: Ipv6Network) -> Result<Prefix, String> {
        let first = range.network();
        if first.segments()[0] == 0 || first.is_multicast() || first.is_unicast_link_local() {
            return Err("it has reserved addresses".into());
        }
        let prefix = Prefix(Ipv6Addr::from_bits(first.to_bits() >> 32 << 32));
        prefix.short_range(range).map(|_| prefix)
    }

    /// The short forms of a service range, or why it has none.
    pub(crate) fn short_range(self, range: Ipv6Network) -> Result<Ipv4Network, String> {
        let short = self.short(range.network()).zip(range.prefix().checked_sub(PREFIX_BITS));
        let short = short.and_then(|(first, len_bits)| Ipv4Network::new(first, len_bits).ok());
        let outer = || format!("it must lie in {}/{}", self.0, PREFIX_BITS + SHORT_SERVICE_RANGE.prefix());
        short.filter(|short| short.is_subnet_of(SHORT_SERVICE_RANGE)).ok_or_else(outer)
    }

    /// `None` if the address is outside the prefix.
    pub(crate) fn short(self, ip: Ipv6Addr) -> Option<Ipv4Addr> {
        u32::try_from(ip.to_bits() ^ self.0.to_bits()).ok().map(Ipv4Addr::from_bits)
    }
}

impl std::fmt::Display for Prefix {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{PREFIX_BITS}", self.0)
    }
}

/// The address by which the dataplane knows `ip`: an IPv4 address itself, or a short form.
pub(crate) fn short(prefix: Option<Prefix>, ip: IpAddr) -> Option<Ipv4Addr> {
    match ip {
        IpAddr::V4(ip) => Some(ip),
        IpAddr::V6(ip) => prefix?.short(ip),
    }
}
