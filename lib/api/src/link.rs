//! What an agent and the orchestrator say to each other besides assignments.
//!
//! Service `remuda.v1.AgentLink` (gRPC over TLS on 8443, the agent always dials):
//!
//! | method | kind | authenticated by |
//! |---|---|---|
//! | `Join` | unary [`JoinRequest`] -> [`Credentials`] | token secret, after the CA digest matched |
//! | `Renew` | unary [`RenewRequest`] -> [`Credentials`] | own certificate, expired or not |
//! | `Discover` | server stream [`discovery::DiscoverRequest`] -> [`discovery::Directory`] | own certificate, expired or not |
//! | `Assign` | server stream [`AssignRequest`] or [`ResumeRequest`] -> [`Update`] | certificate |
//! | `Report` | client stream [`Report`] -> [`ReportEnd`] | certificate; each report renews the lease |
//! | `Orders` | server stream [`OrdersRequest`] -> [`Order`] | certificate |
//! | `SlowBackends` | server stream [`SlowBackendsRequest`] -> [`SlowBackends`] | certificate |
//! | `Session` | bidirectional [`Frame`] <-> [`Frame`] | certificate; first frame names the order it answers |
//! | `Leave` | unary [`LeaveRequest`] -> [`LeaveReply`] | certificate, void afterwards |
//! | `Permit` | unary [`PermitRequest`] -> [`Permits`] | certificate |
//! | `Resync` | unary [`ResyncRequest`] -> [`ResyncReply`] | certificate; only after a restore |
//! | `DockerApi` | unary [`docker_api::ApiRequest`] -> [`docker_api::ApiResponse`] | certificate; only for the host's own containers |
//! | `Metadata` | unary [`metadata::MetadataRequest`] -> [`docker_api::ApiResponse`] | certificate; only for the host and its own containers |
//! | `Manifest` | unary [`ContentRequest`] -> [`ImageManifest`] | certificate; only images of the host's environment |
//! | `Download` | server stream [`ContentRequest`] -> [`Chunk`] | the same |

mod addresses;
mod data_sources;
pub mod discovery;
pub mod docker_api;
mod exits;
pub mod metadata;
mod orders;
mod permit;
mod ports;
mod resync;
mod volumes;

use serde::{Deserialize, Serialize};

use crate::assignment::buckets::Digests;
use crate::assignment::{Assignment, Delta};
use crate::image::ImageStatus;
use crate::tunnel::PeerPath;

pub use crate::image::{Chunk, ContentRequest, ImageManifest};
pub use crate::traffic::{SlowBackends, SlowBackendsRequest};
pub use data_sources::{DATA_SOURCES_FEATURE, DataSource, WatchedSources};
pub use exits::ContainerExit;
pub use orders::*;
pub use permit::{PermitRequest, Permits};
pub use ports::FailedPort;
pub use resync::{RESYNC_HEADER, ResyncReply, ResyncRequest};
pub use volumes::{
    AnonymousVolume, HostVolume, KeptVolumes, LEGACY_VOLUME_ID_PREFIX, RETIRED_VOLUME_DAYS, UNLABELLED_VOLUME_ID,
    VolumeInventory,
};

/// Full gRPC service name; the method paths are `/<SERVICE>/<Method>`.
pub const SERVICE: &str = "remuda.v1.AgentLink";
/// In [`HostFacts::features`]: an [`Update`] may have a field 30, which holds another update with the services and
/// endpoints. That one is an LZ4 block after its length (32 bits, little-endian), and the agent merges the two.
pub const PACKED_FEATURE: &str = "packed-updates";
/// In [`Report::problems`], followed by a colon: the host is shutting down, so no container may be placed on it.
pub const SHUTDOWN_PROBLEM: &str = "shutdown";
/// In [`Report::problems`], followed by a colon: the assignment stream is not open.
pub const LINK_PROBLEM: &str = "orchestrator";
/// Protocol version; one apart works in both orders.
pub const PROTOCOL_VERSION: u32 = 1;
/// How often an agent reports when nothing changes, milliseconds: four chances before suspect (2 s).
pub const REPORT_INTERVAL_MS: u64 = 500;

