//! The hosts of an assignment: the address at which this host reaches each, and the routes to them.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnetwork::Ipv4Network;
use remuda_api::assignment::{self, Assignment};
use remuda_api::tunnel::family::{self, Family};

use super::check::Checker;
use super::checks::Check;
use crate::action::{HostConfig, Node, Route, is_placeholder, placeholder_address};

/// The owner in the route to an address that this host cannot reach, because it is in another private network. The
/// route exists because packets for published ports carry that address through the tunnel.
const NO_NODE: u16 = 0;

/// A host of the environment, checked.
pub(super) struct CheckedNode {
    /// With the address that [`tunnel_address`] selects.
    pub(super) node: Node,
    pub(super) advertised_ip: Ipv4Addr,
    pub(super) private_ip: Option<Ipv4Addr>,
    pub(super) blocks: Vec<Ipv4Network>,
    pub(super) host_endpoint_id: u32,
    pub(super) frontend_ips: Vec<Ipv4Addr>,
    pub(super) frontend_ips6: Vec<Ipv6Addr>,
}

impl CheckedNode {
    /// The addresses at which its published ports answer. Behind 1:1 NAT, the public one is on no interface.
    pub(super) fn published_ips(&self) -> Vec<Ipv4Addr> {
        let public = Some(self.advertised_ip).filter(|ip| self.private_ip.is_some() && !self.frontend_ips.contains(ip));
        self.frontend_ips.iter().copied().chain(public).collect()
    }
}

/// The tunnel address that is on one of the host's interfaces.
pub fn local_address(node: &assignment::Node) -> &str {
    if node.private_ip.is_empty() { &node.underlay_ip } else { &node.private_ip }
}

/// Identifies the private network of a host. Addresses cannot, because unrelated networks use the same ones.
///
/// A host starts in a network of its own, and joins one with a smaller number after it has reached a member directly.
/// The initial number begins with the node id, so a new host joins the older ones. It ends with bits of the address,
/// so a host that moves leaves its members behind.
pub fn private_network(node: &assignment::Node) -> u32 {
    if node.private_network != 0 {
        return node.private_network;
    }
    let bits = local_address(node).parse().map_or(0, Ipv4Addr::to_bits);
    node.id << 16 | (bits ^ bits >> 16) & 0xffff
}

/// The address to which `own` sends packets for `peer`. Both hosts make the same choice.
pub fn tunnel_address<'a>(own: &assignment::Node, peer: &'a assignment::Node) -> &'a str {
    let is_private = !peer.private_ip.is_empty() && private_network(own) == private_network(peer);
    if is_private { &peer.private_ip } else { &peer.underlay_ip }
}

pub(super) fn nodes(assignment: &Assignment, check: &mut Checker) -> BTreeMap<u16, CheckedNode> {
    let own = assignment.nodes.iter().find(|node| node.id == assignment.node_id);
    let mut nodes = BTreeMap::new();
    for record in &assignment.nodes {
        let name = format!("node {} ({})", record.id, record.name);
        let mut at = check.record(name.as_str());
        let id = at.node_id("id", record.id);
        let advertised_ip = match at.address("underlay_ip", &record.underlay_ip) {
            IpAddr::V4(ip) => ip,
            IpAddr::V6(_) => placeholder_address(id),
        };
        if !record.underlay_ip6.is_empty() && record.underlay_ip6.parse::<Ipv6Addr>().is_err() {
            let text = &record.underlay_ip6;
            at.problem("underlay_ip6", format!("is {text:?}: expected an IPv6 address such as 2001:db8::5"));
        }
        let underlay_ip6 = own.and_then(family::address6).and(family::address6(record));
        let family = own.map_or(Some(Family::Ipv4), |own| family::between(own, record));
        let private_ip = (!record.private_ip.is_empty()).then(|| at.ip("private_ip", &record.private_ip));
        let underlay_ip = own.and_then(|own| tunnel_address(own, record).parse().ok()).unwrap_or(advertised_ip);
        let addresses: Vec<IpAddr> = record.frontend_ips.iter().map(|ip| at.address("frontend_ips", ip)).collect();
        let (frontend_ips, frontend_ips6) = by_family(&addresses);
        let checked = CheckedNode {
            node: Node { id, underlay_ip, underlay_ip6, family },
            advertised_ip,
            private_ip,
            blocks: record.blocks.iter().map(|block| at.network("blocks", block)).collect(),
            host_endpoint_id: at.endpoint_id("host_endpoint_id", record.host_endpoint_id),
            frontend_ips,
            frontend_ips6,
        };
        if checked.blocks.is_empty() {
            at.problem("blocks", "is empty: a host needs at least one address block");
        }
        nodes.insert(id, checked);
    }
    nodes
}

