//! The address families in the facts of a host.

use std::net::Ipv6Addr;

use super::HostFacts;
use crate::tunnel::family::{Family, is_ipv6_only};

impl HostFacts {
    /// The IPv6 address at which the host can carry the tunnel.
    pub fn address6(&self) -> Option<Ipv6Addr> {
        self.underlay_ip.parse().or_else(|_| self.underlay_ip6.parse()).ok()
    }

    /// The only family in which the host can carry the tunnel. `None` for a dual-stack host.
    pub fn only_family(&self) -> Option<Family> {
        if is_ipv6_only(&self.underlay_ip) {
            return Some(Family::Ipv6);
        }
        self.underlay_ip6.is_empty().then_some(Family::Ipv4)
    }
}
