//! What every name means on this host, and who may ask: built whole from the assignment, or changed by the services that
//! changed, which costs what changed.
//!
//! Names are kept in lower case as bytes, the form in which a question's labels are looked up. Visibility is decided
//! here once: a stack's services are found by `service.stack` by every asker of the environment; bare service names by
//! askers of the same stack or on a shared network; aliases by askers on the network that carries them. `service` reads the
//! records behind the names, `links` finds those that are called by another name, `askers` says who may ask.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::fmt::Arguments;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use ipnetwork::{IpNetwork, Ipv6Network};
use remuda_api::assignment::{Assignment, Service as ServiceRecord};
use remuda_api::tunnel::family::unreachable_nodes;

mod askers;
pub(crate) mod cluster;
mod denied;
mod hidden;
pub(crate) mod hostnames;
mod links;
pub mod manner;
mod removed;
mod resolvers;
mod service;

pub use askers::Asker;
use cluster::Cluster;
pub use denied::Denied;
pub use hidden::Hidden;
use hostnames::{Hostnames, NamedContainer};
pub(crate) use links::{Link, is_alias};
pub use removed::Removed;
pub use resolvers::Namespaces;
pub(crate) use resolvers::OwnResolvers;
pub(crate) use service::{Member, Port, Service, Speaks, Web};

/// A fleet's names as one host answers them.
///
/// `View::default()` knows no asker, so every query is dropped until a real view is published.
#[derive(Default)]
pub struct View {
    pub(crate) generation: u64,
    node_id: u32,
    /// See [`unreachable_nodes`]. Their containers do not serve this host's clients.
    unreachable_nodes: HashSet<u32>,
    pub(crate) host: String,
    pub(crate) environment: Label,
    pub(crate) dns_ip: Option<IpAddr>,
    /// The metadata API is served at `dns_ip`.
    pub(crate) has_metadata: bool,
    /// Where containers reach this host: its own address on the overlay.
    pub(crate) host_ip: Option<IpAddr>,
    services: Vec<Service>,
    /// Service id -> position in `services`.
    positions: HashMap<u32, usize>,
    /// Positions of services that are gone.
    free: Vec<usize>,
    /// Stack → names in it.
    stacks: HashMap<Label, Stack>,
    /// Full network name → bare name (service or alias) → services.
    networks: HashMap<Label, HashMap<Label, Vec<usize>>>,
    /// Container name → its address while it serves, or while it runs if its service includes unhealthy containers.
    /// Here and in `reverse`, the number is the service's ID.
    containers: HashMap<Label, (Option<IpAddr>, u32)>,
    hostnames: Hostnames,
    /// Address → full name without the final dot.
    reverse: HashMap<IpAddr, (Arc<str>, u32)>,
    /// See [`View::hide`].
    hidden_from_some: BTreeSet<u32>,
    pub(crate) observer: Option<Observer>,
    askers: HashMap<IpAddr, Asker>,
    pools: Vec<IpNetwork>,
    /// The fleet's IPv6 prefix: an address in a pool has another that ends with it.
    prefix6: Option<Ipv6Addr>,
    complaints: Vec<String>,
    /// In a Kubernetes cluster, its zone takes the place of all names of services and containers.
    pub(crate) cluster: Option<Cluster>,
    /// In a Kubernetes cluster, every address in these networks is a client.
    pod_networks: Vec<IpNetwork>,
    pub(crate) denied: Denied,
    removed: Removed,
    /// By the address of the container.
    pub(crate) own_resolvers: HashMap<IpAddr, OwnResolvers>,
    pub(crate) namespaces: Option<Namespaces>,
}

/// Is called with the addresses in a response for an external name, before the client gets the response.
pub type Observer = Arc<dyn Fn(&[String], &[IpAddr], u32) + Send + Sync>;

/// A name or part of one, in lower case. Only the name of a service, alias, link or network can contain dots.
pub(crate) type Label = Box<[u8]>;

