//! Resolves the destination of a trace from the assignment, for clients that have no server to ask.

use std::net::IpAddr;

use remuda_api::assignment::Assignment;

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
    let service = assignment.services.iter().find(|service| service.stack == stack && service.name == name);
    let containers = assignment.endpoints.iter().filter(|endpoint| container_name(&endpoint.name) == text);
    let hosts = assignment.nodes.iter().filter(|node| node.name == text);
    let candidates = service.map(|service| &service.vip).into_iter();
    let mut candidates =
        candidates.chain(containers.map(|endpoint| &endpoint.ip)).chain(hosts.map(|node| &node.underlay_ip));
    candidates.find_map(|ip| ip.parse().ok()).ok_or_else(|| match service {
        Some(_) => format!("service {stack}/{name} has no virtual IP: name one of its containers, or give an address"),
        None => format!("`{text}` is not an IP address, nor the name of a service, container or host"),
    })
}

/// An endpoint's name without the suffix that distinguishes the backends of one container.
pub(super) fn container_name(endpoint_name: &str) -> &str {
    endpoint_name.split('#').next().unwrap_or(endpoint_name)
}

#[cfg(test)]
mod tests {
    use remuda_api::assignment::{Endpoint, Service};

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
}
