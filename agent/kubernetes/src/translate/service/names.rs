//! The DNS records of a Service, according to the Kubernetes DNS specification.

use std::collections::BTreeMap;
use std::net::IpAddr;

use remuda_api::assignment::{ClusterNames, NameTarget, NamedEndpoint, NamedPort, address_label};

use crate::objects::{Protocol, Service, Slice};

pub(super) fn cluster_names(service: &Service, slices: &[&Slice]) -> ClusterNames {
    if !service.external_name.is_empty() {
        let external_name = service.external_name.trim_end_matches('.').into();
        return ClusterNames { external_name, ..ClusterNames::default() };
    }
    let ready = ready_endpoints(slices).into_iter();
    if service.cluster_ips.is_empty() {
        let target = |((ip, hostname), ports): ((IpAddr, &str), Vec<NamedPort>)| {
            let ip = ip.to_string();
            let hostname = if hostname.is_empty() { address_label(&ip) } else { hostname.into() };
            NameTarget { ip, hostname, ports: ports.into_boxed_slice().into() }
        };
        return ClusterNames { targets: ready.map(target).collect(), ..ClusterNames::default() };
    }
    let target = |ip: &IpAddr| {
        let ports = service.ports.iter().map(|port| named(&port.name, port.protocol, port.port));
        NameTarget { ip: ip.to_string(), hostname: String::new(), ports: ports.collect() }
    };
    let endpoint = |((ip, hostname), ports): ((IpAddr, &str), Vec<NamedPort>)| NamedEndpoint {
        ip: ip.to_string(),
        hostname: hostname.into(),
        ports: ports.iter().map(|port| port.port).collect(),
    };
    let mut endpoints: Vec<_> = ready.map(endpoint).collect();
    endpoints.shrink_to_fit();
    ClusterNames { targets: service.cluster_ips.iter().map(target).collect(), endpoints, ..ClusterNames::default() }
}

/// The ports of each ready endpoint, by its address and its host name, which can be empty.
fn ready_endpoints<'a>(slices: &[&'a Slice]) -> BTreeMap<(IpAddr, &'a str), Vec<NamedPort>> {
    let mut found: BTreeMap<(IpAddr, &str), Vec<NamedPort>> = BTreeMap::new();
    for &slice in slices {
        for endpoint in slice.endpoints.iter().filter(|endpoint| endpoint.is_ready) {
            let ports = found.entry((endpoint.ip, &endpoint.hostname)).or_default();
            for port in slice.ports.iter().filter_map(|port| Some(named(&port.name, port.protocol, port.port?))) {
                if !ports.contains(&port) {
                    ports.push(port);
                }
            }
        }
    }
    found
}

fn named(name: &str, protocol: Protocol, port: u16) -> NamedPort {
    NamedPort { name: name.into(), protocol: protocol.name().into(), port: port.into() }
}
