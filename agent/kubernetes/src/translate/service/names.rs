//! The DNS records of a Service, according to the Kubernetes DNS specification.

use std::collections::BTreeMap;
use std::net::IpAddr;

use remuda_api::assignment::{ClusterNames, NameTarget, NamedPort};

use crate::objects::{Protocol, Service, Slice};

pub(super) fn cluster_names(service: &Service, slices: &[&Slice]) -> ClusterNames {
    if !service.external_name.is_empty() {
        let external_name = service.external_name.trim_end_matches('.').into();
        return ClusterNames { external_name, ..ClusterNames::default() };
    }
    let target = |ip: &IpAddr| {
        let ports = service.ports.iter().filter_map(|port| named(&port.name, port.protocol, port.port));
        NameTarget { ip: ip.to_string(), hostname: String::new(), ports: ports.collect() }
    };
    let mut targets: Vec<_> = service.cluster_ips.iter().map(target).collect();
    if targets.is_empty() {
        targets = endpoints(slices);
    }
    targets.iter_mut().for_each(|target| target.ports.shrink_to_fit());
    ClusterNames { targets, ..ClusterNames::default() }
}

/// The ready endpoints of a headless service. One without a host name is named after its address.
fn endpoints(slices: &[&Slice]) -> Vec<NameTarget> {
    let mut targets: BTreeMap<(IpAddr, &str), Vec<NamedPort>> = BTreeMap::new();
    for slice in slices {
        for endpoint in slice.endpoints.iter().filter(|endpoint| endpoint.is_ready) {
            let ports = targets.entry((endpoint.ip, &endpoint.hostname)).or_default();
            for port in slice.ports.iter().filter_map(|port| named(&port.name, port.protocol, port.port?)) {
                if !ports.contains(&port) {
                    ports.push(port);
                }
            }
        }
    }
    let target = |((ip, hostname), ports): ((IpAddr, &str), _)| {
        let ip = ip.to_string();
        let hostname = if hostname.is_empty() { ip.replace(['.', ':'], "-") } else { hostname.into() };
        NameTarget { ip, hostname, ports }
    };
    targets.into_iter().map(target).collect()
}

fn named(name: &str, protocol: Protocol, port: u16) -> Option<NamedPort> {
    (!name.is_empty()).then(|| NamedPort { name: name.into(), protocol: protocol.name().into(), port: port.into() })
}
