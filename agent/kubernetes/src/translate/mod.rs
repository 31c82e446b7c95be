//! The pure translation of Kubernetes objects to an assignment and its deltas.
//!
//! A change marks the objects that depend on it, and only those are translated again.

mod common;
mod pods;
mod policy;
mod service;

use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::time::Duration;

use remuda_agent_model::desired::WIRE_VERSION;
use remuda_agent_model::options::ExtraOptions;
use remuda_api::assignment::floating::Announcement;
use remuda_api::assignment::{Assignment, Delta, Environment, Fleet};
use remuda_api::encryption::{HostReport, Plan};

pub(crate) use self::common::ids::digest;
use self::common::nodes::{KEY_EPOCH, Nodes};
use self::common::output::Output;
pub use self::common::output::{HealthCheck, Reason, Translation, Update, Warning};
pub use self::common::store::Change;
use self::common::store::{Dirty, Store};
use self::common::{Context, departures, ids};
use self::pods::Pods;
use self::policy::Policies;
pub use self::service::StatusWrite;
use self::service::{Balancers, Services};
use crate::objects::{Kind, Service};
use crate::options::Options;

/// The namespace whose UID identifies the cluster. It cannot be deleted.
const SYSTEM_NAMESPACE: &str = "kube-system";
/// The EndpointSlice in which the API servers list themselves.
const API_SLICE: &str = "default/kubernetes";

/// Holds the objects of a cluster and derives the assignment of one node from them.
pub struct Translator {
    options: Options,
    extra: ExtraOptions,
    store: Store,
    dirty: Dirty,
    nodes: Nodes,
    pods: Pods,
    services: Services,
    balancers: Balancers,
    policies: Policies,
    /// As it was last sent.
    environment: Environment,
    generation: u64,
    /// The node ID of the last full assignment. 0 before the first.
    node_id: u32,
    /// Whether the last translation found a pod whose connections are translated per packet.
    had_per_packet_pods: bool,
}

impl Translator {
    /// `backends` has the ID, address and port of each backend that a previous agent left in the maps.
    pub fn new(options: Options, backends: &[(u32, Ipv4Addr, u16)]) -> Translator {
        Translator {
            store: Store::default(),
            dirty: Dirty { has_nodes: true, ..Dirty::default() },
            nodes: Nodes::default(),
            pods: Pods::new(),
            services: Services::new(backends.iter().map(|(id, ip, port)| (SocketAddrV4::new(*ip, *port), *id))),
            balancers: Balancers::default(),
            policies: Policies::new(options.is_dns_restricted),
            options,
            extra: ExtraOptions::default(),
            environment: Environment::default(),
            generation: 0,
            node_id: 0,
            had_per_packet_pods: false,
        }
    }

    /// Sets further options. Call it before the first translation.
    pub fn with_extra(self, extra: ExtraOptions) -> Translator {
        Translator { extra, ..self }
    }

    pub fn apply(&mut self, change: Change) {
        self.store.apply(change, &mut self.dirty);
    }

    /// Sets the time, from any fixed moment, for the following changes and translations. It ends the drain of endpoints.
    pub fn set_time(&mut self, now: Duration) {
        self.store.departures.set_time(now);
    }

    /// Sets the addresses on this node's interfaces. Node ports answer there, even if the Node does not list them.
    pub fn set_own_addresses(&mut self, addresses: &[Ipv4Addr]) {
        if self.nodes.own_addresses != addresses {
            (self.nodes.own_addresses, self.dirty.has_nodes) = (addresses.to_vec(), true);
        }
    }

    /// Sets this node's view of the load balancer addresses for which it is a candidate. Its problems become warnings.
    pub fn set_announcements(&mut self, announcements: &[Announcement]) {
        self.balancers.set_announcements(announcements);
    }

    /// The next change to the status of a LoadBalancer Service, as of the last translation.
    pub fn status_write(&self) -> Option<&StatusWrite> {
        self.balancers.next_write.as_ref().filter(|_| !self.store.is_listing(Kind::Service))
    }

