//! What each host is told, from the state: pure. [`ledger`] makes messages of it, which the assignment streams of
//! the orchestrator's link send.

mod affected;
mod blocks;
mod container;
mod digests;
mod encoded;
mod hosts;
pub mod ledger;
pub mod policy;
mod records;
pub mod rings;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use remuda_api::assignment::{
    Assignment, Attachment, Container, Endpoint, Environment, Fleet, Node, Registry, Service, ServiceDns, ServicePort,
};
use remuda_api::dns::Link;
use remuda_api::image::{self, Prefetch};
use remuda_api::resource::HostState;
use remuda_api::spec::{EndpointMode, NetworkSpec, PortSpec, PublishMode, ServiceSpec};
use remuda_api::traffic::{Adaptive, Balance};

use crate::blobs;
use crate::health::Checks;
use crate::hosts::underlay;
use crate::network::{balancer, port_backends};
use crate::placement::runtime;
pub(crate) use crate::standing::{Standing, is_kernel_alive, reachable_services, standing};
use crate::state::{self, State};
use crate::traffic::{adaptive, analysis, canary};

pub use crate::state::TUNNEL_PORT;
pub use container::body;
pub(crate) use container::told;
pub use digests::digest;
pub use encoded::Encoded;
pub use hosts::DNS_IP;
use hosts::{fleet, nodes};
pub use ledger::Ledger;

/// The network of services that name none.
pub const DEFAULT_NETWORK: &str = "default";

/// The full assignment of one host, as one piece.
pub fn assignment(state: &State, shared: &Shared, node_id: u32) -> Assignment {
    let mine = state.containers.values().filter(|container| container.node_id == node_id && container.is_told());
    let containers: Vec<Container> = mine.filter_map(|container| told(state, container)).collect();
    let remuda_policy::Compiled { identities, policies } = policy::compile(state);
    Assignment {
        identities,
        policies,
        generation: state.revision,
        node_id,
        fleet: Some(shared.fleet.clone()),
        environment: Some(environment_of(state, &shared.environment, node_id)),
        nodes: shared.nodes.clone(),
        services: shared.services.clone(),
        endpoints: shared.endpoints.clone(),
        blobs: blobs::needed(&containers)
            .iter()
            .filter_map(|blob| crate::access::identity::published(state, blob))
            .collect(),
        copies: Vec::new(),
        volume_tasks: Vec::new(),
        block_sets: blocks::all(state),
        containers,
        checks: shared.checks.of_host(node_id),
        rings: shared.rings.clone(),
    }
}

/// Credentials are told to hosts that can pull images, and to no others.
fn environment_of(state: &State, environment: &Environment, node_id: u32) -> Environment {
    let has_engine = state.nodes.get(&node_id).is_some_and(|node| runtime::has_engine(node));
    let told = |held: &Arc<state::Registry>| Registry {
        address: held.address.clone(),
        username: held.username.clone(),
        password: held.password.clone(),
    };
    let registries = if has_engine { state.registries.values().map(told).collect() } else { Vec::new() };
    let kept_volumes = crate::volumes::anonymous::kept_on(state, node_id);
    let watched_sources = state.watched_sources(node_id).filter(|_| has_engine);
    Environment { registries, kept_volumes, watched_sources, ..environment.clone() }
}

/// The part that is the same on every host.
#[derive(Clone, Debug, Default)]
pub struct Shared {
    fleet: Fleet,
    environment: Environment,
    nodes: Vec<Node>,
    services: Vec<Service>,
    endpoints: Vec<Endpoint>,
    checks: Checks,
    rings: Vec<remuda_api::assignment::Ring>,
}

impl Shared {
    pub fn of(state: &State) -> Shared {
        Shared::with_endpoints_of(state, &state.containers.values().collect::<Vec<_>>())
    }

    /// `containers` must include every container of each service that it covers.
    fn with_endpoints_of(state: &State, containers: &[&Arc<state::Container>]) -> Shared {
        let reachable = reachable_services(state, containers);
        let mut endpoints: Vec<Endpoint> = containers.iter().filter_map(|c| endpoint(state, c, &reachable)).collect();
        endpoints.sort_by_key(|endpoint| endpoint.id);
        Shared {
            fleet: Fleet { lists_images: true, ..fleet(state) },
            environment: environment(state),
            nodes: nodes(state),
            services: state.services.values().map(|service| self::service(state, service)).collect(),
            endpoints,
            checks: Checks::of(state),
            rings: rings::told(state),
        }
    }
}

fn environment(state: &State) -> Environment {
    Environment {
        id: state.fleet.environment_id,
        name: state.fleet.environment.clone(),
        hash_seed: state.fleet.hash_seed,
        endpoint_mode: "list".into(),
        no_egress: false,
        has_metadata: state.fleet.settings.metadata,
        registries: Vec::new(),
        external_ips: state.fleet.external_ips.iter().map(ToString::to_string).collect(),
        floating: crate::network::floating::assigned(state),
        kept_volumes: None,
        watched_sources: None,
        routed_clients: state.fleet.settings.routed_clients.clone(),
        is_published_by_identity: state.fleet.settings.published_policy
            == remuda_api::policy::PublishedPolicy::Identity,
        dns_identity: None,
    }
}

