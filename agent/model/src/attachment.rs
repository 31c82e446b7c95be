//! Containers that another runtime started and connected through the CNI plugin.
//!
//! The agent allocates their addresses, so no assignment source knows them in time. [`with_attached`] adds them to the
//! assignment, which gives them their network policy and their host ports.

use std::net::Ipv4Addr;

use remuda_abi::frontend::BACKEND_ID_MAX;
use remuda_api::assignment::{Delta, Endpoint};

use crate::action::{Backend, Frontend, FrontendKey, FrontendSettings, HOST_PORT_ID, Plug, in_prefix};
pub use crate::attached_names::{endpoint_id, is_attached};
use crate::desired::{Desired, addresses};
use crate::observed::ObservedKernel;
use crate::plan::plugged;
use crate::told::Told;

/// The backends of host ports take their IDs from this many at the top of the range.
const HOST_PORT_BACKENDS: u32 = 1024;

/// One attached container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attached {
    /// Contains a slash, as in `default/web-1`.
    pub name: String,
    pub ip: Ipv4Addr,
    pub identity: IdentitySource,
    pub ports: Vec<HostPort>,
}

/// Where an attached container gets its policy identity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IdentitySource {
    /// It has none: no policy applies to it, and no rule names it.
    None,
    /// From this host's endpoint of the same name. If `task_name` is not empty, the endpoint must have it too.
    Endpoint { task_name: String },
    /// From a service.
    Service { stack: String, name: String },
}

/// A port of the host that leads to an attached container.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HostPort {
    /// IP protocol number.
    pub protocol: u8,
    pub port: u16,
    pub target_port: u16,
    pub host_ip: Option<Ipv4Addr>,
}

impl HostPort {
    pub fn key(&self) -> FrontendKey {
        FrontendKey::HostPort { protocol: self.protocol, port: self.port }
    }

    /// Whether `desired` already publishes this port. A port on all addresses can coexist with those of single addresses.
    pub fn is_taken(&self, desired: &Desired) -> bool {
        let (protocol, port) = (self.protocol, self.port);
        let own = self.host_ip.map(|ip| FrontendKey::External { ip, protocol, port });
        let keys = [FrontendKey::Published { protocol, port }, self.key()].into_iter().chain(own);
        keys.filter_map(|key| desired.frontends.get(&key)).any(|other| self.shares_address(other.settings.host_ip))
    }

    /// Whether two ports have the same number and protocol, and an address in common.
    pub fn overlaps(&self, other: &HostPort) -> bool {
        self.key() == other.key() && self.shares_address(other.host_ip)
    }

    fn shares_address(&self, other: Option<Ipv4Addr>) -> bool {
        self.host_ip.zip(other).is_none_or(|(own, other)| own == other)
    }

    /// Whether a frontend has this number at a single address, where it goes first.
    fn has_exceptions(&self, desired: &Desired) -> bool {
        let first = FrontendKey::External { ip: Ipv4Addr::UNSPECIFIED, protocol: 0, port: 0 };
        desired.frontends.keys_from(&first).any(|key| {
            matches!(*key, FrontendKey::External { protocol, port, .. } if (protocol, port) == (self.protocol, self.port))
        })
    }
}

impl Attached {
    /// How its interface must be set up.
    pub fn plug(&self, desired: &Desired) -> Plug {
        let host = &desired.host;
        Plug {
            name: self.name.clone(),
            endpoint_id: endpoint_id(self.ip),
            ip: self.ip,
            ip6: host.prefix6.map(|prefix| in_prefix(prefix, self.ip)),
            mtu: host.endpoint_mtu,
            no_egress: host.no_egress,
            link_local: host.is_serverless,
            reaches_api: false,
            has_full_mtu: false,
            is_per_packet: desired.per_packet_ips.contains(&self.ip),
        }
    }

    /// Whether its interface is as [`Attached::plug`] describes it.
    pub fn is_connected(&self, desired: &Desired, kernel: &ObservedKernel) -> bool {
        kernel.endpoints.get(&self.ip) == Some(&plugged(&self.plug(desired)))
    }

    /// The record from which it takes its identity, or `None` if the assignment does not have that yet.
    pub fn template(&self, told: &Told, desired: &Desired) -> Option<Endpoint> {
        match &self.identity {
            IdentitySource::None => Some(Endpoint::default()),
            IdentitySource::Endpoint { task_name } => {
                let record = told.endpoint(desired.endpoint_named(&self.name)?)?;
                let is_same = record.name == self.name && (task_name.is_empty() || record.task_name == *task_name);
                (is_same && record.node_id == told.rest().node_id).then(|| record.clone())
            }
            IdentitySource::Service { stack, name } => {
                let service = told.services().find(|service| service.stack == *stack && service.name == *name)?;
                Some(Endpoint { identity: service.id, ..Endpoint::default() })
            }
        }
    }
}