    pub(crate) fn node_count(&self) -> usize {
        self.store.nodes.len()
    }

    /// Why this node's own object cannot be used. The assignment then keeps the nodes that it has.
    pub fn problem(&self) -> Option<&str> {
        self.nodes.problem.as_deref()
    }

    /// Whether load balancers should use this node: its object exists and is not about to be deleted.
    pub fn is_node_eligible(&self) -> bool {
        self.store.nodes.get(self.options.node_name.as_str()).is_some_and(|node| !node.is_deleting)
    }

    /// Whether this node is usable, but its object still has the condition `NetworkUnavailable`.
    pub(crate) fn has_outdated_condition(&self) -> bool {
        let node = self.store.nodes.get(self.options.node_name.as_str());
        self.node_id != 0 && self.problem().is_none() && node.is_some_and(|node| node.is_network_unavailable)
    }

    /// Whether this node routes natively, if the annotation of its object differs from that.
    pub(crate) fn unpublished_routing(&self) -> Option<bool> {
        let node = self.store.nodes.get(self.options.node_name.as_str())?;
        (node.routes_natively != self.options.routes_natively).then_some(self.options.routes_natively)
    }

    /// The addresses of the API servers that are ready.
    pub fn api_servers(&self) -> Vec<SocketAddr> {
        let Some(slice) = self.store.slices.get(API_SLICE) else { return Vec::new() };
        let port = slice.ports.first().and_then(|port| port.port);
        let ready = slice.endpoints.iter().filter(|endpoint| endpoint.is_ready);
        ready.filter_map(|endpoint| Some(SocketAddr::new(endpoint.ip, port?))).collect()
    }

    /// This node's WireGuard key, if the annotation of its object differs from that. It is empty if the node does not
    /// encrypt, so that nodes in transition send clear text.
    pub(crate) fn unpublished_key(&self, report: Option<&HostReport>) -> Option<String> {
        let (node, mut key) = (self.store.nodes.get(self.options.node_name.as_str())?, "");
        if self.options.wireguard {
            // Nodes in transition start to encrypt when all have a key, so it must work.
            let report = report.filter(|report| !self.extra.is_encryption_optional || report.error.is_empty())?;
            key = &report.keys.iter().find(|key| key.epoch == KEY_EPOCH)?.key;
        }
        (*node.wireguard_key != *key).then(|| key.to_owned())
    }

    /// Translates the changes since the last call. There is no result until every kind has been listed completely.
    pub fn translate(&mut self) -> Translation {
        if self.store.unlisted().is_some() {
            return Translation::default();
        }
        let mut output = Output::default();
        let has_nodes = std::mem::take(&mut self.dirty.has_nodes);
        let fleet_before = has_nodes.then(|| fleet(&self.options, &self.extra, &self.nodes));
        let has_moved = has_nodes && self.nodes.read(&self.store, &self.options, &mut output);
        if self.nodes.topology.own_id == 0 {
            return Translation { warnings: output.warnings, ..Translation::default() };
        }
        output.is_full = self.node_id != self.nodes.topology.own_id;
        self.node_id = self.nodes.topology.own_id;
        if output.is_full || has_nodes {
            let current = fleet(&self.options, &self.extra, &self.nodes);
            output.delta.fleet = (output.is_full || fleet_before.as_ref() != Some(&current)).then_some(current);
        }
        if has_nodes {
            self.nodes.send(&mut output);
        }
        let mut dirty = std::mem::take(&mut self.dirty);
        self.expire_departures(&mut dirty, has_nodes);
        if has_moved {
            dirty.pods.append(&mut self.store.keys(Kind::Pod));
            dirty.services.append(&mut self.store.keys(Kind::Service));
            dirty.policies.append(&mut self.store.keys(Kind::NetworkPolicy));
        }
        let at = Context { options: &self.options, store: &self.store, topology: &self.nodes.topology };
        self.balancers.is_outdated |= has_nodes;
        self.balancers.update(&dirty.services, at, &mut output);
        let has_health_checks = self.services.update(dirty.services, &dirty.pods, at, &mut output);
        for namespace in &dirty.namespaces {
            dirty.pods.extend(self.store.pods_in(namespace).cloned());
        }
        self.policies.update_sets(&dirty.policies, at, &mut dirty.pods);
        self.pods.update(dirty.pods, at, &mut self.policies, &mut output);
        self.policies.update(dirty.policies, at, &mut output);
        Translation {
            health_checks: (has_health_checks || output.is_full).then(|| self.services.health_checks.clone()),
            update: self.finish(Output::sorted(output.delta), output.is_full),
            warnings: output.warnings,
        }
    }

