//! What one host is told: a full [`Assignment`], then [`Delta`]s chained by generation.
//!
//! The same message comes over the stream (prost) and from a file (`remuda agent --assignment FILE`, YAML or JSON
//! with these field names). It is self-contained: a host that has it needs nobody else to forward packets, answer
//! names and keep its containers running. Addresses are text (`10.42.0.5`), blocks are CIDRs (`10.42.0.0/26`).
//!
//! Records are keyed: nodes, services, endpoints and blobs by `id`, containers by `name`, checks by `endpoint_id`, rings by
//! `frontend_id`. A delta carries whole records (upserts) and keys (removals); [`Assignment::apply`] refuses one that does
//! not start where we are.

mod blob;
mod block_set;
pub mod buckets;
mod check;
mod cluster_names;
mod container;
mod copy;
mod delta;
mod dns;
mod endpoint_ports;
pub mod floating;
mod policy;
mod ring;
mod service;
mod trial;
mod volume_task;

use serde::{Deserialize, Serialize};

pub use crate::image::Registry;
pub use blob::{Blob, File};
pub use block_set::BlockSet;
pub use check::Check;
pub use cluster_names::{ClusterNames, NameTarget, NamedEndpoint, NamedPort, address_label};
pub use container::Container;
pub use copy::{COPIES_FEATURE, StateCopy};
pub use delta::{ApplyError, Delta};
pub use dns::ServiceDns;
pub use endpoint_ports::{EndpointPorts, PortBackend, RoutePort};
pub use policy::{Identity, Policy, PolicyAction, PolicyCidr, PolicyPorts, PolicyRule};
pub use ring::{Ring, RingMember};
pub use service::{Attachment, Service, ServicePort};
pub use trial::{TRIAL_FEATURE, TargetPort, Trial, TrialResult};
pub use volume_task::VolumeTask;

/// Everything one host must know. `generation` is the fleet's store revision it reflects.
#[derive(Clone, PartialEq, prost::Message, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Assignment {
    #[prost(uint64, tag = "1")]
    pub generation: u64,
    /// The host this is for; one of `nodes` has this id.
    #[prost(uint32, tag = "2")]
    pub node_id: u32,
    #[prost(message, optional, tag = "3")]
    pub fleet: Option<Fleet>,
    #[prost(message, optional, tag = "4")]
    pub environment: Option<Environment>,
    /// Every host of the environment, this one included.
    #[prost(message, repeated, tag = "5")]
    pub nodes: Vec<Node>,
    #[prost(message, repeated, tag = "6")]
    pub services: Vec<Service>,
    /// Every container of the environment that has an address or serves a port, on any host.
    #[prost(message, repeated, tag = "7")]
    pub endpoints: Vec<Endpoint>,
    /// What this host runs.
    #[prost(message, repeated, tag = "8")]
    pub containers: Vec<Container>,
    /// Containers of other hosts whose health this host checks.
    #[prost(message, repeated, tag = "9")]
    pub checks: Vec<Check>,
    /// Of frontends served from outside. A frontend without one has its ring from this host's own steps.
    #[prost(message, repeated, tag = "10")]
    pub rings: Vec<Ring>,
    /// Secrets and configs that containers of this host find as files. Held in memory only.
    #[prost(message, repeated, tag = "11")]
    pub blobs: Vec<Blob>,
    /// Encrypted records that the host stores for the server and returns after a restore.
    #[prost(message, repeated, tag = "12")]
    #[serde(skip)]
    pub copies: Vec<StateCopy>,
    /// The identities of the environment's endpoints. Empty if there are no `policies`.
    #[prost(message, repeated, tag = "40")]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub identities: Vec<Identity>,
    #[prost(message, repeated, tag = "41")]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub policies: Vec<Policy>,
    /// The steps of volume operations that this host runs now. Held in memory only.
    #[prost(message, repeated, tag = "45")]
    #[serde(skip)]
    pub volume_tasks: Vec<VolumeTask>,
    /// The external clients that may not reach the environment's published ports.
    #[prost(message, repeated, tag = "190")]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub block_sets: Vec<BlockSet>,
}

