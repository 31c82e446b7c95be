//! What the REST API shows and takes: field names are DESIGN.md section 5's contract.

mod address;
mod drain;
pub mod history;
mod resync;
pub mod status;
pub mod ui;
mod volume;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::access::Role;
use crate::spec::{Protocol, PublishMode};
use crate::update::Change;

pub use crate::container_state::{ContainerState, Health};
pub use address::{Address, AddressAdd};
pub use drain::{DrainAction, DrainPlan, DrainedContainer, MoveVolumes};
pub use history::PastContainer;
pub use resync::{AwaitedHost, NewerContainer, Resync, ResyncAction, ResyncApplied, ResyncOrder, ResyncState};
pub use volume::{Volume, VolumeAdopt, VolumeDetails, VolumeState};

/// A container. `host`, `ip` and `pid` are null until they are assigned. Times are in RFC 3339 format.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Container {
    /// `STACK-SERVICE-N`. A replacement keeps the name. While a replica has a second container, that one's name ends in a letter.
    pub name: String,
    pub stack: String,
    pub service: String,
    pub host: Option<String>,
    pub ip: Option<String>,
    pub state: ContainerState,
    pub health: Health,
    /// Why it is pending, failed or unhealthy. Otherwise null.
    pub reason: Option<String>,
    pub pid: Option<u32>,
    pub restarts: u32,
    pub created: String,
    /// Time of the latest start, or null if it has not started.
    #[serde(default)]
    pub started: Option<String>,
}

impl Container {
    /// The replica number: 2 for both `shop-web-2` and `shop-web-2a`.
    pub fn replica(&self) -> u32 {
        let name = self.name.trim_end_matches(|c: char| c.is_ascii_lowercase());
        name.rsplit('-').next().and_then(|digits| digits.parse().ok()).unwrap_or(0)
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Service {
    pub name: String,
    pub stack: String,
    /// `replicated`, `global`, `replicated-job`, `global-job`, `sidekick`, `balancer`, `external` or `alias`.
    pub kind: String,
    pub vip: Option<String>,
    pub ports: Vec<Port>,
    pub desired: u32,
    pub running: u32,
    pub healthy: u32,
    /// Jobs only: number of completed containers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub completed: Option<u32>,
    pub state: ServiceState,
    pub image: Option<String>,
    /// Generation of its latest change.
    pub generation: u64,
    /// Healthy if all desired containers are healthy. Unhealthy if none is healthy and some have run.
    #[serde(default)]
    pub health: Health,
    /// Explanation of the state, such as why it is inactive or unhealthy. Otherwise null.
    #[serde(default)]
    pub reason: Option<String>,
    /// The update that is in progress, paused, awaiting confirmation or rolled back. Otherwise null.
    #[serde(default)]
    pub change: Option<Change>,
    /// Omitted unless the service sets `idle`, `autoscale` or `schedule`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scaling: Option<Box<crate::scaling::Scaling>>,
    /// Labels of the service itself (`deploy.labels`).
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// The container paths of its anonymous volumes, including those that its image declares. Omitted if empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub anonymous_volumes: Vec<String>,
    /// Omitted unless it shares its published ports with another program of the hosts, as during a Swarm import.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port_handover: Option<crate::traffic::PortHandover>,
    /// Why a host cannot open one of its published ports. Omitted if all are open.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port_error: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ServiceState {
    #[default]
    Active,
    Updating,
    Upgraded,
    RollingBack,
    Paused,
    Inactive,
    Removing,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Port {
    pub published: Option<u16>,
    pub target: u16,
    pub protocol: Protocol,
    pub mode: PublishMode,
    /// The only address at which the port is published. Omitted for all addresses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host_ip: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Stack {
    pub name: String,
    pub services: u32,
    pub desired: u32,
    pub running: u32,
    pub healthy: u32,
    pub state: ServiceState,
    pub generation: u64,
}

/// A host. `cpu` (cores) and `memory` (bytes) are its total capacity for scheduling.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Host {
    pub name: String,
    pub node_id: u32,
    pub underlay_ip: String,
    pub cidrs: Vec<String>,
    pub state: HostState,
    pub availability: Availability,
    pub labels: BTreeMap<String, String>,
    pub cpu: f64,
    pub memory: u64,
    /// Number of containers scheduled on it.
    pub containers: u32,
    /// The latest generation that it has fully applied.
    pub generation: u64,
    /// Product version of the agent.
    pub version: String,
    /// Its container engine, such as `docker 27.3.1`. Null if none is available.
    #[serde(default)]
    pub engine: Option<String>,
    /// Why it is not ready. Otherwise null.
    pub reason: Option<String>,
    /// Persistent errors reported by its agent, such as a rejected assignment or a port that is in use.
    pub problems: Vec<String>,
    /// Whether the host runs a server.
    #[serde(default)]
    pub is_manager: bool,
    /// For a host that runs a server: `leader`, `reachable` or `unreachable`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub manager_status: Option<String>,
    /// Faults of the host, such as a tunnel that does not work. The message states whether the host gets new containers.
    #[serde(default)]
    pub conditions: Vec<Condition>,
    /// How its traffic reaches other hosts. Omitted if the environment uses neither encryption nor native routing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<crate::encryption::HostPath>,
    /// The disks of Docker, the volumes and the agent. Omitted in listings, and without a current measurement.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub disks: Vec<crate::inspection::Disk>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum HostState {
    #[default]
    Joining,
    Ready,
    Suspect,
    ControlLost,
    Dead,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Availability {
    #[default]
    Active,
    Pause,
    Drain,
}

/// Request body of `PATCH /v1/hosts/{name}`. Omitted fields are unchanged. A null value removes a label.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct HostPatch {
    pub labels: BTreeMap<String, Option<String>>,
    pub availability: Option<Availability>,
    /// With availability `drain`: move the host's volumes to other hosts, with their containers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub move_volumes: Option<MoveVolumes>,
}

/// A volume that belongs to no stack. It is created on the first host that mounts it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct VolumeCreate {
    pub name: String,
    /// The default is `local`.
    #[serde(default)]
    pub driver: Option<String>,
    #[serde(default)]
    pub driver_options: BTreeMap<String, String>,
}

/// A registry with stored credentials. The password is never returned.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Registry {
    pub address: String,
    pub username: String,
}

