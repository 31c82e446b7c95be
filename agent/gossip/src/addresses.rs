//! The underlay addresses of a host, at most one of each family.

use std::net::{IpAddr, Ipv4Addr};

/// One or two addresses, in order of preference.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Addresses {
    pub first: IpAddr,
    pub second: Option<IpAddr>,
}

impl Addresses {
    /// The first two of `ips`, or None if there is none.
    pub fn of(ips: impl IntoIterator<Item = Option<IpAddr>>) -> Option<Addresses> {
        let mut ips = ips.into_iter().flatten();
        Some(Addresses { first: ips.next()?, second: ips.next() })
    }

    /// Whether one of them is of this family.
    pub fn has_family(&self, is_ipv6: bool) -> bool {
        self.first.is_ipv6() == is_ipv6 || self.second.is_some()
    }

    pub fn contains(&self, ip: IpAddr) -> bool {
        self.first == ip || self.second == Some(ip)
    }

    /// Replaces the IPv4 address, if there is one.
    pub fn replace_ipv4(&mut self, ip: Ipv4Addr) {
        for held in std::iter::once(&mut self.first).chain(&mut self.second).filter(|held| held.is_ipv4()) {
            *held = ip.into();
        }
    }
}

impl From<Ipv4Addr> for Addresses {
    fn from(ip: Ipv4Addr) -> Addresses {
        Addresses { first: ip.into(), second: None }
    }
}
