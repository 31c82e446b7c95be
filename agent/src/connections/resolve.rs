//! Converts what the kernel counts, by endpoint and address, to records by identity.

use std::collections::{HashMap, HashSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnetwork::Ipv4Network;
use remuda_abi::addr::{PROTO_TCP, PROTO_UDP};
use remuda_abi::connection::{CONNECTION_INGRESS, CONNECTION_UNSENT, CONNECTION_V6, ConnectionCounts, ConnectionKey};
use remuda_abi::netpolicy::rule_id;
use remuda_api::policy::ConnectionCount;
use remuda_api::traffic::BackendCounts;

use crate::action::from_prefix;
use crate::told::Told;

/// The ports to which resolver libraries connect a UDP socket to sort addresses. glibc uses the port of the connection.
const PROBE_PORTS: [u32; 3] = [0, 9, 65_535];

/// The addresses and rules of one assignment.
#[derive(Default)]
pub(super) struct Directory {
    pub(super) generation: u64,
    /// The identities of containers and VIPs.
    by_address: HashMap<Ipv4Addr, u32>,
    /// The identities of this host's endpoints.
    by_endpoint: HashMap<u32, u32>,
    /// The endpoint ID and service ID of each container.
    backends: HashMap<Ipv4Addr, (u32, u32)>,
    watched_services: HashSet<u32>,
    pub(super) identities: HashSet<u32>,
    pools: Vec<Ipv4Network>,
    prefix6: Option<Ipv6Addr>,
    rules: HashMap<u32, String>,
}

impl Directory {
    pub(super) fn of(assignment: &Told) -> Directory {
        let rest = assignment.rest();
        let mut directory =
            Directory { generation: assignment.generation, rules: rule_names(&rest.policies), ..Directory::default() };
        for service in assignment.services() {
            directory.identities.insert(service.id);
            directory.watched_services.extend((service.is_watched || service.eject).then_some(service.id));
            directory.by_address.extend(service.vip.parse().ok().map(|vip| (vip, service.id)));
        }
        for endpoint in assignment.endpoints().filter(|endpoint| !endpoint.host_network) {
            let identity = endpoint.policy_identity();
            directory.identities.insert(identity);
            // A replacement can have the address of a container that is leaving.
            let is_owner = |ip: &Ipv4Addr| endpoint.serving || !directory.backends.contains_key(ip);
            if let Some(ip) = endpoint.ip.parse().ok().filter(is_owner) {
                directory.backends.insert(ip, (endpoint.id, endpoint.service_id));
            }
            directory.by_address.extend(endpoint.ip.parse().ok().map(|ip| (ip, identity)));
            directory.by_endpoint.extend((endpoint.node_id == rest.node_id).then_some((endpoint.id, identity)));
        }
        if let Some(fleet) = &rest.fleet {
            directory.pools =
                fleet.overlay_pools.iter().chain(&fleet.vip_pools).filter_map(|pool| pool.parse().ok()).collect();
            directory.prefix6 = fleet.overlay_prefix6.split('/').next().and_then(|prefix| prefix.parse().ok());
        }
        directory
    }

    /// Empty counts for the container at `address`, and whether its service is watched.
    pub(super) fn backend(&self, address: IpAddr) -> Option<(BackendCounts, bool)> {
        let (endpoint_id, service_id) = *self.backends.get(&self.inside(address)?)?;
        let none = BackendCounts { endpoint_id, service_id, ..BackendCounts::default() };
        Some((none, self.watched_services.contains(&service_id)))
    }

    /// The IPv4 form of an address in the overlay.
    fn inside(&self, address: IpAddr) -> Option<Ipv4Addr> {
        from_prefix(self.prefix6, address).filter(|ip| self.pools.iter().any(|pool| pool.contains(*ip)))
    }
}

/// The names of all rules by the number that the maps know them by.
pub(crate) fn rule_names(policies: &[remuda_api::assignment::Policy]) -> HashMap<u32, String> {
    let names = policies.iter().flat_map(|policy| policy.rules.iter().map(|rule| &rule.name).chain([&policy.name]));
    names.map(|name| (rule_id(name), name.clone())).collect()
}

/// The current directory, and the one before it for containers that have just been removed.
#[derive(Default)]
pub(super) struct Directories(pub(super) [Directory; 2]);

impl Directories {
    /// A record without counts. `None` if the endpoint is unknown, or the peer is in the overlay but is no container.
    pub(super) fn record(
        &self,
        endpoint_id: u32,
        is_egress: bool,
        peer: IpAddr,
        protocol: u8,
        port: u16,
    ) -> Option<ConnectionCount> {
        let identity = *self.0.iter().find_map(|directory| directory.by_endpoint.get(&endpoint_id))?;
        let (peer_identity, peer_address) = match self.0[0].inside(peer) {
            Some(ip) => (*self.0.iter().find_map(|directory| directory.by_address.get(&ip))?, String::new()),
            None => (0, if is_egress { peer.to_string() } else { String::new() }),
        };
        let (protocol, port) = (protocol.into(), port.into());
        Some(ConnectionCount { identity, is_egress, peer_identity, peer_address, protocol, port, ..Default::default() })
    }

    /// The records for one reading of the kernel's map.
    pub(super) fn convert(&self, taken: &[(ConnectionKey, ConnectionCounts)]) -> Vec<ConnectionCount> {
        let one = |(key, counts): &(ConnectionKey, ConnectionCounts)| {
            let is_egress = key.flags & CONNECTION_INGRESS == 0;
            let empty = self.record(key.endpoint_id, is_egress, peer_of(key), key.proto, u16::from_be(key.port_be))?;
            let rule = self.0.iter().find_map(|directory| directory.rules.get(&(counts.rule_id as u32)));
            let ConnectionCounts { attempts, failed, denied, audited, .. } = *counts;
            // The socket hook counts an attempt before policy sees it, and does not see the attempts of others.
            let allowed = attempts.saturating_sub(denied).max(audited);
            let count =
                ConnectionCount { allowed, failed, denied, audited, rule: rule.cloned().unwrap_or_default(), ..empty };
            Some((key.flags & CONNECTION_UNSENT != 0, count))
        };
        let counts: Vec<(bool, ConnectionCount)> = taken.iter().filter_map(one).collect();
        let target = |count: &ConnectionCount| (count.identity, count.peer_identity, count.port);
        let is_tcp = |count: &&ConnectionCount| count.protocol == u32::from(PROTO_TCP) && count.is_egress;
        let over_tcp: HashSet<_> = counts.iter().map(|(_, count)| count).filter(is_tcp).map(target).collect();
        let is_probe = |count: &ConnectionCount| {
            count.protocol == u32::from(PROTO_UDP)
                && (PROBE_PORTS.contains(&count.port) || over_tcp.contains(&target(count)))
        };
        counts
            .into_iter()
            .filter(|(is_unsent, count)| !(*is_unsent && is_probe(count)))
            .map(|(_, count)| count)
            .collect()
    }
}

pub(super) fn peer_of(key: &ConnectionKey) -> IpAddr {
    let octets @ [a, b, c, d, ..] = key.peer_be.octets();
    if key.flags & CONNECTION_V6 == 0 { IpAddr::from([a, b, c, d]) } else { IpAddr::from(octets) }
}

#[cfg(test)]
mod netpolicy_tests {
    use remuda_abi::addr::{Ip6, ip_be};
    use remuda_api::assignment::{Assignment, Endpoint, Fleet};

    use super::*;

    fn directories() -> Directories {
        let endpoint =
            |id: u32, ip: &str| Endpoint { id, service_id: id * 10, node_id: id, ip: ip.into(), ..Default::default() };
        let fleet = Fleet { overlay_pools: vec!["10.42.0.0/16".into()], ..Fleet::default() };
        let endpoints = vec![endpoint(1, "10.42.0.5"), endpoint(2, "10.42.1.5")];
        let assignment = Told::from(Assignment { node_id: 1, fleet: Some(fleet), endpoints, ..Assignment::default() });
        Directories([Directory::of(&assignment), Directory::default()])
    }

    fn attempt(peer: [u8; 4], proto: u8, port: u16) -> (ConnectionKey, ConnectionCounts) {
        let flags = if proto == PROTO_UDP { CONNECTION_UNSENT } else { 0 };
        let peer_be = Ip6::of_words_be([ip_be(peer), 0, 0, 0]);
        let key = ConnectionKey { endpoint_id: 1, port_be: port.to_be(), proto, flags, peer_be };
        (key, ConnectionCounts { attempts: 1, ..ConnectionCounts::default() })
    }

    #[test]
    fn peers_become_identities_and_the_probes_of_resolvers_are_left_out() {
        let taken = [
            attempt([10, 42, 1, 5], PROTO_UDP, 80),
            attempt([10, 42, 1, 5], PROTO_TCP, 80),
            attempt([10, 42, 1, 5], PROTO_UDP, 8125),
            attempt([10, 42, 1, 6], PROTO_TCP, 80),
            attempt([192, 0, 2, 7], PROTO_UDP, 65_535),
            attempt([192, 0, 2, 7], PROTO_TCP, 443),
        ];
        let counts = directories().convert(&taken);
        let found: Vec<_> =
            counts.iter().map(|c| (c.identity, c.peer_identity, &*c.peer_address, c.protocol, c.port)).collect();
        assert_eq!(found, [(10, 20, "", 6, 80), (10, 20, "", 17, 8125), (10, 0, "192.0.2.7", 6, 443)]);
    }
}
