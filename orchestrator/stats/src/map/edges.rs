//! The edges of the map: the entries of the connection record, grouped by client and server.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;

use remuda_api::policy::PortRange;
use remuda_api::resource::{ContainerState, Health};
use remuda_policy::record::{Counts, RATE_SECONDS};
use remuda_records::state::{Service, State};

use super::{MapCounts, MapEdge, MapPort, Sources, trace};

/// A port scan must not make an edge large.
const PORTS_MAX: usize = 16;
/// Two counters of the same connections differ by up to this share, because their windows differ.
const ESTIMATE_NOISE: f64 = 0.3;

/// One end of an edge.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum End {
    /// All clients outside the fleet.
    Clients,
    Service(u32),
    /// A server outside the fleet, by DNS name or address.
    External(String),
}

impl End {
    pub fn service<'a>(&self, state: &'a State) -> Option<&'a Service> {
        let End::Service(id) = self else { return None };
        state.services.get(id).map(|service| &**service)
    }

    pub fn id(&self, state: &State) -> String {
        match self {
            End::Clients => "clients".to_owned(),
            End::Service(_) => self.service(state).map(Service::path).unwrap_or_default(),
            End::External(name) => format!("external:{name}"),
        }
    }
}

/// An edge while it is being built.
pub(super) struct Link {
    pub from: End,
    pub to: End,
    edge: MapEdge,
    /// By protocol and port, with one address of an external server.
    ports: BTreeMap<(u8, u16), (MapPort, Option<IpAddr>)>,
}

impl MapCounts {
    fn add(&mut self, counts: Counts, divisor: f64) {
        self.allowed += counts.allowed as f64 / divisor;
        self.failed += counts.failed as f64 / divisor;
        self.denied += counts.denied as f64 / divisor;
        self.audited += counts.audited as f64 / divisor;
    }

    /// Any problem outweighs all working connections.
    fn weight(&self) -> f64 {
        (self.denied + self.failed) * 1e9 + self.allowed
    }
}

impl Link {
    /// Larger for an edge that matters more. Among idle edges, that is the one that was active last.
    pub fn weight(&self) -> f64 {
        let rate = MapCounts {
            failed: self.edge.per_second.failed.max(self.edge.is_server_down.into()),
            ..self.edge.per_second
        };
        rate.weight() + self.edge.idle_seconds.map_or(0.0, |seconds| 0.001 / (1.0 + seconds as f64))
    }

    fn port(&mut self, protocol: u8, port: u16, address: Option<IpAddr>) -> &mut MapPort {
        let new = || MapPort { protocol: PortRange::protocol_name(protocol.into()), port, ..MapPort::default() };
        &mut self.ports.entry((protocol, port)).or_insert_with(|| (new(), address)).0
    }

    pub fn into_edge(self, state: &State) -> MapEdge {
        let mut ports: Vec<_> = self.ports.into_values().collect();
        ports.sort_by(|(a, _), (b, _)| {
            b.per_second.weight().total_cmp(&a.per_second.weight()).then(b.total.allowed.total_cmp(&a.total.allowed))
        });
        let (client, server) = (self.from.service(state), self.to.service(state));
        let traced = |(port, address): (MapPort, Option<IpAddr>)| MapPort {
            trace: trace::query(state, client, server, address, &port),
            ..port
        };
        let ports = ports.into_iter().take(PORTS_MAX).map(traced).collect();
        MapEdge { from: self.from.id(state), to: self.to.id(state), ports, ..self.edge }
    }
}

#[derive(Default)]
struct Links(BTreeMap<(End, End), Link>);

impl Links {
    fn between(&mut self, from: End, to: End) -> &mut Link {
        let key = (from.clone(), to.clone());
        self.0.entry(key).or_insert(Link { from, to, edge: MapEdge::default(), ports: BTreeMap::new() })
    }
}