pub(super) fn by_family(addresses: &[IpAddr]) -> (Vec<Ipv4Addr>, Vec<Ipv6Addr>) {
    let of4 = addresses.iter().filter_map(|ip| if let IpAddr::V4(ip) = ip { Some(*ip) } else { None });
    let of6 = addresses.iter().filter_map(|ip| if let IpAddr::V6(ip) = ip { Some(*ip) } else { None });
    (of4.collect(), of6.collect())
}

/// The IPv6 addresses of all hosts, sorted. An address that several hosts have belongs to this host if it is one.
pub(super) fn hosts6(nodes: &BTreeMap<u16, CheckedNode>, own_id: u16) -> Vec<(Ipv6Addr, u16)> {
    let all = nodes.values().chain(nodes.get(&own_id));
    let owners: BTreeMap<_, _> = all.flat_map(|host| host.frontend_ips6.iter().map(|ip| (*ip, host.node.id))).collect();
    owners.into_iter().collect()
}

pub(super) fn routes(
    host: &HostConfig,
    nodes: &BTreeMap<u16, CheckedNode>,
    external_ips: &[Ipv4Addr],
) -> BTreeMap<Ipv4Network, Route> {
    let mut routes = BTreeMap::new();
    routes.extend(host.overlay_pools.iter().map(|pool| (*pool, Route::Pool)));
    routes.extend(host.vip_pools.iter().flat_map(|pool| without_unspecified(*pool)).map(|part| (part, Route::Vip)));
    for CheckedNode { node, blocks, .. } in nodes.values() {
        let block = Route::Block { node_id: node.id, underlay_ip: node.underlay_ip };
        routes.extend(blocks.iter().map(|prefix| (*prefix, block)));
    }
    // Hosts in unrelated networks can have the same address. The later entry wins, so this host comes last.
    let is_foreign = |node: &&CheckedNode| node.private_ip.is_some_and(|ip| ip != node.node.underlay_ip);
    let local_ips = |node: &CheckedNode| node.frontend_ips.iter().copied().chain(node.private_ip).collect::<Vec<_>>();
    let foreign = nodes.values().filter(is_foreign).flat_map(local_ips).map(|ip| (ip, NO_NODE));
    let reachable = nodes.values().chain(nodes.get(&host.node_id)).flat_map(|node| {
        let ips = if is_foreign(&node) { Vec::new() } else { local_ips(node) };
        ips.into_iter().chain([node.advertised_ip]).filter(|ip| !is_placeholder(*ip)).map(|ip| (ip, node.node.id))
    });
    routes
        .extend(foreign.chain(reachable).map(|(ip, node_id)| (Ipv4Network::from(ip), Route::HostAddress { node_id })));
    // After the hosts' own: one that moves between hosts is nobody's, even while one of them holds it.
    routes.extend(external_ips.iter().map(|ip| (Ipv4Network::from(*ip), Route::External)));
    routes.insert(Ipv4Network::from(host.dns_ip), Route::Dns);
    routes
}

