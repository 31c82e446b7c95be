//! Lists the published ports and sites that an import requests before and after it moves a stack.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use super::{Context, Member, Stack, proxy};
use crate::objects::{Service, items};
use crate::record::{Site, Target};

/// Each host has its own port handover, and a sample of them shows whether that works.
const PORT_HOSTS_MAX: usize = 8;
/// A proxy can have hundreds of sites.
const SITE_HOSTS_MAX: usize = 2;

pub fn of(context: Context, stack: &Stack) -> BTreeSet<Target> {
    let mut targets = BTreeSet::new();
    for Member { swarm: service, .. } in &stack.services {
        let ports = addresses(context, service, PORT_HOSTS_MAX);
        targets.extend(ports.into_iter().map(|address| Target { address, site: None }));
        let shares_network = |other: &&Service| {
            let is_on_host =
                other.network_targets().any(|it| context.swarm.network(it).is_some_and(|it| it["Name"] == "host"));
            is_on_host || other.network_targets().any(|one| service.network_targets().any(|own| own == one))
        };
        for other in context.swarm.services.iter().filter(shares_network) {
            targets.extend(sites(context, other, service));
            targets.extend(sites(context, service, other));
        }
    }
    targets
}

/// Which port and scheme serve a site is not known, so all are tried.
fn sites(context: Context, front: &Service, backend: &Service) -> Vec<Target> {
    if !proxy::discovers_backends(front) {
        return Vec::new();
    }
    let (addresses, mut targets) = (addresses(context, front, SITE_HOSTS_MAX), Vec::new());
    for claim in proxy::sites(backend) {
        // A claim does not show whether its path ends with a slash.
        let paths = [format!("{}/", claim.path), claim.path];
        for (path, is_tls) in paths.iter().filter(|it| !it.is_empty()).flat_map(|path| [(path, false), (path, true)]) {
            let site = Site { host: claim.host.clone(), path: path.clone(), is_tls };
            targets.extend(addresses.iter().map(|&address| Target { address, site: Some(site.clone()) }));
        }
    }
    targets
}

/// The service's published TCP ports on some hosts, starting with those that run it in Swarm or in the fleet.
fn addresses(context: Context, service: &Service, hosts_max: usize) -> Vec<SocketAddr> {
    let Some(fleet) = context.fleet else { return Vec::new() };
    let recorded = crate::record::Record::of(service).ok().flatten().map(|record| record.nodes).unwrap_or_default();
    let runs_on = |node: &String| {
        recorded.contains(node)
            || context.swarm.tasks_of(&service.id).any(|task| task.is_running() && task.node_id == *node)
    };
    let mut nodes: Vec<_> = fleet.nodes.iter().collect();
    nodes.sort_by_cached_key(|(id, _)| !runs_on(id));
    let ips = nodes.iter().filter_map(|(_, (host, _))| host.underlay_ip.parse().ok()).take(hosts_max);
    // The endpoint has the numbers that Swarm chose.
    let ports = items(&service.spec["EndpointSpec"]["Ports"]).iter().chain(items(&service.endpoint["Ports"]));
    let ports = ports.filter(|port| port["Protocol"].as_str().is_none_or(|protocol| protocol == "tcp"));
    let numbers = ports.filter_map(|port| u16::try_from(port["PublishedPort"].as_u64()?).ok());
    let numbers: BTreeSet<u16> = numbers.filter(|number| *number != 0).collect();
    ips.flat_map(|ip| numbers.iter().map(move |number| SocketAddr::new(ip, *number))).collect()
}
