//! The host-wide settings of the dataplane.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnetwork::Ipv4Network;
use remuda_abi::addr::Ip6;
use remuda_abi::frontend::address_id_be;

/// What every program on this host must know.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct HostConfig {
    pub node_id: u16,
    pub vni: u32,
    /// The local address of the tunnel. Behind 1:1 NAT, this is the private address. On a host without IPv4, it is
    /// [`super::placeholder_address`].
    pub underlay_ip: Ipv4Addr,
    /// The local address of the tunnel to peers that are reached over IPv6.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub underlay_ip6: Option<Ipv6Addr>,
    /// Address and endpoint id of `remuda0`.
    pub overlay_ip: Ipv4Addr,
    pub endpoint_id: u32,
    /// The address blocks of this host's endpoints. The first contains `overlay_ip`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub blocks: Vec<Ipv4Network>,
    pub dns_ip: Ipv4Addr,
    pub tunnel_port: u16,
    pub endpoint_mtu: u16,
    pub hash_seed: u64,
    pub overlay_pools: Vec<Ipv4Network>,
    pub vip_pools: Vec<Ipv4Network>,
    /// Addresses at which published ports answer here.
    pub frontend_ips: Vec<Ipv4Addr>,
    /// Uplink interface names.
    pub uplinks: Vec<String>,
    pub no_egress: bool,
    /// The clients that may route into the overlay through this host, sorted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub routed_clients: Vec<Ipv4Network>,
    /// Published ports (protocol number, port): reserved from local port choice.
    pub published: Vec<(u8, u16)>,
    /// The published ports whose new connections must pass the host's firewall.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub firewalled: Vec<(u8, u16)>,
    /// The same for ports that have their address in the key.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub firewalled_at: Vec<(Ipv4Addr, u8, u16)>,
    /// The published ports that plain Docker containers may reach.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub relayed: Vec<(u8, u16)>,
    /// The UDP ports among `relayed` that lead to one container of this host at all its addresses, sorted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub udp_host_ports: Vec<u16>,
    /// The fleet's IPv6 prefix (/96), in which an address ends with the overlay address or VIP it stands for; None = the
    /// fleet has no IPv6.
    #[serde(default)]
    pub prefix6: Option<Ipv6Addr>,
    /// IPv6 addresses of the fleet's hosts on the underlay, with their nodes, sorted.
    #[serde(default)]
    pub hosts6: Vec<(Ipv6Addr, u16)>,
    /// External IPv6 addresses: published ports answer there, on every host. Those of IPv4 are [`Route::External`].
    #[serde(default)]
    pub external6: Vec<Ipv6Addr>,
    /// Those of `external6` that are floating. See [`Route::Floating`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub floating6: Vec<Ipv6Addr>,
    /// The IPv6 addresses at which only their own ports answer, sorted. See [`Route::Dedicated`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dedicated6: Vec<Ipv6Addr>,
    /// It takes effect with the first settings, before any peer is known, so a joining host never sends clear text.
    #[serde(default, skip_serializing_if = "Protection::is_off")]
    pub protection: Protection,
    /// See [`remuda_api::assignment::Fleet::is_serverless`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_serverless: bool,
    /// See [`remuda_api::assignment::Node::routes_natively`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub routes_natively: bool,
}

impl HostConfig {
    /// The overlay and VIP pools that IPv4 packets can address.
    pub fn ipv4_pools(&self) -> impl Iterator<Item = Ipv4Network> {
        self.overlay_pools.iter().chain(&self.vip_pools).copied().filter(|pool| !is_ipv6_only_vip(pool.network()))
    }

    /// See [`masquerade_address`].
    pub fn masquerade_ip(&self) -> Option<Ipv4Addr> {
        self.blocks.first().map(masquerade_address)
    }

    /// See [`routed_address`]. `None` if there are no routed clients.
    pub fn routed_ip(&self) -> Option<Ipv4Addr> {
        self.blocks.first().filter(|_| !self.routed_clients.is_empty()).map(routed_address)
    }
}

/// The source address of the connections that a host masquerades into the overlay, such as those of plain Docker
/// containers. It differs from the host's overlay address, to which no ingress rule applies. No container gets it.
pub fn masquerade_address(first_block: &Ipv4Network) -> Ipv4Addr {
    first_block.network()
}

/// The source address of the connections that a host forwards for routed clients. No container gets it.
pub fn routed_address(first_block: &Ipv4Network) -> Ipv4Addr {
    first_block.broadcast()
}

/// How the dataplane protects tunnel packets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Protection {
    /// It sends clear text.
    #[default]
    Off,
    /// It sends only encrypted packets, and still accepts clear text.
    Sends,
    /// It also drops clear text.
    Required,
}

impl Protection {
    /// What a plan demands of the dataplane.
    pub fn of(plan: &remuda_api::encryption::Plan) -> Protection {
        match (plan.is_required, plan.send_epoch) {
            (true, _) => Protection::Required,
            (false, 0) => Protection::Off,
            (false, _) => Protection::Sends,
        }
    }

    fn is_off(&self) -> bool {
        *self == Protection::Off
    }
}

/// The address in a fleet's IPv6 prefix that stands for an overlay address or VIP.
pub fn in_prefix(prefix: Ipv6Addr, ip: Ipv4Addr) -> Ipv6Addr {
    Ipv6Addr::from_bits(prefix.to_bits() | u128::from(ip.to_bits()))
}

/// The inverse of [`in_prefix`]. It does not check the prefix, and returns an IPv4 address unchanged.
pub fn last_word(ip: IpAddr) -> Ipv4Addr {
    match ip {
        IpAddr::V4(ip) => ip,
        IpAddr::V6(ip) => Ipv4Addr::from_bits(ip.to_bits() as u32),
    }
}

/// Like [`last_word`], but `None` for an IPv6 address outside the fleet's prefix.
pub fn from_prefix(prefix: Option<Ipv6Addr>, ip: IpAddr) -> Option<Ipv4Addr> {
    let ip4 = last_word(ip);
    (ip.is_ipv4() || prefix.is_some_and(|prefix| in_prefix(prefix, ip4) == ip)).then_some(ip4)
}

/// Whether a VIP is only the last 32 bits of an IPv6 address. These lie in 0.0.0.0/8, which must get no kernel route:
/// Kubernetes takes any route to 0.0.0.0 for the default route.
pub fn is_ipv6_only_vip(ip: Ipv4Addr) -> bool {
    ip.octets()[0] == 0
}

/// What stands for an address in a frontend's key and in its `host_ip`. An IPv4 address stands for itself.
pub fn frontend_address(ip: IpAddr) -> Ipv4Addr {
    match ip {
        IpAddr::V4(ip) => ip,
        IpAddr::V6(ip) => Ipv4Addr::from_bits(u32::from_be(address_id_be(Ip6::new(ip.octets())))),
    }
}