/// DHCP clients send from 0.0.0.0, and uplinks drop packets whose source has a route inside.
fn without_unspecified(pool: Ipv4Network) -> Vec<Ipv4Network> {
    if !pool.network().is_unspecified() {
        return vec![pool];
    }
    let upper_half = |len_bits: u8| Ipv4Network::new(Ipv4Addr::from_bits(1 << (32 - len_bits)), len_bits).ok();
    (pool.prefix() + 1..=32).filter_map(upper_half).collect()
}

pub(super) fn peers(host: &HostConfig, nodes: &BTreeMap<u16, CheckedNode>) -> BTreeMap<u16, Node> {
    nodes.iter().filter(|(id, _)| **id != host.node_id).map(|(id, checked)| (*id, checked.node)).collect()
}

/// Health checks of host-network containers name the host's advertised address. Sends them where the tunnel goes.
pub(super) fn redirect_checks(checks: &mut BTreeMap<u32, Check>, nodes: &BTreeMap<u16, CheckedNode>) {
    for host in nodes.values().filter(|host| host.node.underlay_ip != host.advertised_ip) {
        for check in checks.values_mut().filter(|check| *check.target.ip() == host.advertised_ip) {
            check.target.set_ip(host.node.underlay_ip);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::desired::desired;
    use crate::desired::fixtures::two_hosts;

    fn behind_nat(private_ips: [&str; 2]) -> Assignment {
        let mut assignment = two_hosts();
        assignment.node_id = assignment.nodes[0].id;
        for (node, ip) in assignment.nodes.iter_mut().zip(private_ips) {
            node.underlay_ip = format!("203.0.113.{}", node.id);
            (node.private_ip, node.frontend_ips) = (ip.into(), vec![ip.into()]);
        }
        assignment
    }

    /// This host's address, its peer's address, and the owner of `ip`.
    fn addresses(assignment: &Assignment, ip: &str) -> (String, String, Route) {
        let desired = desired(assignment, &[]).unwrap();
        let route = desired.routes[&ip.parse::<Ipv4Network>().unwrap()];
        (desired.host.underlay_ip.to_string(), desired.nodes[&2].underlay_ip.to_string(), route)
    }

    #[test]
    fn the_public_address_behind_nat_is_among_the_hosts_own() {
        let host = desired(&behind_nat(["172.31.0.2", "172.31.0.3"]), &[]).unwrap().host;
        assert_eq!(host.frontend_ips, [Ipv4Addr::new(172, 31, 0, 2), Ipv4Addr::new(203, 0, 113, 1)]);
    }

    #[test]
    fn hosts_in_the_same_subnet_use_private_addresses_only_after_one_has_reached_the_other() {
        let mut assignment = behind_nat(["172.31.0.2", "172.31.0.3"]);
        let owner = |node_id| Route::HostAddress { node_id };
        assert_eq!(
            addresses(&assignment, "172.31.0.3/32"),
            ("172.31.0.2".into(), "203.0.113.2".into(), owner(NO_NODE))
        );
        assignment.nodes[1].private_network = private_network(&assignment.nodes[0]);
        assert_eq!(addresses(&assignment, "172.31.0.3/32"), ("172.31.0.2".into(), "172.31.0.3".into(), owner(2)));
        assert_eq!(tunnel_address(&assignment.nodes[1], &assignment.nodes[0]), "172.31.0.2");
        assignment.nodes[0].private_ip = "172.31.0.9".into();
        assert_eq!(tunnel_address(&assignment.nodes[1], &assignment.nodes[0]), "203.0.113.1", "the first host moved");
    }

    #[test]
    fn an_address_that_two_hosts_have_belongs_to_this_host() {
        let found = addresses(&behind_nat(["172.31.0.2"; 2]), "172.31.0.2/32");
        assert_eq!(found, ("172.31.0.2".into(), "203.0.113.2".into(), Route::HostAddress { node_id: 1 }));
    }
}