/// Request body of `PUT /v1/registries/{address}`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RegistryLogin {
    pub username: String,
    pub password: String,
}

/// An API key, without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ApiKey {
    pub name: String,
    /// Whether it can deploy services with host access, such as bind mounts, devices or privileged mode.
    pub host_access: bool,
    pub created: String,
    /// Missing only if the server predates roles.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<Role>,
    /// Whether it is a server administrator.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub admin: bool,
    /// The stacks that it is limited to. Omitted if it has no such limit.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stacks: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires: Option<String>,
    /// The user of a login provider who created it. It works only while that user has its rights.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub depends_on: Option<String>,
}

/// Request body of `POST /v1/keys`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct KeyCreate {
    pub name: String,
    /// Without `role`, true creates an owner (in the default environment, an administrator) and false a member.
    #[serde(default)]
    pub host_access: bool,
    /// Owners and members have host access, unless they are limited to stacks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<Role>,
    /// Limit the key to these stacks. The default role is then `restricted`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stacks: Vec<String>,
    /// Lifetime of the key, in seconds. By default it does not expire.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl_s: Option<u64>,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct KeyCreated {
    pub name: String,
    pub host_access: bool,
    /// The secret. It is returned only once.
    pub key: String,
}

/// Request body of `POST /v1/scale`: replica counts by `stack/service`, applied atomically.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Scale {
    pub services: BTreeMap<String, u32>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TokenCreate {
    #[serde(default = "one")]
    pub uses: u32,
    /// Lifetime of the token, in seconds.
    #[serde(default = "quarter_hour")]
    pub ttl_s: u64,
    /// Create a token that adds a server instead of a host. This needs an administrator key.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub server: bool,
    /// Revoke all existing join tokens.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub rotate: bool,
}
fn one() -> u32 {
    1
}
fn quarter_hour() -> u64 {
    900
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct TokenCreated {
    pub token: String,
    pub uses: u32,
    pub expires: String,
    /// The command to run on the new host.
    pub join_command: String,
}

/// An event. IDs increase over time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Event {
    pub id: u64,
    pub time: String,
    /// The event kind, such as `host-ready`. Newer servers may add kinds.
    pub kind: String,
    /// The affected object, such as `stack/service` or the name of a container or host.
    pub object: String,
    pub message: String,
    /// Who caused it, such as `key:ci` or `user:ann`. Omitted if the server did.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub actor: Option<String>,
}

/// An error response (RFC 9457). `errors` lists all validation errors.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Problem {
    pub title: String,
    pub status: u16,
    #[serde(default)]
    pub detail: String,
    #[serde(default)]
    pub errors: Vec<FieldError>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FieldError {
    /// Path of the field, such as `services.web.ports[0].published`.
    pub field: String,
    pub message: String,
}

/// The DNS answer that a container receives from its host.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct DnsAnswer {
    pub name: String,
    pub kind: String,
    /// Response code, such as `NOERROR` or `NXDOMAIN`.
    pub rcode: String,
    /// Records of the answer section in presentation format, in the order sent.
    pub answers: Vec<String>,
    pub authority: Vec<String>,
    /// The host that answered.
    pub host: String,
    pub generation: u64,
    /// Present with `trace=true`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trace: Option<crate::dns::DnsTrace>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Version {
    pub product: String,
    /// The commit that the program was built from. Absent if it is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commit: Option<String>,
    pub protocol: u32,
    pub wire_format: u32,
    pub map_abi: u32,
}

/// A fault of a host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Condition {
    /// A stable identifier, such as `tunnel-blocked`.
    pub kind: String,
    pub message: String,
}