/// The same on every host of the fleet.
#[derive(Clone, PartialEq, prost::Message, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Fleet {
    /// Overlay pools, CIDR.
    #[prost(string, repeated, tag = "1")]
    pub overlay_pools: Vec<String>,
    #[prost(string, repeated, tag = "2")]
    pub vip_pools: Vec<String>,
    #[prost(string, tag = "3")]
    pub dns_ip: String,
    #[prost(uint32, tag = "4")]
    pub tunnel_port: u32,
    /// MTU of endpoints in bytes: fleet minimum of uplink MTUs - 50.
    #[prost(uint32, tag = "5")]
    pub endpoint_mtu: u32,
    /// Lowest wire format version that all hosts speak.
    #[prost(uint32, tag = "6")]
    pub wire_version: u32,
    /// Seals the gossip between agents: 32 bytes in hex. Empty = no gossip.
    #[prost(string, tag = "7")]
    pub gossip_key: String,
    /// IPv6 prefix (/96): an endpoint's or VIP's IPv6 address is this and its IPv4 address. Empty = no IPv6.
    #[prost(string, tag = "20")]
    pub overlay_prefix6: String,
    /// The server fills [`Service::images`], so a host can remove the images that no service lists.
    #[prost(bool, tag = "21")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub lists_images: bool,
    /// Absent if traffic between hosts is not encrypted.
    #[prost(message, optional, tag = "55")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<crate::encryption::Plan>,
    /// During a rotation, a second gossip key that hosts accept but do not send with.
    #[prost(string, tag = "30")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub other_gossip_key: String,
    /// No host runs a server, so containers may reach every port of their host but the tunnel's.
    #[prost(bool, tag = "100")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub is_serverless: bool,
    /// A Kubernetes cluster domain, such as `cluster.local`. If set, DNS serves [`Service::cluster_names`] in this zone,
    /// and none of the fleet's own names.
    #[prost(string, tag = "119")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub cluster_domain: String,
    /// The path MTU that has lowered `endpoint_mtu`, or 0. While it is set, hosts measure whether it can rise again.
    #[prost(uint32, tag = "120")]
    #[serde(skip)]
    pub path_mtu: u32,
}

/// The isolation unit this host belongs to.
#[derive(Clone, PartialEq, prost::Message, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Environment {
    /// VNI, 24 bits, never 0.
    #[prost(uint32, tag = "1")]
    pub id: u32,
    #[prost(string, tag = "2")]
    pub name: String,
    /// Secret seed of flow hashes and rings.
    #[prost(uint64, tag = "3")]
    pub hash_seed: u64,
    /// What a plain service name answers where the service does not say: `list` or `vip`.
    #[prost(string, tag = "4")]
    pub endpoint_mode: String,
    /// Containers may not leave the fleet.
    #[prost(bool, tag = "5")]
    pub no_egress: bool,
    /// Credentials for pulling images, one per registry.
    #[prost(message, repeated, tag = "6")]
    pub registries: Vec<Registry>,
    /// External addresses: published ports answer there, on every host.
    #[prost(string, repeated, tag = "7")]
    pub external_ips: Vec<String>,
    /// Hosts serve the metadata API.
    #[prost(bool, tag = "175")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub has_metadata: bool,
    /// The external addresses that one host announces on its link.
    #[prost(message, repeated, tag = "135")]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub floating: Vec<floating::FloatingAddress>,
    /// Absent if this host has not reported its volumes.
    #[prost(message, optional, tag = "8")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kept_volumes: Option<crate::link::KeptVolumes>,
    /// Absent if no replica has data in a bind source, and none has data in an anonymous volume on this host.
    #[prost(message, optional, tag = "24")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub watched_sources: Option<crate::link::WatchedSources>,
    /// The IPv4 ranges, in CIDR notation, whose clients may route to containers and VIPs through any host.
    #[prost(string, repeated, tag = "9")]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub routed_clients: Vec<String>,
    /// See [`crate::policy::PublishedPolicy::Identity`].
    #[prost(bool, tag = "10")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub is_published_by_identity: bool,
    /// If set, egress rules apply to DNS queries, and they match the DNS server by this [`Identity`] or by its address.
    #[prost(uint32, optional, tag = "119")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dns_identity: Option<u32>,
}

