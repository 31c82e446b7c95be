//! Ejection and canary weights in the words of `remuda trace`.

use std::net::IpAddr;

use remuda_abi::outcome::{OutcomeKey, Outcomes};
use remuda_api::assignment::{Assignment, Endpoint, Service};

/// What keeps a connection to `address` and `port` from being spread evenly over the destination's containers.
pub fn explain(assignment: &Assignment, address: IpAddr, port: u16) -> Vec<String> {
    let text = address.to_string();
    let has_vip = |service: &Service| service.vip == text;
    let is_inside = assignment.services.iter().any(has_vip) || assignment.endpoints.iter().any(|e| is_at(e, &text));
    let is_fleet = assignment.nodes.iter().any(|node| node.underlay_ip == text || node.frontend_ips.contains(&text))
        || assignment.environment.iter().any(|environment| environment.external_ips.contains(&text));
    let mut services: Vec<u32> =
        assignment.endpoints.iter().filter(|e| is_at(e, &text)).map(|e| e.service_id).collect();
    for service in &assignment.services {
        let is_dialled = |published: u32| !is_inside && is_fleet && published == u32::from(port);
        let ports = service.ports.iter().filter(|one| has_vip(service) || is_dialled(one.published));
        for one in ports {
            services.extend(one.backend_services.iter().chain([&service.id]));
        }
        services.extend(has_vip(service).then_some(service.id));
    }
    let members: Vec<&Endpoint> = assignment.endpoints.iter().filter(|e| services.contains(&e.service_id)).collect();
    let describe = |endpoint: &&Endpoint| {
        let name = &endpoint.name;
        let total: u32 = members.iter().filter(|e| e.service_id == endpoint.service_id).map(|e| e.weight).sum();
        match endpoint.weight {
            _ if endpoint.is_ejected => {
                Some(format!("{name} is ejected for failing connections: see `remuda why {name}`"))
            }
            0 => None,
            weight => {
                let percent = f64::from(weight) * 100.0 / f64::from(total);
                Some(format!("{name} gets {percent:.0}% of new connections during this canary step"))
            }
        }
    };
    members.iter().filter_map(describe).collect()
}

fn is_at(endpoint: &Endpoint, address: &str) -> bool {
    !endpoint.host_network && endpoint.ip == address
}

/// An entry of map OUTCOMES, or its absence. `backend` is the name of the address in `key`.
pub fn outcomes_in_words(backend: &str, key: &OutcomeKey, outcomes: Option<Outcomes>) -> String {
    let (port, now_ns) = (key.port(), remuda_sys::clock::boot_ns());
    match outcomes.filter(|outcomes| outcomes.is_failing(now_ns)) {
        None => format!("{backend} is not failing connections to port {port}"),
        Some(outcomes) => {
            let seconds = now_ns.saturating_sub(outcomes.first_attempt_ns) / 1_000_000_000;
            let effect = if outcomes.is_avoided(now_ns) { ", so this host avoids it" } else { "" };
            format!(
                "{backend} accepted none of {} connections to port {port} in {seconds} s{effect}",
                outcomes.attempts
            )
        }
    }
}
