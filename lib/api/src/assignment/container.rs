//! A container in the assignment of the host that runs it.

use serde::{Deserialize, Serialize};

use super::{File, ServicePort, Trial};
use crate::dns::Link;
use crate::engine::EngineSpec;
use crate::health::HealthCommand;

/// A container this host runs.
#[derive(Clone, PartialEq, prost::Message, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Container {
    /// `<stack>-<service>-<n>`, unique in the environment: the key.
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(string, tag = "2")]
    pub stack: String,
    #[prost(string, tag = "3")]
    pub service: String,
    #[prost(uint32, tag = "4")]
    pub endpoint_id: u32,
    /// Overlay address; empty but for network mode `managed`.
    #[prost(string, tag = "5")]
    pub ip: String,
    /// `managed`, `host`, `none` or `shared`.
    #[prost(string, tag = "6")]
    pub network_mode: String,
    /// `process` or `docker`.
    #[prost(string, tag = "7")]
    pub runtime: String,
    #[prost(string, tag = "8")]
    pub image: String,
    #[prost(string, repeated, tag = "9")]
    pub entrypoint: Vec<String>,
    #[prost(string, repeated, tag = "10")]
    pub command: Vec<String>,
    /// `KEY=value`.
    #[prost(string, repeated, tag = "11")]
    pub environment: Vec<String>,
    /// `key=value`.
    #[prost(string, repeated, tag = "12")]
    pub labels: Vec<String>,
    #[prost(string, tag = "13")]
    pub user: String,
    #[prost(string, tag = "14")]
    pub working_dir: String,
    #[prost(string, tag = "15")]
    pub hostname: String,
    /// 0 = no limit.
    #[prost(uint64, tag = "16")]
    pub limit_cpu_milli: u64,
    #[prost(uint64, tag = "17")]
    pub limit_memory_bytes: u64,
    #[prost(uint64, tag = "18")]
    pub limit_pids: u64,
    #[prost(uint64, tag = "19")]
    pub stop_grace_ms: u64,
    /// Empty = SIGTERM.
    #[prost(string, tag = "20")]
    pub stop_signal: String,
    /// `always`, `on-failure` or `never`.
    #[prost(string, tag = "21")]
    pub restart: String,
    /// Networks this container is on, full names: which names it sees.
    #[prost(string, repeated, tag = "22")]
    pub networks: Vec<String>,
    /// Every network of it is `internal`: no way out of the fleet.
    #[prost(bool, tag = "23")]
    pub internal: bool,
    /// Ports of mode `host`: open on this host only.
    #[prost(message, repeated, tag = "24")]
    pub host_ports: Vec<ServicePort>,
    /// Another one when the spec of this container changed: the agent then replaces it.
    #[prost(uint64, tag = "25")]
    pub spec_revision: u64,
    /// Should be stopped now: it is out of names, lists and rings on every host.
    #[prost(bool, tag = "26")]
    pub stop: bool,
    /// With `stop`: flows it has may go on for this long before the stop signal; 0 = stop at once.
    #[prost(uint64, tag = "27")]
    pub drain_ms: u64,
    /// Run inside it to learn its health; None = running is healthy.
    #[prost(message, optional, tag = "28")]
    pub health_command: Option<HealthCommand>,
    /// What only a container engine can give; None = nothing asked for.
    #[prost(message, optional, tag = "29")]
    pub engine: Option<EngineSpec>,
    /// See [`crate::spec::RestartLimits`]; absent = as the host does it.
    #[prost(uint64, optional, tag = "30")]
    pub restart_delay_ms: Option<u64>,
    #[prost(uint32, optional, tag = "31")]
    pub restart_max_attempts: Option<u32>,
    #[prost(uint64, optional, tag = "32")]
    pub restart_window_ms: Option<u64>,
    /// How long an answer with its address may be kept; 0 = [`crate::dns::TTL_DEFAULT_S`].
    #[prost(uint32, tag = "33")]
    pub dns_ttl_s: u32,
    /// Names that it alone sees.
    #[prost(message, repeated, tag = "34")]
    pub links: Vec<Link>,
    /// With `stop`: what is left of it stays there, to be started again or removed later.
    #[prost(bool, tag = "35")]
    pub keep: bool,
    /// With network mode `shared`: the container of this host whose network namespace it joins.
    #[prost(string, tag = "36")]
    pub beside: String,
    #[prost(message, repeated, tag = "37")]
    pub files: Vec<File>,
    /// Runs by permit ([`crate::link::PermitRequest`]), and for so long after the last one was asked for; 0 = it needs none.
    #[prost(uint64, tag = "38")]
    pub stop_after_ms: u64,
    /// See [`super::Endpoint::replica`].
    #[prost(uint32, tag = "39")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub replica: u32,
    /// See [`crate::spec::ServiceSpec::image_digest`]. Empty means that the tag is used.
    #[prost(string, tag = "40")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub image_digest: String,
    /// See [`crate::spec::ServiceSpec::image_is_pushed`].
    #[prost(bool, tag = "41")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub image_is_pushed: bool,
    /// See [`crate::traffic::TrafficSpec::link_local`].
    #[prost(bool, tag = "42")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub link_local: bool,
    /// Sidekicks may join its network namespace, although they need not be assigned yet.
    #[prost(bool, tag = "135")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub has_sidekicks: bool,
    #[prost(message, optional, boxed, tag = "50")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trial: Option<Box<Trial>>,
}