/// What the agent knows that the assignment does not say.
#[derive(Clone, Debug, Default)]
pub struct Local {
    /// Further addresses from which this host itself may ask.
    pub host_ips: Vec<IpAddr>,
    /// Endpoint ids known here to be dead or unhealthy, whatever `serving` says: they leave names at once.
    pub gone: HashSet<u32>,
}

#[derive(Default)]
struct Stack {
    services: HashMap<Label, usize>,
    containers: HashSet<Label>,
}

impl View {
    /// The view of `assignment`. Records that cannot be read are left out and named in [`View::complaints`]: one bad
    /// record must not take a host's names away.
    pub fn build(assignment: &Assignment, local: &Local) -> View {
        let (generation, node_id) = (assignment.generation, assignment.node_id);
        let mut view = View { generation, node_id, ..View::default() };
        view.take_fleet(assignment);
        view.learn(assignment, local);
        view.take_askers(assignment, local);
        view
    }

    /// `observer` gets the names in the response, its addresses and their TTL in seconds.
    pub fn observe(&mut self, observer: Observer) {
        self.observer = Some(observer);
    }

    /// Some services with their endpoints are now as in `is`; they were as in `was`. Both say nothing else.
    pub fn change(&mut self, was: &Assignment, is: &Assignment, local: &Local) {
        self.forget(was);
        let said = self.complaints.len();
        self.learn(is, local);
        self.reserve(was.services.iter().map(|service| (service.stack.as_str(), service.name.as_str())));
        // Those of the whole are said; a thousand changes do not make them a thousand.
        self.complaints.truncate(said);
        self.generation = is.generation;
    }

    fn learn(&mut self, assignment: &Assignment, local: &Local) {
        if let Some(cluster) = &mut self.cluster {
            return assignment.services.iter().for_each(|service| cluster.add(service, &mut self.complaints));
        }
        self.take_services(&assignment.services);
        let stacks: HashMap<u32, &str> = stacks(&assignment.services);
        for endpoint in &assignment.endpoints {
            self.take_endpoint(endpoint, stacks.get(&endpoint.service_id).copied(), local);
        }
    }

    /// The reverse of [`View::learn`].
    fn forget(&mut self, was: &Assignment) {
        if let Some(cluster) = &mut self.cluster {
            return was.services.iter().for_each(|service| cluster.remove(service));
        }
        let stacks = stacks(&was.services);
        for endpoint in &was.endpoints {
            let name = label(&endpoint.name);
            self.containers.remove(&name);
            if let Some(at) = self.positions.get(&endpoint.service_id) {
                self.hostnames.remove(endpoint, *at);
            }
            if let Some(stack) = stacks.get(&endpoint.service_id) {
                self.of_stack(stack, |stack| {
                    stack.containers.remove(&name);
                });
            }
            if let Some(ip) = endpoint.ip.parse().ok().filter(|_: &IpAddr| !endpoint.host_network) {
                self.reverse.remove(&ip);
            }
        }
        for record in &was.services {
            let Some(at) = self.positions.remove(&record.id) else { continue };
            self.services[at] = Service::default();
            self.free.push(at);
            let name = label(&record.name);
            self.of_stack(&record.stack, |stack| {
                stack.services.remove(&name);
            });
            for attachment in &record.networks {
                for name in attachment.aliases.iter().chain([&record.name]) {
                    self.leave_network(&label(&attachment.network), &label(name), at);
                }
            }
            if let Ok(vip) = record.vip.parse::<IpAddr>() {
                self.reverse.remove(&vip);
            }
        }
    }

    /// A stack of which nothing is left is none.
    fn of_stack(&mut self, name: &str, forget: impl FnOnce(&mut Stack)) {
        let name = label(name);
        let Some(stack) = self.stacks.get_mut(&name) else { return };
        forget(stack);
        if stack.services.is_empty() && stack.containers.is_empty() {
            self.stacks.remove(&name);
        }
    }

