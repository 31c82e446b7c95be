//! The parts of Kubernetes objects that affect the network.
//!
//! Every node holds every object, so these types leave out all other fields. A change to such a field, as in a
//! heartbeat, yields an equal value and causes no work.

mod labels;
mod node;
mod pod;
mod policy;
mod service;

use std::sync::Arc;

use serde::{Deserialize, Deserializer};

pub(crate) use labels::{Labels, Selector};
pub(crate) use node::{EXCLUDED_LABEL, Namespace, Node};
pub(crate) use pod::{Pod, Readiness, Unsupported};
pub(crate) use policy::{IpBlock, NetworkPolicy, Peer, Port, PortOrName, Rule};
pub(crate) use service::{Balancer, Service, ServiceCidr, ServicePort, Slice, SliceEndpoint};

/// The annotation in which a node publishes its WireGuard public key, in hex.
pub(crate) const KEY_ANNOTATION: &str = "remuda.io/wireguard-key";
/// The annotation that is `native` on a node whose agent routes natively.
pub(crate) const ROUTING_ANNOTATION: &str = "remuda.io/routing";

/// `NAMESPACE/NAME`, or only the name of an object without a namespace.
pub type Key = Arc<str>;

/// Returns the namespace, which can be empty, and the name.
pub(crate) fn split(key: &str) -> (&str, &str) {
    key.split_once('/').unwrap_or(("", key))
}

/// The kinds that are watched.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    Node,
    Namespace,
    Pod,
    Service,
    EndpointSlice,
    NetworkPolicy,
    ServiceCidr,
}

impl Kind {
    pub const ALL: [Kind; 7] = [
        Kind::Node,
        Kind::Namespace,
        Kind::Pod,
        Kind::Service,
        Kind::EndpointSlice,
        Kind::NetworkPolicy,
        Kind::ServiceCidr,
    ];

    pub fn name(self) -> &'static str {
        self.names().0
    }

    pub fn plural(self) -> &'static str {
        self.names().1
    }

    /// The API group, which is empty for the core group. The version is always `v1`.
    pub fn group(self) -> &'static str {
        self.names().2
    }

    fn names(self) -> (&'static str, &'static str, &'static str) {
        match self {
            Kind::Node => ("Node", "nodes", ""),
            Kind::Namespace => ("Namespace", "namespaces", ""),
            Kind::Pod => ("Pod", "pods", ""),
            Kind::Service => ("Service", "services", ""),
            Kind::EndpointSlice => ("EndpointSlice", "endpointslices", "discovery.k8s.io"),
            Kind::NetworkPolicy => ("NetworkPolicy", "networkpolicies", "networking.k8s.io"),
            Kind::ServiceCidr => ("ServiceCIDR", "servicecidrs", "networking.k8s.io"),
        }
    }
}

/// A parsed object.
#[derive(Debug)]
pub struct Object {
    pub(crate) key: Key,
    pub(crate) body: Body,
}

#[derive(Debug)]
pub(crate) enum Body {
    Node(Box<Node>),
    Namespace(Box<Namespace>),
    Pod(Box<Pod>),
    Service(Box<Service>),
    Slice(Box<Slice>),
    Policy(Box<NetworkPolicy>),
    ServiceCidr(Box<ServiceCidr>),
}

impl Object {
    /// Parses the JSON form of an object.
    pub fn parse(kind: Kind, json: &str) -> serde_json::Result<Object> {
        match kind {
            Kind::Node => node::parse(json),
            Kind::Namespace => node::parse_namespace(json),
            Kind::Pod => pod::parse(json),
            Kind::Service => service::parse(json),
            Kind::EndpointSlice => service::parse_slice(json),
            Kind::NetworkPolicy => policy::parse(json),
            Kind::ServiceCidr => service::parse_cidr(json),
        }
    }

    pub fn key(&self) -> &Key {
        &self.key
    }

    pub fn kind(&self) -> Kind {
        match self.body {
            Body::Node(_) => Kind::Node,
            Body::Namespace(_) => Kind::Namespace,
            Body::Pod(_) => Kind::Pod,
            Body::Service(_) => Kind::Service,
            Body::Slice(_) => Kind::EndpointSlice,
            Body::Policy(_) => Kind::NetworkPolicy,
            Body::ServiceCidr(_) => Kind::ServiceCidr,
        }
    }
}

/// A transport protocol.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub(crate) enum Protocol {
    #[default]
    Tcp,
    Udp,
    Sctp,
    #[serde(other)]
    Unknown,
}

impl Protocol {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Protocol::Tcp => "tcp",
            Protocol::Udp => "udp",
            Protocol::Sctp => "sctp",
            Protocol::Unknown => "unknown",
        }
    }

    /// Whether the dataplane can read and translate its ports.
    pub(crate) fn is_supported(self) -> bool {
        matches!(self, Protocol::Tcp | Protocol::Udp)
    }
}

/// Unix time in seconds. 0 if the field is missing or invalid.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Timestamp(i64);

impl<'de> Deserialize<'de> for Timestamp {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let ns = Option::<String>::deserialize(deserializer)?.and_then(|text| remuda_api::moment::unix_ns(&text));
        Ok(Timestamp(ns.map_or(0, |ns| (ns / 1_000_000_000) as i64)))
    }
}

/// The JSON form of an object that has a spec and a status.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Document<Spec: Default, Status: Default> {
    metadata: Metadata,
    spec: Spec,
    status: Status,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Metadata {
    name: String,
    namespace: String,
    uid: Box<str>,
    resource_version: String,
    creation_timestamp: Timestamp,
    deletion_timestamp: Timestamp,
    labels: Labels,
    annotations: Annotations,
}

impl Metadata {
    fn key(&self) -> Key {
        key(&self.namespace, &self.name)
    }
}

pub(crate) fn key(namespace: &str, name: &str) -> Key {
    if namespace.is_empty() { name.into() } else { format!("{namespace}/{name}").into() }
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Annotations {
    #[serde(rename = "remuda.io/wireguard-key")]
    wireguard_key: String,
    #[serde(rename = "remuda.io/routing")]
    routing: String,
    #[serde(rename = "remuda.io/table-slots")]
    table_slots: Option<Box<str>>,
    #[serde(rename = "remuda.io/service-translation")]
    service_translation: Option<Box<str>>,
    #[serde(rename = "remuda.io/dsr")]
    dsr: Option<Box<str>>,
    #[serde(rename = "remuda.io/eject")]
    eject: Option<Box<str>>,
    #[serde(rename = "remuda.io/balance")]
    balance: Option<Box<str>>,
    #[serde(rename = "remuda.io/warmup")]
    warmup: Option<Box<str>>,
    #[serde(rename = "service.beta.kubernetes.io/load-balancer-source-ranges")]
    source_ranges: String,
    #[serde(rename = "kubernetes.io/ingress-bandwidth")]
    ingress_bandwidth: Option<Box<str>>,
    #[serde(rename = "kubernetes.io/egress-bandwidth")]
    egress_bandwidth: Option<Box<str>>,
}
