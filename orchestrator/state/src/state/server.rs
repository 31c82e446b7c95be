//! The servers of a fleet that keeps its state in etcd. The leader keeps the list equal in all environments.

use std::collections::BTreeMap;
use std::net::{SocketAddr, SocketAddrV4};
use std::sync::Arc;

use remuda_api::link::HostFacts;
use serde::{Deserialize, Serialize};

use super::{FleetRecord, State};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServerRecord {
    pub name: String,
    /// `IP:PORT` of its API.
    pub address: String,
    /// Hex SHA-256 of the secret with which it authenticates to the other servers.
    pub secret_digest: String,
    /// Hex SHA-256 of the administrator key that was created for it. The first server has none.
    pub key_digest: String,
    /// The URL at which the other members reach its etcd member. Empty with an external etcd.
    pub peer_url: String,
    /// The TCP ports of its etcd member, which services must not publish.
    pub etcd_ports: Vec<u16>,
    /// It has been admitted, and has not caught up yet.
    pub is_joining: bool,
    /// When it was admitted, in Unix milliseconds.
    pub created_ms: u64,
}

impl ServerRecord {
    /// Whether the host with these facts has the server's address.
    pub fn is_on(&self, host: &HostFacts) -> bool {
        let ip = remuda_api::authority::host(&self.address);
        host.frontend_ips.iter().chain([&host.underlay_ip]).any(|own| own == ip)
    }
}

impl State {
    /// For each server with an IPv4 address on a dual-stack host, `IP:PORT` in both families.
    pub fn server_addresses6(&self) -> BTreeMap<String, String> {
        let both = |server: &ServerRecord| {
            let port = server.address.parse::<SocketAddrV4>().ok()?.port();
            let ip = self.nodes.values().find(|node| server.is_on(&node.facts))?.facts.address6()?;
            Some((server.address.clone(), SocketAddr::from((ip, port)).to_string()))
        };
        self.fleet.servers.iter().filter_map(both).collect()
    }
}

impl FleetRecord {
    /// `IP:PORT` of every server that has finished joining. Empty while the fleet has one server without etcd.
    pub fn server_addresses(&self) -> Vec<String> {
        self.servers.iter().filter(|server| !server.is_joining).map(|server| server.address.clone()).collect()
    }

    /// Whether a host runs a server. Without a list of servers, the host's own report decides.
    pub fn is_manager(&self, host: &HostFacts) -> bool {
        if self.servers.is_empty() {
            return host.is_manager;
        }
        self.servers.iter().any(|server| !server.is_joining && server.is_on(host))
    }
}

impl State {
    /// Prepares a backup for its restore onto one server. Earlier servers that reach that one will stop.
    pub fn forget_servers(&mut self) {
        self.image_catalog = None;
        if !self.authority.keys.is_unused() {
            Arc::make_mut(&mut self.authority).keys.forget_etcd();
        }
        if !self.fleet.servers.is_empty() {
            let fleet = Arc::make_mut(&mut self.fleet);
            fleet.removed_servers.extend(fleet.servers.drain(..).map(|server| server.secret_digest));
        }
    }

    /// Replaces the list of servers and updates the roles of the hosts.
    pub fn set_servers(&mut self, servers: Vec<ServerRecord>) {
        Arc::make_mut(&mut self.fleet).servers = servers;
        for node in self.nodes.values_mut() {
            let is_manager = self.fleet.is_manager(&node.facts);
            if node.facts.is_manager != is_manager {
                Arc::make_mut(node).facts.is_manager = is_manager;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::Node;
    use super::*;

    #[test]
    fn a_server_is_found_on_its_host_in_both_families() {
        let at = |address: &str| ServerRecord { address: address.into(), ..ServerRecord::default() };
        let only6 = HostFacts { underlay_ip: "2001:db8::1".into(), ..HostFacts::default() };
        assert!(at("[2001:db8::1]:8443").is_on(&only6) && !at("[2001:db8::2]:8443").is_on(&only6));

        let mut state = State::default();
        let facts = HostFacts { underlay_ip: "192.0.2.1".into(), underlay_ip6: "2001:db8::1".into(), ..only6 };
        state.nodes.insert(1, Arc::new(Node { id: 1, facts, ..Node::default() }));
        state.set_servers(vec![at("192.0.2.1:9443"), at("192.0.2.2:8443")]);
        let both = ("192.0.2.1:9443".to_owned(), "[2001:db8::1]:9443".to_owned());
        assert_eq!(state.server_addresses6(), BTreeMap::from([both]));
    }

    #[test]
    fn the_roles_of_hosts_follow_the_servers_that_have_joined() {
        let mut state = State::default();
        for id in 1..=3 {
            let facts = HostFacts { underlay_ip: format!("192.0.2.{id}"), is_manager: id == 1, ..HostFacts::default() };
            state.nodes.insert(id, Arc::new(Node { id, facts, ..Node::default() }));
        }
        let server = |id: u32, is_joining| ServerRecord {
            address: format!("192.0.2.{id}:8443"),
            is_joining,
            ..ServerRecord::default()
        };
        state.set_servers(vec![server(2, false), server(3, true)]);
        let roles: Vec<bool> = state.nodes.values().map(|node| node.facts.is_manager).collect();
        assert_eq!(roles, [false, true, false]);
        assert_eq!(state.fleet.server_addresses(), ["192.0.2.2:8443"]);
    }
}