/// A service as hosts know it.
pub(crate) fn service(state: &State, service: &state::Service) -> Service {
    // A port that passed on to another service is that one's; hosts refuse an assignment with two.
    let has_ports_to_pass = service.removing && !service.spec.ports.is_empty();
    let staying = if has_ports_to_pass { staying_ports(state) } else { BTreeMap::new() };
    let is_own = |port: &PortSpec| !has_successor(state, &staying, port);
    let ports = service.spec.ports.iter().zip(service.frontend_ids.iter().copied().chain(std::iter::repeat(0)));
    let serving = port_backends::serving_revisions(state, service);
    let ports = ports.filter(|(port, _)| is_own(port)).map(|(port, id)| ServicePort {
        target: port_backends::common_target(service, &serving, port).into(),
        is_floating: crate::network::floating::is_forwarded(state, service, port),
        ..self::port(port, id)
    });
    let external = service.spec.external.clone().filter(|_| service.rest.is_none()).unwrap_or_default();
    let sidekick = |name: &String| Link { name: name.clone(), stack: service.stack.clone(), service: name.clone() };
    let sidekicks = service.spec.sidekicks.iter().map(sidekick);
    let selected = external.selector.iter().flat_map(|selector| balancer::links_of(state, service, selector));
    let is_adaptive = adaptive::applies(state, &service.stack, &service.spec);
    let settings =
        || Adaptive::new(adaptive::warmup_ms(&service.spec), service.spec.traffic.prefer.clone().unwrap_or_default());
    // A list of addresses has no weights, so the name of a service with weights leads to its VIP.
    let has_weights = is_adaptive || canary::share_percent(service).is_some();
    Service {
        id: service.id,
        stack: service.stack.clone(),
        name: service.name.clone(),
        vip: service.vip.map(|vip| vip.to_string()).unwrap_or_default(),
        endpoint_mode: if has_weights { "vip" } else { endpoint_mode(&service.spec) }.into(),
        adaptive: is_adaptive.then(|| Box::new(settings())),
        eject: service.spec.traffic.eject,
        is_watched: service.wakes() || service.spec.traffic.eject || analysis::is_judged(service),
        ports: match &service.spec.balancer {
            Some(spec) => balancer::ports(state, service, spec, ports),
            None => ports.collect(),
        },
        networks: attachments(service)
            .map(|(name, aliases)| Attachment { network: full_network(state, &service.stack, &name).0, aliases })
            .collect(),
        kind: kind(&service.spec).into(),
        addresses: external.addresses,
        hostname: external.hostname.unwrap_or_default(),
        balance: if is_adaptive { Balance::Adaptive.name() } else { balance(&service.spec) }.into(),
        affinity_s: service.spec.traffic.affinity_s(),
        dsr: service.spec.traffic.dsr.unwrap_or(state.fleet.settings.dsr),
        source_ranges: service.spec.traffic.source_ranges.clone(),
        client_rate: service.spec.traffic.client_rate.unwrap_or(0),
        leaving: service.removing,
        host_firewall: service.spec.traffic.host_firewall,
        port_handover: crate::traffic::port_handover::of_ports(service).map_or("", |step| step.name()).into(),
        images: images(service),
        prefetch: prefetch(state, service),
        cluster_names: None,
        wakes: crate::scaling::idle::holds_connections(state, service),
        counts_connections: service.wakes()
            || service.spec.autoscale.as_ref().is_some_and(|autoscale| autoscale.connections.is_some()),
        dns: service_dns(&service.spec),
        links: external
            .services
            .iter()
            .map(|link| self::link(service, link))
            .chain(selected)
            .chain(sidekicks)
            .collect(),
    }
}

/// The image that an update or a move of volumes needs hosts to pull.
fn prefetch(state: &State, service: &state::Service) -> Option<Prefetch> {
    let pull = service.rollout.pull.clone().filter(|_| service.rollout.is_under_way());
    let pull = pull.or_else(|| crate::volumes::operations::images::pull(state, service))?;
    let spec = &service.spec;
    Some(Prefetch {
        image: spec.image.clone()?,
        digest: spec.image_digest.clone().unwrap_or_default(),
        is_pushed: spec.image_is_pushed,
        platform: spec.engine.platform.clone(),
        pull: crate::volumes::operations::images::policy(state, service).to_owned(),
        node_ids: pull.node_ids.iter().copied().collect(),
        request: pull.request,
    })
}

/// The images of the service's current and kept revisions.
fn images(service: &state::Service) -> Vec<String> {
    let specs = service.history.iter().map(|revision| &revision.spec).chain([&service.spec]);
    specs.filter_map(image::listed).collect::<BTreeSet<_>>().into_iter().collect()
}

/// With its stack, which hosts are told always.
fn link(of: &state::Service, link: &Link) -> Link {
    let stack = if link.stack.is_empty() { &of.stack } else { &link.stack };
    Link { stack: stack.clone(), ..link.clone() }
}