/// The edges that begin or end at a selected service.
pub(super) fn links(sources: &Sources, is_selected: &dyn Fn(&Service) -> bool) -> Vec<Link> {
    let (state, mut links) = (sources.state, Links::default());
    for (edge, seen) in &sources.totals {
        let services = [edge.client, edge.server].map(|id| (id, state.services.get(&id)));
        let is_gone = services.iter().any(|(id, service)| *id != 0 && service.is_none());
        if is_gone || !services.iter().any(|(_, service)| service.is_some_and(|service| is_selected(service))) {
            continue;
        }
        let to = match edge.address {
            Some(address) if seen.dns_name.is_empty() => End::External(address.to_string()),
            Some(_) => End::External(seen.dns_name.clone()),
            None => End::Service(edge.server),
        };
        let link = links.between(if edge.client == 0 { End::Clients } else { End::Service(edge.client) }, to);
        let rate = sources.rates.get(edge).map(|recent| recent.counts).unwrap_or_default();
        let idle_seconds = sources.now_ms.saturating_sub(seen.last_seen_ms) / 1000;
        link.edge.total.add(seen.counts, 1.0);
        link.edge.per_second.add(rate, RATE_SECONDS as f64);
        link.edge.idle_seconds = Some(link.edge.idle_seconds.map_or(idle_seconds, |other| other.min(idle_seconds)));
        let port = link.port(edge.protocol, edge.port, edge.address);
        port.total.add(seen.counts, 1.0);
        port.per_second.add(rate, RATE_SECONDS as f64);
        if !seen.rule.is_empty() {
            port.rule = Some(seen.rule.clone());
        }
    }
    add_published(sources, is_selected, &mut links);
    let mut down = BTreeMap::new();
    for link in links.0.values_mut() {
        let Some(server) = link.to.service(state) else { continue };
        let is_down = || {
            let view = (sources.view)(state, server);
            // Containers that cannot be placed or started never get a health.
            let is_stuck = view.health == Health::Initializing
                && view.reason.is_some()
                && !state
                    .containers_of(server.id)
                    .any(|c| matches!(c.state(), ContainerState::Starting | ContainerState::Running));
            view.health == Health::Unhealthy || (is_stuck && view.desired > 0)
        };
        link.edge.is_server_down = *down.entry(server.id).or_insert_with(is_down);
    }
    links.0.into_values().collect()
}

/// The record does not count allowed connections from outside. They are what reaches a service beyond those that it counts.
fn add_published(sources: &Sources, is_selected: &dyn Fn(&Service) -> bool, links: &mut Links) {
    let (mut arriving, mut internal) = (HashMap::<_, MapCounts>::new(), HashMap::<u32, MapCounts>::new());
    for backend in sources.backends {
        let sum = arriving.entry((backend.stack.as_str(), backend.service.as_str())).or_default();
        sum.allowed += backend.connections_per_second;
        sum.failed += backend.failures_per_second;
    }
    for (edge, recent) in sources.rates.iter().filter(|(edge, _)| edge.client != 0) {
        internal.entry(edge.server).or_default().add(recent.counts, RATE_SECONDS as f64);
    }
    let rest = |all: f64, known: f64| if all > known * (1.0 + ESTIMATE_NOISE) { all - known } else { 0.0 };
    for service in sources.state.services.values().filter(|service| is_selected(service)) {
        let all = arriving.get(&(service.stack.as_str(), service.name.as_str())).copied().unwrap_or_default();
        // A backend also counts the attempts that policy denied, as failed connections.
        let known = internal.get(&service.id).copied().unwrap_or_default();
        for spec in service.spec.ports.iter().filter(|port| port.published.is_some()) {
            let link = links.between(End::Clients, End::Service(service.id));
            link.port(spec.protocol.number(), spec.target, None).published = spec.published;
            link.edge.per_second.allowed = rest(all.allowed, known.allowed + known.denied);
            link.edge.per_second.failed =
                rest(all.failed, known.failed + known.denied).min(link.edge.per_second.allowed);
        }
    }
}
