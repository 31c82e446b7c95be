//! The containers, hosts and addresses of one of the two systems under comparison.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use anyhow::Result;
use remuda_lab::{Lab, netns};

/// Named like a top-level domain.
pub const STACK: &str = "dev";
/// The port on which servers listen, and the published port that leads to it in the container `far`.
pub const PORT: u16 = 7000;
pub const PUBLISHED_PORT: u16 = 8000;
/// `far` publishes this port under the same number.
pub const SAME_PORT: u16 = 7001;
pub const REPLICAS: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Family {
    V4,
    V6,
}

impl Family {
    pub fn of(ip: IpAddr) -> Family {
        if ip.is_ipv4() { Family::V4 } else { Family::V6 }
    }

    pub fn choose<T>(self, v4: T, v6: T) -> T {
        if self == Family::V4 { v4 } else { v6 }
    }

    pub fn unspecified(self) -> IpAddr {
        self.choose(Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into())
    }

    pub fn loopback(self) -> IpAddr {
        self.choose(Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into())
    }

    /// The first address of this family.
    pub fn pick(self, addresses: &[IpAddr]) -> IpAddr {
        *addresses.iter().find(|ip| Family::of(**ip) == self).unwrap_or_else(|| panic!("no {self:?} in {addresses:?}"))
    }
}

/// A host, a container or the outside machine.
#[derive(Clone)]
pub struct Place {
    pub netns: String,
    pub addresses: Vec<IpAddr>,
}

impl Place {
    pub fn new<'a>(netns: &str, addresses: impl IntoIterator<Item = &'a String>) -> Result<Place> {
        let addresses = addresses.into_iter().map(|text| text.parse()).collect::<Result<_, _>>()?;
        Ok(Place { netns: netns.to_owned(), addresses })
    }

    pub fn outside(lab: &Lab) -> Result<Place> {
        let client = &lab.state.client;
        Place::new(&client.netns, [&client.ip].into_iter().chain(&client.ip6))
    }
}

pub struct Container {
    pub pid: u64,
    pub place: Place,
    /// The service's VIPs. On Docker, which has none, the container's addresses.
    pub vips: Vec<IpAddr>,
}

impl Container {
    pub fn new(pid: u64, addresses: Vec<IpAddr>, vips: Vec<IpAddr>) -> Container {
        Container { pid, place: Place { netns: format!("/proc/{pid}/ns/net"), addresses }, vips }
    }
}

/// On Docker, `near_host` and `far_host` are the same.
pub struct System {
    /// Runs `client` and `near`.
    pub near_host: Place,
    /// Runs `far`.
    pub far_host: Place,
    pub outside: Place,
    pub client: Container,
    pub near: Container,
    /// Publishes ports, and has the alias `api` and the host name `box`.
    pub far: Container,
    /// Has its own upstream DNS server, as the replicas do.
    pub custom: Container,
    /// The replicas of the service `pool`.
    pub replicas: Vec<Container>,
    /// The containers' default gateways.
    pub gateways: Vec<IpAddr>,
    /// Addresses of the container network that nothing has.
    pub unused: Vec<IpAddr>,
}

impl System {
    /// Describes an address in words that are the same for both systems.
    pub fn describe(&self, ip: IpAddr) -> String {
        let containers = [("client", &self.client), ("near", &self.near), ("far", &self.far), ("custom", &self.custom)];
        for (name, container) in containers.into_iter().chain(self.replicas.iter().map(|one| ("replica", one))) {
            if container.place.addresses.contains(&ip) {
                return name.to_owned();
            } else if container.vips.contains(&ip) {
                return "VIP".to_owned();
            }
        }
        if self.outside.addresses.contains(&ip) {
            "outside".to_owned()
        } else if [&self.near_host, &self.far_host].iter().any(|host| has_address(&host.netns, ip)) {
            "host".to_owned()
        } else {
            ip.to_string()
        }
    }
}

/// Whether an interface other than the loopback has the address.
fn has_address(namespace: &str, ip: IpAddr) -> bool {
    let all = netns::inside(namespace, || nix::ifaddrs::getifaddrs().unwrap().filter_map(|one| one.address).collect());
    let all: Vec<nix::sys::socket::SockaddrStorage> = all.unwrap();
    let is_it = |one: &nix::sys::socket::SockaddrStorage| {
        one.as_sockaddr_in().is_some_and(|v4| v4.ip() == ip) || one.as_sockaddr_in6().is_some_and(|v6| v6.ip() == ip)
    };
    !ip.is_loopback() && all.iter().any(is_it)
}