    /// The service at `at` is no longer found there by `name`. A network may know thousands of others, which this costs nothing.
    fn leave_network(&mut self, network: &Label, name: &Label, at: usize) {
        let Some(names) = self.networks.get_mut(network) else { return };
        if let Some(services) = names.get_mut(name) {
            services.retain(|service| *service != at);
            if services.is_empty() {
                names.remove(name);
            }
        }
        if names.is_empty() {
            self.networks.remove(network);
        }
    }

    /// The store revision this view reflects.
    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// Records that were left out, each with its reason.
    pub fn complaints(&self) -> &[String] {
        &self.complaints
    }

    pub(crate) fn has_stack(&self, stack: &[u8]) -> bool {
        self.stacks.contains_key(stack)
    }

    fn service(&self, name: &[u8], stack: &[u8]) -> Option<&Service> {
        self.stacks.get(stack)?.services.get(name).map(|at| &self.services[*at])
    }

    fn networked_services(&self, asker: &Asker, name: &[u8]) -> Vec<&Service> {
        let mut at: Vec<usize> = Vec::new();
        for names in asker.networks.iter().filter_map(|network| self.networks.get(network)) {
            at.extend(names.get(name).into_iter().flatten());
        }
        at.sort_unstable();
        at.dedup();
        at.into_iter().map(|at| &self.services[at]).filter(|service| asker.sees(service.id)).collect()
    }

    pub(crate) fn is_attached(&self, service: &Service, network: &[u8]) -> bool {
        let same_name = self.networks.get(network).and_then(|names| names.get(service.names().1.as_bytes()));
        same_name.is_some_and(|all| all.iter().any(|at| self.services[*at].id == service.id))
    }

    pub(crate) fn service_of(&self, container: &[u8]) -> Option<&Service> {
        self.positions.get(&self.containers.get(container)?.1).map(|at| &self.services[*at])
    }

    /// Containers with this host name in the client's own stack or, if there are none, on its networks.
    pub(crate) fn containers_by_hostname(&self, asker: &Asker, hostname: &[u8]) -> Vec<&NamedContainer> {
        let is_visible = |container: &&NamedContainer| asker.sees(self.services[container.service_index].id);
        let all = || self.hostnames.get(hostname).iter().filter(is_visible);
        let names = |container: &NamedContainer| self.services[container.service_index].names();
        let is_own = |container: &&NamedContainer| asker.stack.as_deref() == Some(names(container).0.as_bytes());
        let shares_network = |container: &&NamedContainer| {
            let networks = asker.networks.iter().filter_map(|network| self.networks.get(network));
            let mut same_name = networks.filter_map(|services| services.get(names(container).1.as_bytes()));
            same_name.any(|indexes| indexes.contains(&container.service_index))
        };
        let own: Vec<_> = all().filter(is_own).collect();
        if own.is_empty() { all().filter(shares_network).collect() } else { own }
    }

    /// The container's address while it serves (inner), if there is such a container (outer).
    pub(crate) fn container(&self, name: &[u8]) -> Option<Option<IpAddr>> {
        self.containers.get(name).map(|(ip, _)| *ip)
    }

    pub(crate) fn shows_container(&self, asker: &Asker, name: &[u8]) -> bool {
        asker.hidden.is_none() || self.containers.get(name).is_none_or(|(_, service_id)| asker.sees(*service_id))
    }

    pub(crate) fn container_of(&self, name: &[u8], stack: &[u8]) -> Option<Option<IpAddr>> {
        self.stacks.get(stack)?.containers.get(name).and_then(|name| self.container(name))
    }