/// Empty where nothing is asked for.
fn balance(spec: &ServiceSpec) -> &'static str {
    match spec.traffic.balance {
        Balance::Default => "",
        other => other.name(),
    }
}

/// The word for a service without containers; empty for all others.
fn kind(spec: &ServiceSpec) -> &'static str {
    match spec {
        ServiceSpec { balancer: Some(_), .. } => "balancer",
        ServiceSpec { external: Some(_), .. } => "external",
        _ => "",
    }
}

/// The published ports of the services that stay, by number.
fn staying_ports(state: &State) -> BTreeMap<u16, Vec<&PortSpec>> {
    let mut ports: BTreeMap<u16, Vec<&PortSpec>> = BTreeMap::new();
    for port in state.services.values().filter(|service| !service.removing).flat_map(|service| &service.spec.ports) {
        if let Some(number) = port.published {
            ports.entry(number).or_default().push(port);
        }
    }
    ports
}

fn has_successor(state: &State, staying: &BTreeMap<u16, Vec<&PortSpec>>, port: &PortSpec) -> bool {
    let others = port.published.and_then(|number| staying.get(&number));
    others.is_some_and(|others| others.iter().any(|other| crate::stack::declare::ports::overlap(state, port, other)))
}

/// An explicit order makes the name list the containers even in a fleet with IPv6, which is what `dnsrr` asks for.
fn service_dns(spec: &ServiceSpec) -> Option<ServiceDns> {
    let dns = ServiceDns::told(&spec.dns);
    match spec.endpoint_mode {
        EndpointMode::List => Some(ServiceDns { order: spec.dns.order.name().into(), ..dns.unwrap_or_default() }),
        EndpointMode::Inherit | EndpointMode::Vip => dns,
    }
}

/// A balancer has no endpoints to list: its name is its VIP's.
fn endpoint_mode(spec: &ServiceSpec) -> &'static str {
    match spec.endpoint_mode {
        _ if spec.balancer.is_some() || spec.idle_ms.is_some() => "vip",
        EndpointMode::Vip => "vip",
        EndpointMode::Inherit | EndpointMode::List => "list",
    }
}

fn port(port: &PortSpec, frontend_id: u32) -> ServicePort {
    ServicePort {
        protocol: port.protocol.name().into(),
        published: port.published.map_or(0, u32::from),
        target: port.target.into(),
        mode: match port.mode {
            PublishMode::Ingress => "ingress".into(),
            PublishMode::Host => "host".into(),
        },
        frontend_id,
        name: port.name.clone().unwrap_or_default(),
        app_protocol: port.app_protocol.clone().unwrap_or_default(),
        host_ip: port.host_ip.clone().unwrap_or_default(),
        ..ServicePort::default()
    }
}

/// Network names as the spec has them, with aliases; a service that names none is on `default`.
fn attachments(service: &state::Service) -> impl Iterator<Item = (String, Vec<String>)> {
    let named = service.spec.networks.iter().map(|(name, how)| (name.clone(), how.aliases.clone()));
    let fallback = service.spec.networks.is_empty().then(|| (DEFAULT_NETWORK.to_owned(), Vec::new()));
    named.chain(fallback)
}

/// The fleet-wide name of a stack's network, and whether it has a way out.
fn full_network(state: &State, stack: &str, name: &str) -> (String, bool) {
    let spec: NetworkSpec = state.stacks.get(stack).and_then(|s| s.networks.get(name)).cloned().unwrap_or_default();
    let full_name = spec.external.unwrap_or_else(|| format!("{stack}_{name}"));
    let is_internal = spec.internal || state.networks.get(&full_name).is_some_and(|network| network.internal);
    (full_name, is_internal)
}

/// As others see it. While its host is suspect it is avoided if its service has members elsewhere, and keeps its flows;
/// when its host is lost it takes no new flows. While its host is dead and not lost (the brake holds) it is silent. One that is unhealthy, or on its way out, keeps the flows it has.
fn endpoint(state: &State, container: &state::Container, reachable: &BTreeSet<u32>) -> Option<Endpoint> {
    if container.node_id == 0 || container.endpoint_id == 0 {
        return None;
    }
    let ip = match container.ip {
        Some(ip) => ip.to_string(),
        None => underlay::endpoint_address(state.nodes.get(&container.node_id)?)?,
    };
    let Standing { serving, draining } = standing(state, container, reachable);
    Some(Endpoint {
        id: container.endpoint_id,
        name: state.public_name(container).into_owned(),
        service_id: container.service_id,
        node_id: container.node_id,
        ip,
        serving,
        draining,
        host_network: container.ip.is_none(),
        silent: state.host_state(container.node_id) == HostState::Dead,
        replica: container.replica(),
        weight: canary::weight(state, container).unwrap_or(0),
        is_canary: canary::is_canary(state, container),
        is_ejected: container.is_ejected(),
        hostname: container::host_name(state, container),
        is_running: container.is_wanted() && container.is_running() && !state.is_down(container.node_id),
        task_name: crate::replicas::templates::task_name(state, container),
        ports: port_backends::of_endpoint(state, container),
        ..Endpoint::default()
    })
}

#[cfg(test)]
mod balancer_tests;
#[cfg(test)]
mod tests;