/// Returns the assignment with an endpoint for each attached container, and the desired state with their host ports.
///
/// A container whose identity is missing gets no endpoint, so a host that enforces policy drops its packets.
pub fn with_attached(told: &Told, desired: &Desired, attached: &[Attached]) -> (Told, Desired) {
    let mut delta = Delta { from: told.generation, to: told.generation, ..Delta::default() };
    let mut next = desired.clone();
    for one in attached {
        // A record with this address is the container's own or an outdated one, whose identity it must not inherit.
        delta.removed_endpoints.extend(desired.endpoint_at(one.ip));
        let Some(template) = one.template(told, desired) else { continue };
        delta.removed_endpoints.push(template.id);
        next.per_packet_ips.extend(template.is_per_packet.then_some(one.ip));
        delta.endpoints.push(Endpoint {
            id: endpoint_id(one.ip),
            name: one.name.clone(),
            node_id: told.rest().node_id,
            ip: one.ip.to_string(),
            ..template
        });
        add_host_ports(&mut next, one);
    }
    if attached.iter().any(|one| !one.ports.is_empty()) {
        next.update_port_lists();
    }
    // The delta starts at the assignment's own generation and changes only endpoints, so it cannot be rejected.
    (told.after(delta).unwrap_or_else(|_| told.clone()), next)
}

fn add_host_ports(desired: &mut Desired, attached: &Attached) {
    if attached.ports.is_empty() {
        return;
    }
    let preferred = BACKEND_ID_MAX - attached.ip.to_bits() % HOST_PORT_BACKENDS;
    let Some(id) = (1..=preferred).rev().find(|id| !desired.backends.contains_key(id)) else { return };
    let backend = Backend {
        id,
        endpoint_id: endpoint_id(attached.ip),
        ip: attached.ip,
        port: 0,
        node_id: desired.host.node_id,
        node_underlay_ip: desired.host.underlay_ip,
        host_network: false,
        draining: false,
    };
    desired.backends.insert(id, backend);
    for port in &attached.ports {
        if port.is_taken(desired) {
            continue;
        }
        let frontend = Frontend {
            key: port.key(),
            by_port: port.host_ip.is_none() && port.has_exceptions(desired),
            id: HOST_PORT_ID | u32::from(port.protocol) << 16 | u32::from(port.port),
            target_port: port.target_port,
            backends: vec![id],
            draining: Vec::new(),
            silent: Vec::new(),
            ring: None,
            settings: FrontendSettings { host_ip: port.host_ip, ..FrontendSettings::default() },
        };
        let frontend = addresses::beside_others(frontend, |key| desired.frontends.get(&key));
        desired.frontends.insert(frontend.key, frontend);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::desired::desired;
    use crate::desired::fixtures::two_hosts;

    const IP: Ipv4Addr = Ipv4Addr::new(10, 42, 0, 60);

    fn pod(task_name: &str) -> Attached {
        let identity = IdentitySource::Endpoint { task_name: task_name.into() };
        Attached { name: "default/web".into(), ip: IP, identity, ports: Vec::new() }
    }

    /// The assignment has the pod without an address, and an earlier pod that still has [`IP`].
    fn attach(attached: Attached) -> (Told, Desired) {
        let mut assignment = two_hosts();
        let local = Endpoint { node_id: assignment.node_id, task_name: "uid-1".into(), ..Endpoint::default() };
        assignment.endpoints.extend([
            Endpoint { id: 200_001, name: "default/web".into(), identity: 7, ..local.clone() },
            Endpoint { id: 200_002, name: "default/old".into(), identity: 8, ip: IP.to_string(), ..local },
        ]);
        let desired = desired(&assignment, &[]).unwrap();
        with_attached(&assignment.into(), &desired, &[attached])
    }

    fn identities_at_ip(told: &Told) -> Vec<(u32, u32)> {
        told.endpoints().filter(|e| e.ip == IP.to_string()).map(|e| (e.id, e.identity)).collect()
    }

    #[test]
    fn a_container_takes_the_identity_of_its_record_and_not_that_of_the_previous_owner_of_its_address() {
        assert_eq!(identities_at_ip(&attach(pod("uid-1")).0), [(endpoint_id(IP), 7)]);
    }

    #[test]
    fn a_container_whose_record_is_missing_has_no_identity() {
        assert_eq!(identities_at_ip(&attach(pod("uid-2")).0), []);
    }

    #[test]
    fn a_host_port_leads_to_the_container_unless_it_is_published_already() {
        let port = |port| HostPort { protocol: 6, port, target_port: 80, host_ip: None };
        let (_, desired) = attach(Attached { ports: vec![port(9000), port(8080)], ..pod("") });
        let frontend = &desired.frontends[&port(9000).key()];
        assert_eq!((desired.backends[&frontend.backends[0]].ip, frontend.target_port), (IP, 80));
        assert!(desired.host.published.contains(&(6, 9000)));
        assert!(!desired.frontends.contains_key(&port(8080).key()));
    }

    #[test]
    fn host_ports_share_a_number_at_different_addresses() {
        let port = |last, target_port| HostPort {
            protocol: 6,
            port: 9000,
            target_port,
            host_ip: Some([127, 0, 0, last].into()),
        };
        let (_, desired) = attach(Attached { ports: vec![port(1, 81), port(2, 82), port(2, 83)], ..pod("") });
        let second = FrontendKey::External { ip: [127, 0, 0, 2].into(), protocol: 6, port: 9000 };
        let [first, second] = [port(1, 0).key(), second].map(|key| &desired.frontends[&key]);
        assert_eq!((first.target_port, second.target_port), (81, 82));
        assert!(first.id != second.id && second.settings.is_local);
        assert!(HostPort { host_ip: None, ..port(1, 0) }.is_taken(&desired) && !port(3, 0).is_taken(&desired));
    }
}
