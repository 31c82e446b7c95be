//! Where a host sends the clients of `s/web`.

use remuda_api::assignment::{Assignment, Endpoint};
use remuda_ingress::Table;

pub const PUBLISHED: u32 = 8080;

/// A container's endpoint ID, its port, and the scheme that the client speaks.
pub type Backend = (u32, u32, String);

/// The backends for the service's name, its VIP, its published port and each route.
pub fn backends(held: &Assignment, routes: &Table) -> Vec<(String, Vec<Backend>)> {
    let service = held.services.iter().find(|service| service.name == "web").expect("the service exists");
    let all = || held.endpoints.iter().filter(|endpoint| endpoint.service_id == service.id);
    let serving = || all().filter(|endpoint| endpoint.serving);
    let direct = || serving().map(|endpoint| (endpoint.id, 7000, "tcp".to_owned()));
    let mut found = vec![
        ("name".to_owned(), direct().collect()),
        ("VIP".to_owned(), direct().filter(|_| !service.vip.is_empty()).collect()),
    ];

    if let Some(port) = service.ports.iter().find(|port| port.published == PUBLISHED) {
        let ring = held.rings.iter().find(|ring| ring.frontend_id == port.frontend_id);
        let members = all().filter(|one| {
            ring.is_some_and(|ring| ring.members.iter().any(|member| member.id == one.id && member.weight > 0))
        });
        let at_port = |endpoint: &Endpoint| {
            let mut backends = endpoint.ports.iter().flat_map(|ports| &ports.backends);
            let own = backends.find(|backend| backend.frontend_id == port.frontend_id);
            (endpoint.id, own.map_or(port.target, |backend| backend.port), "tcp".to_owned())
        };
        found.push(("published port".to_owned(), members.map(at_port).collect()));
    }

    for entry in routes.entries().filter(|entry| entry.is_installed() && !entry.targets.services.is_empty()) {
        let port = u32::from(entry.targets.services[0].port);
        let scheme = format!("{:?}", entry.targets.protocol).to_lowercase();
        let at_route = |endpoint: &Endpoint| {
            let own = endpoint
                .ports
                .iter()
                .flat_map(|ports| &ports.routes)
                .find(|route| (route.target.port, &route.target.scheme) == (port, &scheme));
            own.map_or((endpoint.id, port, scheme.clone()), |one| (endpoint.id, one.own.port, one.own.scheme.clone()))
        };
        found.push((format!("route {}", entry.route.name), serving().map(at_route).collect()));
    }
    found
}