    /// Full name at `ip`, or at the address it is in the fleet's IPv6 prefix, without the final dot.
    pub(crate) fn name_of(&self, asker: &Asker, ip: IpAddr) -> Option<&str> {
        let inside = match (self.prefix6, ip) {
            (Some(prefix), IpAddr::V6(v6)) => u32::try_from(v6.to_bits() ^ prefix.to_bits()).ok(),
            _ => None,
        };
        let ip = inside.map_or(ip, |bits| Ipv4Addr::from_bits(bits).into());
        self.reverse.get(&ip).filter(|(_, service_id)| asker.sees(*service_id)).map(|(name, _)| name.as_ref())
    }

    /// All addresses whose names this fleet gives.
    pub(crate) fn address_zones(&self) -> impl Iterator<Item = IpNetwork> {
        let prefix6 = self.prefix6.and_then(|prefix| IpNetwork::new(prefix.into(), PREFIX6_BITS).ok());
        self.pools.iter().copied().chain(prefix6)
    }

    /// The same endpoint or VIP in the fleet's IPv6 prefix, if the fleet has one and `ip` is its own.
    pub(crate) fn in_prefix6(&self, ip: IpAddr) -> Option<IpAddr> {
        let (Some(prefix), IpAddr::V4(v4)) = (self.prefix6, ip) else { return None };
        self.pools.iter().find(|pool| pool.contains(ip))?;
        Some(Ipv6Addr::from_bits(prefix.to_bits() | u128::from(v4.to_bits())).into())
    }

    fn take_fleet(&mut self, assignment: &Assignment) {
        self.host = assignment.own_node().map(|node| node.name.clone()).unwrap_or_default();
        self.unreachable_nodes = unreachable_nodes(assignment).collect();
        self.host_ip = assignment.own_node().and_then(askers::overlay_ip);
        let named = assignment.environment.as_ref().map(|environment| environment.name.as_str());
        self.environment = label(named.filter(|name| !name.is_empty()).unwrap_or("default"));
        self.has_metadata = assignment.environment.as_ref().is_some_and(|environment| environment.has_metadata);
        let Some(fleet) = &assignment.fleet else { return };
        self.cluster = Cluster::new(&fleet.cluster_domain, &fleet.dns_ip);
        self.dns_ip = self.read(format_args!("fleet dns_ip"), &fleet.dns_ip);
        for pool in fleet.overlay_pools.iter().chain(&fleet.vip_pools) {
            match pool.parse() {
                Ok(pool) => self.pools.push(pool),
                Err(cause) => self.complaints.push(format!("fleet pool `{pool}`: {cause}")),
            }
        }
        if !fleet.overlay_prefix6.is_empty() {
            match fleet.overlay_prefix6.parse::<Ipv6Network>() {
                Ok(prefix) if prefix.prefix() == PREFIX6_BITS => self.prefix6 = Some(prefix.network()),
                _ => self.complaints.push(format!("fleet IPv6 prefix `{}` is not a /96", fleet.overlay_prefix6)),
            }
        }
    }

    /// `text` as an address; empty = none, unreadable = none and a complaint.
    fn read(&mut self, what: Arguments, text: &str) -> Option<IpAddr> {
        if text.is_empty() {
            return None;
        }
        text.parse().inspect_err(|_| self.complaints.push(format!("{what}: `{text}` is not a valid IP address"))).ok()
    }

    pub(crate) fn full_name(&self, name: &str, stack: &str) -> String {
        let environment = String::from_utf8_lossy(&self.environment);
        format!("{name}.{stack}.{environment}.{ZONE}").to_ascii_lowercase()
    }
}

/// The stack of each service.
fn stacks(services: &[ServiceRecord]) -> HashMap<u32, &str> {
    services.iter().map(|service| (service.id, service.stack.as_str())).collect()
}

/// Of the fleet's IPv6 prefix: the rest is an IPv4 address.
const PREFIX6_BITS: u8 = 96;

/// The zone under which every fleet name has its full form.
pub const ZONE: &str = "remuda.internal";

fn label(text: &str) -> Label {
    text.to_ascii_lowercase().into_bytes().into_boxed_slice()
}

#[cfg(test)]
mod tests;
