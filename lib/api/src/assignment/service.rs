//! Services and their ports in an assignment.

use serde::{Deserialize, Serialize};

use super::{ClusterNames, ServiceDns};
use crate::dns::Link;
use crate::image::Prefetch;

/// A service of the environment: its names, VIP and ports.
#[derive(Clone, PartialEq, prost::Message, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Service {
    /// Unique in the fleet, never 0, never reused while anything refers to it.
    #[prost(uint32, tag = "1")]
    pub id: u32,
    #[prost(string, tag = "2")]
    pub stack: String,
    #[prost(string, tag = "3")]
    pub name: String,
    /// Empty = none. A VIP forwards every port, unchanged, to the service's endpoints.
    #[prost(string, tag = "4")]
    pub vip: String,
    /// `list` or `vip`, environment default already applied.
    #[prost(string, tag = "5")]
    pub endpoint_mode: String,
    #[prost(message, repeated, tag = "6")]
    pub ports: Vec<ServicePort>,
    /// Networks it is on: names are visible to askers that share one.
    #[prost(message, repeated, tag = "7")]
    pub networks: Vec<Attachment>,
    /// Empty: its endpoints are its containers. `balancer`: it has none, its ports lead to those of other services.
    /// `external`: it has none, its name leads to `addresses`, to `hostname` or to those of its `links` that have no name.
    #[prost(string, tag = "8")]
    pub kind: String,
    /// Outside of the fleet, text.
    #[prost(string, repeated, tag = "9")]
    pub addresses: Vec<String>,
    /// A name outside of the fleet; empty = none.
    #[prost(string, tag = "10")]
    pub hostname: String,
    /// A [`crate::traffic::Balance`] by name; empty, or a word this host does not know: `default`.
    #[prost(string, tag = "11")]
    pub balance: String,
    /// See [`crate::traffic::TrafficSpec::affinity_timeout_s`]; 0 = none.
    #[prost(uint32, tag = "12")]
    pub affinity_s: u32,
    /// Environment default already applied.
    #[prost(bool, tag = "13")]
    pub dsr: bool,
    /// CIDR; empty = all.
    #[prost(string, repeated, tag = "14")]
    pub source_ranges: Vec<String>,
    /// See [`crate::traffic::TrafficSpec::client_rate`]. 0 means no limit.
    #[prost(uint32, tag = "190")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub client_rate: u32,
    /// It is being removed: no name leads here any more; who was told its VIP is served by containers that drain.
    #[prost(bool, tag = "15")]
    pub leaving: bool,
    /// How its plain name is answered; None = as ever.
    #[prost(message, optional, tag = "16")]
    pub dns: Option<ServiceDns>,
    /// Services that are found below its name, as `LINK.service`; a link without a name: in its place.
    #[prost(message, repeated, tag = "17")]
    pub links: Vec<Link>,
    /// See [`crate::traffic::TrafficSpec::host_firewall`].
    #[prost(bool, tag = "18")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub host_firewall: bool,
    /// The images of its kept revisions: `NAME:TAG`, followed by `@DIGEST` if pinned.
    #[prost(string, repeated, tag = "19")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub images: Vec<String>,
    /// An image that some hosts must pull before an update stops any container.
    #[prost(message, optional, tag = "20")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub prefetch: Option<Prefetch>,
    /// While it has no backend, connection attempts are held and reported instead of rejected.
    #[prost(bool, tag = "150")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub wakes: bool,
    /// Hosts report the open connections of its containers.
    #[prost(bool, tag = "151")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub counts_connections: bool,
    /// A [`crate::traffic::PortHandover`] by name; empty = none.
    #[prost(string, tag = "152")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub port_handover: String,

    /// See [`crate::traffic::TrafficSpec::eject`].
    #[prost(bool, tag = "140")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub eject: bool,
    /// Hosts time the handshakes with its containers, tell kinds of failure apart and report without delay.
    #[prost(bool, tag = "141")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub is_watched: bool,
    /// Absent unless `balance` is `adaptive`.
    #[prost(message, optional, boxed, tag = "142")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub adaptive: Option<Box<crate::traffic::Adaptive>>,

    /// Its records in [`Fleet::cluster_domain`].
    #[prost(message, optional, boxed, tag = "119")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub cluster_names: Option<Box<ClusterNames>>,
}

#[derive(Clone, PartialEq, prost::Message, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ServicePort {
    /// `tcp` or `udp`.
    #[prost(string, tag = "1")]
    pub protocol: String,
    /// 0 = not published.
    #[prost(uint32, tag = "2")]
    pub published: u32,
    #[prost(uint32, tag = "3")]
    pub target: u32,
    /// `ingress` or `host`.
    #[prost(string, tag = "4")]
    pub mode: String,
    /// Frontend id of an ingress-published port, unique in the fleet; 0 when not published.
    #[prost(uint32, tag = "5")]
    pub frontend_id: u32,
    /// Of a balancer: ids of the services whose endpoints serve this port, sorted, each at `target`.
    #[prost(uint32, repeated, tag = "6")]
    pub backend_services: Vec<u32>,
    /// Of a balancer: the port at its VIP; 0 = not there.
    #[prost(uint32, tag = "7")]
    pub source: u32,
    /// What it is found by in DNS, beside its number; empty = nothing.
    #[prost(string, tag = "8")]
    pub name: String,
    /// What is spoken there, such as `https`; empty = not said.
    #[prost(string, tag = "9")]
    pub app_protocol: String,
    /// The only address at which the port is published. Empty means all addresses.
    #[prost(string, tag = "10")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub host_ip: String,
    /// The port is published only at this address, and other addresses can use the same number. If a host owns the
    /// address, it is also the `host_ip`.
    #[prost(string, tag = "100")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub external_ip: String,
    /// Outside clients reach only the serving backends of the host they connect to, or else those that drain and run.
    #[prost(bool, tag = "101")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub is_local: bool,
    /// Replaces [`Service::source_ranges`] for this port, unless it is empty.
    #[prost(string, repeated, tag = "102")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub source_ranges: Vec<String>,
    /// Of a port with `mode: host`: at the floating IPv4 addresses, a host without a serving container forwards to the others.
    #[prost(bool, tag = "11")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub is_floating: bool,
}

#[derive(Clone, PartialEq, prost::Message, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Attachment {
    /// Full name of the network: `<stack>_<name>`, or the shared name of an external one.
    #[prost(string, tag = "1")]
    pub network: String,
    #[prost(string, repeated, tag = "2")]
    pub aliases: Vec<String>,
}