    fn expire_departures(&mut self, dirty: &mut Dirty, has_nodes: bool) {
        let (Store { departures, services, pods, .. }, topology) = (&mut self.store, &self.nodes.topology);
        let has_per_packet_pods = !self.pods.per_packet.is_empty();
        let mut affected = departures.affected(&dirty.pods, &dirty.services);
        if std::mem::replace(&mut self.had_per_packet_pods, has_per_packet_pods) != has_per_packet_pods || has_nodes {
            affected.extend(departures.services().cloned());
        }
        let needs_drain = |service: &Service| has_per_packet_pods || departures::is_per_packet(service, topology);
        departures.expire(affected, services, pods, topology.prefix, needs_drain, &mut dirty.services);
    }

    fn finish(&mut self, mut delta: Delta, is_full: bool) -> Option<Update> {
        if is_full {
            self.environment = self.environment();
        }
        let has_new_floating = self.environment.floating != self.balancers.floating;
        if is_full || has_new_floating || self.environment.dns_identity != self.policies.dns_identity {
            self.environment.dns_identity = self.policies.dns_identity;
            self.environment.floating.clone_from(&self.balancers.floating);
            delta.environment = Some(self.environment.clone());
        }
        if delta.is_empty() {
            return None;
        }
        self.generation += 1;
        if !is_full {
            return Some(Update::Delta(Delta { from: self.generation - 1, to: self.generation, ..delta }));
        }
        Some(Update::Full(Assignment {
            generation: self.generation,
            node_id: self.node_id,
            fleet: delta.fleet,
            environment: delta.environment,
            nodes: delta.nodes,
            services: delta.services,
            endpoints: delta.endpoints,
            rings: delta.rings,
            identities: delta.identities,
            policies: delta.policies,
            ..Default::default()
        }))
    }

    fn environment(&self) -> Environment {
        let uid = self.store.namespaces.get(SYSTEM_NAMESPACE).map_or("", |namespace| &namespace.uid);
        Environment {
            id: 1,
            name: "kubernetes".into(),
            hash_seed: ids::shared_digest(uid),
            endpoint_mode: "vip".into(),
            is_published_by_identity: self.options.is_published_by_identity,
            routed_clients: self.options.routed_clients.iter().map(ToString::to_string).collect(),
            ..Default::default()
        }
    }
}

fn fleet(options: &Options, extra: &ExtraOptions, nodes: &Nodes) -> Fleet {
    let (topology, is_required) = (&nodes.topology, !extra.is_encryption_optional);
    let send_epoch = if is_required || !nodes.lacks_key { KEY_EPOCH } else { 0 };
    let plan = Plan { epochs: vec![KEY_EPOCH], send_epoch, is_required };
    Fleet {
        overlay_pools: options.pod_pools().iter().map(ToString::to_string).collect(),
        vip_pools: topology.service_pools.iter().map(ToString::to_string).collect(),
        overlay_prefix6: topology.prefix.map(|prefix| prefix.to_string()).unwrap_or_default(),
        dns_ip: options.cluster_dns.to_string(),
        tunnel_port: options.tunnel_port.into(),
        endpoint_mtu: options.endpoint_mtu,
        wire_version: WIRE_VERSION,
        encryption: options.wireguard.then_some(plan),
        gossip_key: options.gossip_key.clone(),
        is_serverless: true,
        cluster_domain: options.cluster_domain.clone(),
        ..Default::default()
    }
}
