//! Resolves the destination of a trace from the assignment, for clients that have no server to ask.

use std::net::{IpAddr, Ipv4Addr};

use remuda_api::assignment::{Assignment, Service};

use crate::action::{in_prefix, is_ipv6_only_vip};

/// The address of `text`: an address, a container, a host, or a service as `STACK/NAME` or by its DNS name.
/// A bare service name is looked for in `stack`.
pub(super) fn address(assignment: &Assignment, text: &str, stack: &str) -> Result<IpAddr, String> {
    if let Ok(ip) = text.parse::<IpAddr>() {
        return Ok(ip.to_canonical());
    }
    let (stack, name) = text.split_once('/').unwrap_or_else(|| {
        let mut labels = text.split('.');
        let name = labels.next().unwrap_or_default();
        (labels.next().unwrap_or(stack), name)
    });
    // A dual-stack Kubernetes Service has a record for each family.
    let records = || assignment.services.iter().filter(|service| service.stack == stack && service.name == name);
    let (service, vip) = (records().next(), records().filter_map(|service| vip(assignment, service)).min());
    let containers = assignment.endpoints.iter().filter(|endpoint| container_name(&endpoint.name) == text);
    let hosts = assignment.nodes.iter().filter(|node| node.name == text);
    let mut others = containers.map(|endpoint| &endpoint.ip).chain(hosts.map(|node| &node.underlay_ip));
    vip.or_else(|| others.find_map(|ip| ip.parse().ok())).ok_or_else(|| match service {
        Some(_) => format!("service {stack}/{name} has no virtual IP: name one of its containers, or give an address"),
        None => format!("`{text}` is not an IP address, nor the name of a service, container or host"),
    })
}

fn vip(assignment: &Assignment, service: &Service) -> Option<IpAddr> {
    let ip: Ipv4Addr = service.vip.parse().ok()?;
    let prefix = assignment.fleet.as_ref().and_then(|fleet| fleet.overlay_prefix6.split('/').next()?.parse().ok());
    Some(prefix.filter(|_| is_ipv6_only_vip(ip)).map_or(ip.into(), |prefix| in_prefix(prefix, ip).into()))
}

/// An endpoint's name without the suffix that distinguishes the backends of one container.
pub(super) fn container_name(endpoint_name: &str) -> &str {
    endpoint_name.split('#').next().unwrap_or(endpoint_name)
}

#[cfg(test)]
mod tests {
    use remuda_api::assignment::{Endpoint, Fleet};

    use super::*;

    #[test]
    fn a_cni_trace_finds_services_and_pods_by_name() {
        let service =
            Service { stack: "shop".into(), name: "web".into(), vip: "10.96.0.7".into(), ..Service::default() };
        let pod = Endpoint { name: "shop/db-0#1".into(), ip: "10.244.1.2".into(), ..Endpoint::default() };
        let assignment = Assignment { services: vec![service], endpoints: vec![pod], ..Assignment::default() };
        let resolve = |text| address(&assignment, text, "shop").map(|ip| ip.to_string());
        for text in ["web", "web.shop", "shop/web", "web.shop.svc.cluster.local"] {
            assert_eq!(resolve(text).as_deref(), Ok("10.96.0.7"), "{text}");
        }
        assert_eq!(resolve("shop/db-0").as_deref(), Ok("10.244.1.2"));
        assert!(resolve("web.other").is_err());
    }

    #[test]
    fn a_service_is_traced_over_ipv6_only_if_it_lacks_ipv4() {
        for (vips, expected) in [(["0.0.1.5", "10.96.0.7"], "10.96.0.7"), (["", "0.0.1.5"], "fd00:96::105")] {
            let services = vips.map(|vip| Service { name: "web".into(), vip: vip.into(), ..Service::default() }).into();
            let fleet = Some(Fleet { overlay_prefix6: "fd00:96::/96".into(), ..Fleet::default() });
            let assignment = Assignment { services, fleet, ..Assignment::default() };
            assert_eq!(address(&assignment, "web", "").unwrap().to_string(), expected);
        }
    }
}