/// A host of the environment.
#[derive(Clone, PartialEq, prost::Message, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Node {
    /// 1..=65535, unique in the fleet.
    #[prost(uint32, tag = "1")]
    pub id: u32,
    #[prost(string, tag = "2")]
    pub name: String,
    /// The tunnel address: IPv4, or IPv6 if the host has only that.
    #[prost(string, tag = "3")]
    pub underlay_ip: String,
    /// Address blocks of its endpoints, CIDR; the first address of the first block is the host endpoint's.
    #[prost(string, repeated, tag = "4")]
    pub blocks: Vec<String>,
    /// Endpoint id of the host endpoint (`remuda0`).
    #[prost(uint32, tag = "5")]
    pub host_endpoint_id: u32,
    /// Addresses at which published ports answer on this host (uplink addresses).
    #[prost(string, repeated, tag = "6")]
    pub frontend_ips: Vec<String>,
    /// The address on its interface, if `underlay_ip` is a public address that 1:1 NAT maps to it.
    #[prost(string, tag = "7")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub private_ip: String,
    /// Hosts with the same non-zero value reach each other at their private addresses.
    #[prost(uint32, tag = "8")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub private_network: u32,
    /// Its WireGuard keys for the epochs of [`Fleet::encryption`].
    #[prost(message, repeated, tag = "55")]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub public_keys: Vec<crate::encryption::PublicKey>,
    /// The one of `blocks` from which its agent allocates addresses for the CNI plugin. Empty if there is none.
    #[prost(string, tag = "100")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub cni_block: String,
    /// It exchanges container traffic without the tunnel with other hosts that have this flag, where the network allows.
    #[prost(bool, tag = "130")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub routes_natively: bool,
    /// The IPv6 tunnel address of a dual-stack host. Empty unless some pair of hosts in the environment uses IPv6.
    #[prost(string, tag = "180")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub underlay_ip6: String,
    /// The dual-stack peers with which it uses IPv6 instead of IPv4. One of the two records lists a pair.
    #[prost(uint32, repeated, tag = "181")]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ipv6_peers: Vec<u32>,
    /// Its values of the labels that services prefer, by keys such as `node.labels.zone`.
    #[prost(btree_map = "string, string", tag = "140")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub zones: std::collections::BTreeMap<String, String>,
}

/// A container of the environment as others see it.
#[derive(Clone, PartialEq, prost::Message, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Endpoint {
    /// 24 bits, unique in the fleet, never 0; also the backend id.
    #[prost(uint32, tag = "1")]
    pub id: u32,
    /// Container name `<stack>-<service>-<n>`.
    #[prost(string, tag = "2")]
    pub name: String,
    #[prost(uint32, tag = "3")]
    pub service_id: u32,
    #[prost(uint32, tag = "4")]
    pub node_id: u32,
    /// Overlay address; for `network_mode: host` the host's underlay address; empty for `none`.
    #[prost(string, tag = "5")]
    pub ip: String,
    /// In names, lists and rings now.
    #[prost(bool, tag = "6")]
    pub serving: bool,
    /// Finishing its flows; `serving` is false.
    #[prost(bool, tag = "7")]
    pub draining: bool,
    #[prost(bool, tag = "8")]
    pub host_network: bool,
    /// Its host is dead, so nothing handed to it comes back: hosts go on remembering it, but hand it no packet of a
    /// flow they do not know. True of every endpoint of a host found dead; one that is only suspect is not silent.
    #[prost(bool, tag = "9")]
    pub silent: bool,
    /// The replica number, which a replacement keeps. 0 means the number at the end of `name`.
    #[prost(uint32, tag = "10")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub replica: u32,
    /// The host name that the spec gives the container, with templates expanded and its domain name. Can be empty.
    #[prost(string, tag = "11")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub hostname: String,
    /// The container runs and is not being stopped, whatever its health.
    #[prost(bool, tag = "12")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub is_running: bool,
    /// Swarm's `{{.Task.Name}}`, as in `shop_db.2.k2x`. Empty if the container uses no templates.
    #[prost(string, tag = "13")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub task_name: String,
    /// Its [`Identity`], if that is not the ID of its service.
    #[prost(uint32, tag = "40")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub identity: u32,
    /// The record only makes `ip` a backend of its service, so several can have one address. It has no identity, and its
    /// ID means nothing to other hosts. With `node_id` 0, the address is outside the fleet.
    #[prost(bool, tag = "100")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub is_backend_only: bool,
    /// Its relative share of new connections during a canary step. 0 means [`crate::traffic::WEIGHT_DEFAULT`].
    #[prost(uint32, tag = "140")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub weight: u32,
    /// It is a new container during a canary step.
    #[prost(bool, tag = "142")]
    #[serde(skip)]
    pub is_canary: bool,
    /// It is out of service because it failed connections.
    #[prost(bool, tag = "141")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub is_ejected: bool,
    /// The port at which it serves a [`ServicePort`] whose `target` is 0.
    #[prost(uint32, tag = "101")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub port: u32,
    /// Of a container that the CNI plugin attaches: its connections to services are translated per packet, so that a
    /// proxy in its network namespace sees the dialled address.
    #[prost(bool, tag = "102")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub is_per_packet: bool,
    /// Absent unless an update is changing the target ports of its service.
    #[prost(message, optional, boxed, tag = "14")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ports: Option<Box<EndpointPorts>>,
}

impl Assignment {
    /// The record of this very host.
    pub fn own_node(&self) -> Option<&Node> {
        self.nodes.iter().find(|node| node.id == self.node_id)
    }
}