/// What a host is and can, said at joining and at every connection.
#[derive(Clone, PartialEq, prost::Message, Serialize, Deserialize)]
#[serde(default)]
pub struct HostFacts {
    #[prost(string, tag = "1")]
    pub name: String,
    /// The tunnel address: IPv4, or IPv6 if the host has only that.
    #[prost(string, tag = "2")]
    pub underlay_ip: String,
    /// All global addresses on its uplinks.
    #[prost(string, repeated, tag = "3")]
    pub frontend_ips: Vec<String>,
    #[prost(uint32, tag = "4")]
    pub uplink_mtu: u32,
    /// Thousandths of a core that may be placed here.
    #[prost(uint64, tag = "5")]
    pub cpu_milli: u64,
    #[prost(uint64, tag = "6")]
    pub memory_bytes: u64,
    /// `key=value`.
    #[prost(string, repeated, tag = "7")]
    pub labels: Vec<String>,
    /// Routes of this host, CIDR: pools that overlap one are refused.
    #[prost(string, repeated, tag = "8")]
    pub routes: Vec<String>,
    #[prost(string, tag = "9")]
    pub product_version: String,
    #[prost(uint32, tag = "10")]
    pub protocol_version: u32,
    #[prost(uint32, tag = "11")]
    pub wire_version: u32,
    #[prost(uint32, tag = "12")]
    pub map_abi: u32,
    #[prost(string, repeated, tag = "13")]
    pub runtimes: Vec<String>,
    /// `<protocol>/<port>` with a listener of the host's own: may not be published; value `22/tcp sshd`.
    #[prost(string, repeated, tag = "14")]
    pub listening: Vec<String>,
    /// The container engine, in words: `docker 20.10.24`; empty = none answers.
    #[prost(string, tag = "15")]
    pub engine: String,
    /// Of its processor, as the kernel names it: `x86_64`, `aarch64`; empty = not said.
    #[prost(string, tag = "16")]
    pub arch: String,
    /// Of the container engine, `key=value`; say nothing while `engine` is empty.
    #[prost(string, repeated, tag = "17")]
    pub engine_labels: Vec<String>,
    /// See [`crate::assignment::Node::private_ip`].
    #[prost(string, tag = "18")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub private_ip: String,
    /// Hosts with the same non-zero value reach each other at their private addresses.
    #[prost(uint32, tag = "21")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub private_network: u32,
    /// The host also runs a server.
    #[prost(bool, tag = "19")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub is_manager: bool,
    /// Optional parts of the protocol that this agent implements, such as [`crate::image::FEATURE`].
    #[prost(string, repeated, tag = "20")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub features: Vec<String>,
    /// Its named volumes. Absent if the agent does not report them or has not reached Docker yet.
    #[prost(message, optional, tag = "22")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volumes: Option<VolumeInventory>,
    /// The anonymous volumes that it keeps for replicas. Unknown while `volumes` is absent.
    #[prost(message, repeated, tag = "23")]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub anonymous_volumes: Vec<AnonymousVolume>,
    /// What it has found at its containers' bind sources and anonymous volumes, and at the [`WatchedSources`]. Sorted by name.
    #[prost(message, repeated, tag = "24")]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub data_sources: Vec<DataSource>,
    /// The on-link subnets of the interfaces that serve published ports, in CIDR notation.
    #[prost(string, repeated, tag = "135")]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub subnets: Vec<String>,
    /// The floating addresses for which this host is a candidate.
    #[prost(message, repeated, tag = "136")]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub announcements: Vec<crate::assignment::floating::Announcement>,
    /// The IPv6 address at which a dual-stack host can also carry the tunnel. Empty on other hosts.
    #[prost(string, tag = "180")]
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub underlay_ip6: String,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct JoinRequest {
    #[prost(string, tag = "1")]
    pub token_secret: String,
    /// PEM certificate signing request with the agent's public key; the CA chooses all names.
    #[prost(string, tag = "2")]
    pub csr_pem: String,
    #[prost(message, optional, tag = "3")]
    pub facts: Option<HostFacts>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct RenewRequest {
    #[prost(string, tag = "1")]
    pub csr_pem: String,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct Credentials {
    #[prost(uint32, tag = "1")]
    pub node_id: u32,
    #[prost(string, tag = "2")]
    pub certificate_pem: String,
    #[prost(string, tag = "3")]
    pub ca_pem: String,
    /// RFC 3339.
    #[prost(string, tag = "4")]
    pub not_after: String,
    /// What will not work on the host that has just joined, each with its fix.
    #[prost(string, repeated, tag = "180")]
    pub warnings: Vec<String>,
    /// The fleet's UDP port for the tunnel. It is the only field in the answer to a [`JoinRequest`] without facts.
    #[prost(uint32, tag = "181")]
    pub tunnel_port: u32,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct AssignRequest {
    /// Generation this host goes by; 0 = none. A server whose store never reached it is a copy from before, and says so.
    #[prost(uint64, tag = "1")]
    pub held_generation: u64,
    #[prost(message, optional, tag = "2")]
    pub facts: Option<HostFacts>,
}

/// An [`AssignRequest`] with one more field, which released servers ignore.
#[derive(Clone, PartialEq, prost::Message)]
#[non_exhaustive]
pub struct ResumeRequest {
    #[prost(uint64, tag = "1")]
    pub held_generation: u64,
    #[prost(message, optional, tag = "2")]
    pub facts: Option<HostFacts>,
    /// Those of the host's assignment, or empty ones. If they are absent, updates have no digests either.
    #[prost(message, optional, tag = "3")]
    pub digests: Option<Digests>,
}

impl ResumeRequest {
    pub fn new(AssignRequest { held_generation, facts }: AssignRequest, digests: Digests) -> ResumeRequest {
        ResumeRequest { held_generation, facts, digests: Some(digests) }
    }
}

/// One message of the assignment stream: the full set first, then deltas.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Update {
    #[prost(oneof = "UpdateKind", tags = "1, 2")]
    pub kind: Option<UpdateKind>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
#[allow(clippy::large_enum_variant, reason = "one exists at a time")]
pub enum UpdateKind {
    #[prost(message, tag = "1")]
    Full(Assignment),
    #[prost(message, tag = "2")]
    Delta(Delta),
}

/// What this host observes. The first report of a connection is complete, later ones carry changed containers only.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Report {
    /// The last generation whose every step is done here.
    #[prost(uint64, tag = "1")]
    pub generation: u64,
    #[prost(message, repeated, tag = "2")]
    pub containers: Vec<ContainerStatus>,
    /// Containers that no longer exist here.
    #[prost(string, repeated, tag = "3")]
    pub gone: Vec<String>,
    /// True = `containers` is all there is.
    #[prost(bool, tag = "4")]
    pub complete: bool,
    /// Set when they changed since the last report.
    #[prost(message, optional, tag = "5")]
    pub facts: Option<HostFacts>,
    /// Steps that keep failing, in words; empty when all is well.
    #[prost(string, repeated, tag = "6")]
    pub problems: Vec<String>,
    /// Peers that answered this host since the last report.
    #[prost(message, repeated, tag = "7")]
    pub peers: Vec<PeerSeen>,
    /// Checks whose outcome changed since the last report; all of them when `complete`.
    #[prost(message, repeated, tag = "8")]
    pub checks: Vec<CheckResult>,
    /// When it was made: milliseconds since this stream began, on the host's monotonic clock. So that a report which
    /// was under way for seconds does not make `peers` look younger than they are; absent = nothing is said.
    #[prost(uint64, optional, tag = "9")]
    pub made_ms: Option<u64>,
    /// This agent has taken an assignment and tried its every step once: its host is ready. `generation` may come later,
    /// or never while a step keeps failing. See [`Report::has_applied`].
    #[prost(bool, tag = "10")]
    pub is_applied: bool,
    /// The results of tunnel probes since the last report.
    #[prost(message, repeated, tag = "11")]
    pub tunnels: Vec<PeerPath>,
    /// The state of every image that this host was asked to prefetch. Each report has all of them.
    #[prost(message, repeated, tag = "12")]
    pub images: Vec<ImageStatus>,
    /// One entry for each service with a published port that this host cannot open. Each report has all of them.
    #[prost(message, repeated, tag = "13")]
    pub failed_ports: Vec<FailedPort>,
    /// The exits since the last report, oldest first. The first report of a connection repeats the recent ones.
    #[prost(message, repeated, tag = "14")]
    pub exits: Vec<ContainerExit>,
    /// Absent without encryption, and just after the agent has started.
    #[prost(message, optional, tag = "55")]
    pub encryption: Option<crate::encryption::HostReport>,
    /// Absent without native routing.
    #[prost(message, optional, tag = "130")]
    pub native: Option<crate::tunnel::native::PeerCounts>,
    /// The sleeping or starting services for which this host holds a connection attempt. Each report has all of them.
    #[prost(uint32, repeated, tag = "150")]
    pub awaited_services: Vec<u32>,
    /// Absent unless this host runs a container of a service with [`crate::assignment::Service::counts_connections`].
    #[prost(message, optional, tag = "151")]
    pub open_connections: Option<crate::scaling::OpenConnections>,
    /// The connection counts that changed since the last report, or all of them if `complete`.
    #[prost(message, repeated, tag = "40")]
    pub connections: Vec<crate::policy::ConnectionCount>,
    /// What this host has counted per backend since the last report.
    #[prost(message, repeated, tag = "140")]
    pub backends: Vec<crate::traffic::BackendCounts>,
    /// The response times of adaptive services' backends since the last report that had any.
    #[prost(message, repeated, tag = "141")]
    pub loads: Vec<crate::traffic::LoadReport>,
    /// Set if resource usage was measured since the last report, and in the first report of a connection.
    #[prost(message, optional, tag = "165")]
    pub stats: Option<crate::stats::HostSample>,
    /// Set if the host was inspected since the last report, and in the first report of a connection.
    #[prost(message, optional, tag = "170")]
    pub inspection: Option<crate::inspection::Inspection>,
    /// A [`crate::volume::report::VolumeReport`] as JSON. Set if it has changed, and in the first report of a connection.
    #[prost(string, optional, tag = "45")]
    pub volumes: Option<String>,
}

impl Report {
    /// The host is ready; agents that do not say `is_applied` are so when they have done every step once.
    pub fn has_applied(&self) -> bool {
        self.is_applied || self.generation > 0
    }
}

/// Proof that another host lives: it answered something this host had sent it.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct PeerSeen {
    #[prost(uint32, tag = "1")]
    pub node_id: u32,
    /// Its agent answered by gossip this many milliseconds before this report; absent = not since the last report.
    #[prost(uint32, optional, tag = "2")]
    pub gossip_ms: Option<u32>,
    /// Its host endpoint answered through the overlay (the kernel does that, without the agent).
    #[prost(uint32, optional, tag = "3")]
    pub probe_ms: Option<u32>,
}

/// What this host found of a container it checks ([`crate::assignment::Check`]).
#[derive(Clone, PartialEq, prost::Message)]
pub struct CheckResult {
    #[prost(uint32, tag = "1")]
    pub endpoint_id: u32,
    #[prost(enumeration = "CheckOutcome", tag = "2")]
    pub outcome: i32,
    /// Of the last failure: `connect: connection refused`, `answered 500`; empty while it passes.
    #[prost(string, tag = "3")]
    pub reason: String,
}

/// After as many passes or failures in a row as the check's `rise` and `fall` say.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum CheckOutcome {
    /// Not decided yet.
    Unknown = 0,
    Passing = 1,
    Failing = 2,
}

#[derive(Clone, PartialEq, prost::Message, Serialize, Deserialize)]
#[serde(default)]
pub struct ContainerStatus {
    #[prost(string, tag = "1")]
    pub name: String,
    /// As [`crate::resource::ContainerState`] in kebab-case.
    #[prost(string, tag = "2")]
    pub state: String,
    #[prost(string, tag = "3")]
    pub health: String,
    /// Why it failed or is unhealthy; empty = nothing to say.
    #[prost(string, tag = "4")]
    pub reason: String,
    /// 0 = none.
    #[prost(uint32, tag = "5")]
    pub pid: u32,
    #[prost(uint32, tag = "6")]
    pub restarts: u32,
    #[prost(int32, tag = "7")]
    pub exit_code: i32,
    /// RFC 3339; empty before the first start.
    #[prost(string, tag = "8")]
    pub started: String,
    #[prost(uint64, tag = "9")]
    pub spec_revision: u64,
    /// The lowest TCP port that its image exposes, or 0.
    #[prost(uint32, tag = "10")]
    pub image_port: u32,
    /// Set once its [`crate::assignment::Container::trial`] has ended.
    #[prost(message, optional, tag = "11")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trial: Option<crate::assignment::TrialResult>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct ReportEnd {}

/// This host leaves the fleet by its own operator's word: it is forgotten, its containers are placed elsewhere.
#[derive(Clone, PartialEq, prost::Message)]
pub struct LeaveRequest {}

#[derive(Clone, PartialEq, prost::Message)]
pub struct LeaveReply {}
