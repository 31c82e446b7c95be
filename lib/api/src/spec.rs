//! What a user wants: a stack of services, as accepted by `PUT /v1/stacks/{name}` and produced by the Compose loader.
//!
//! Units are in the names. Absent means "the default", and the default is written here, once.

mod containerless;
mod docker_socket;
mod http;
mod networks;
mod partition;
mod ports;
pub mod reserved;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::blob::{BlobFile, BlobSpec};
use crate::dns::{DnsSpec, Link};
use crate::engine::EngineSpec;
use crate::health::{HealthCheck, HealthCommand};
use crate::placement::{Constraint, PlacementSpec};
use crate::traffic::TrafficSpec;
use crate::update::{UpdateSpec, UpgradeStrategy};

pub use self::http::{BackendProtocol, HttpRoute, ProxyProtocol, ProxyRule, ProxySpec};
pub use containerless::{BalancerRule, BalancerSpec, ExternalSpec};
pub use docker_socket::DockerSocket;
pub use networks::{AttachmentSpec, NetworkMode, NetworkSpec};
pub use partition::OnPartition;
pub use ports::{PortSpec, Protocol, PublishMode};

/// Most replicas one service may ask for.
pub const REPLICAS_MAX: u32 = 100_000;
/// The largest CPU limit or reservation of a container, in thousandths of a core.
pub const CPU_MAX_MILLI: u64 = 4_096_000;
/// SIGTERM to SIGKILL when nothing else is said, as Compose does.
pub const STOP_GRACE_DEFAULT_MS: u64 = 10_000;
/// How long a container that left names, lists and rings may go on with the flows it has, when nothing else is said.
pub const DRAIN_TIMEOUT_DEFAULT_MS: u64 = 10_000;

/// The heaviest a service may be: beyond that, and in the smallest ring, the lightest would own next to nothing.
pub const WEIGHT_MAX: u32 = 256;

/// A stack: services that are deployed, named and removed together.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct StackSpec {
    pub name: String,
    #[serde(default)]
    pub services: BTreeMap<String, ServiceSpec>,
    #[serde(default)]
    pub networks: BTreeMap<String, NetworkSpec>,
    /// Named volumes, by the key that mounts refer to.
    #[serde(default)]
    pub volumes: BTreeMap<String, VolumeSpec>,
    /// Secrets, by the key that services refer to. Omitted if empty.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub secrets: BTreeMap<String, BlobSpec>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub configs: BTreeMap<String, BlobSpec>,
}

/// A named volume. Its data outlives containers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct VolumeSpec {
    /// Full name. The default is `<stack>_<key>`.
    pub name: Option<String>,
    /// Whether it already exists and is managed outside the stack.
    pub external: bool,
    /// The default is `local`, which stores data on one host and pins its containers to that host.
    pub driver: Option<String>,
    pub driver_options: BTreeMap<String, String>,
    /// Give each replica its own volume, shared with its sidekicks and inherited by its replacement.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub per_container: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup: Option<crate::volume::spec::BackupSpec>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub standby: Option<crate::volume::spec::StandbySpec>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<crate::volume::spec::SnapshotSpec>,
}

impl VolumeSpec {
    /// What the engine knows it by; it stands under `key` in `stack`.
    pub fn full_name(&self, stack: &str, key: &str) -> String {
        self.name.clone().unwrap_or_else(|| if self.external { key.to_owned() } else { format!("{stack}_{key}") })
    }
}

/// One service of a stack.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ServiceSpec {
    pub mode: ServiceMode,
    /// Run the containers to completion, once. Omitted if false.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub job: bool,
    pub image: Option<String>,
    /// Overrides the image's command. The `process` runtime requires this or `entrypoint`.
    pub command: Option<Vec<String>>,
    pub entrypoint: Option<Vec<String>>,
    pub environment: BTreeMap<String, String>,
    pub labels: BTreeMap<String, String>,
    pub user: Option<String>,
    pub working_dir: Option<String>,
    pub hostname: Option<String>,
    pub ports: Vec<PortSpec>,
    /// Network attachments, by network name. Empty means the stack's `default` network.
    pub networks: BTreeMap<String, AttachmentSpec>,
    pub network_mode: NetworkMode,
    pub depends_on: BTreeMap<String, DependsOn>,
    pub endpoint_mode: EndpointMode,
    pub resources: Resources,
    pub constraints: Vec<Constraint>,
    pub max_replicas_per_node: u32,
    /// Placement preferences and affinity rules. Omitted if empty.
    #[serde(skip_serializing_if = "PlacementSpec::is_default")]
    pub placement: PlacementSpec,
    /// The default is `docker` if the service has an image and a host has an engine, and otherwise `process`.
    pub runtime: Option<RuntimeKind>,
    pub stop_grace_ms: u64,
    /// Signal that stops a container. The default is `SIGTERM`.
    pub stop_signal: Option<String>,
    pub restart: RestartPolicy,
    pub restart_limits: RestartLimits,
    /// A TCP or HTTP health check that other hosts run.
    pub health_check: Option<HealthCheck>,
    /// A health check command that runs in the container.
    pub healthcheck: Option<HealthCommand>,
    /// Maximum time for open connections to finish before a container stops. 0 disables draining.
    pub drain_timeout_ms: u64,
    /// Load balancing and access options.
    pub traffic: TrafficSpec,
    /// DNS options. Omitted if all have their defaults.
    #[serde(skip_serializing_if = "DnsSpec::is_default")]
    pub dns: DnsSpec,
    /// DNS aliases for other services, visible only to this service. Omitted if empty.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub links: Vec<Link>,
    /// Services of the same stack that run one container next to each container of this service, on the same host. They
    /// also resolve as `SIDEKICK.SERVICE`. Omitted if empty.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub sidekicks: Vec<String>,
    /// Each container's share of new external connections, relative to other services behind the same load balancer.
    /// From 1 to 256.
    pub weight: u32,
    /// Options that require a container engine.
    pub engine: EngineSpec,
    /// Makes this a load balancer, which has no containers and forwards its ports to other services.
    pub balancer: Option<BalancerSpec>,
    /// Makes this an external service or alias, which has only a DNS name.
    pub external: Option<ExternalSpec>,
    /// If false, the service has no containers until it is started.
    pub start_on_create: bool,
    /// Give a replacement container the address of the container that it replaces.
    pub retain_ip: bool,
    /// Arbitrary data. Remuda stores it and does not use it.
    #[schema(value_type = Object)]
    pub metadata: BTreeMap<String, serde_json::Value>,
    /// Rancher's form of `update`. It takes precedence.
    pub upgrade_strategy: Option<UpgradeStrategy>,
    /// Rolling update settings. Omitted if all have their defaults.
    #[serde(skip_serializing_if = "UpdateSpec::is_default")]
    pub update: UpdateSpec,
    /// Rollback settings. Omitted if all have their defaults.
    #[serde(skip_serializing_if = "UpdateSpec::is_default")]
    pub rollback: UpdateSpec,
    /// What a host does with the containers during a network partition. Omitted if `keep`.
    #[serde(skip_serializing_if = "OnPartition::is_default")]
    pub on_partition: OnPartition,
    /// Secrets that are mounted as files. Omitted if empty.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub secrets: Vec<BlobFile>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub configs: Vec<BlobFile>,
    /// Labels of the service itself (`deploy.labels`). Containers do not get them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub service_labels: BTreeMap<String, String>,
    /// The content that `image` named at deploy time, as `sha256:HEX`. The server sets it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image_digest: Option<String>,
    /// Hosts get the image from the server, and `image_digest` is the image's ID. The server sets it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub image_is_pushed: bool,
    /// The platforms that the image supports, such as `linux/arm64`. Empty if unknown. The server sets it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub image_platforms: Vec<String>,
    /// Expand Swarm templates in the environment, host name and mounts. If false, `{{` is ordinary text.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub templates: bool,
    /// Ingress and egress rules. Omitted if there are none.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub policy: crate::policy::ServicePolicy,
    /// Routes from the built-in ingress to this service. Omitted if empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub http: Vec<HttpRoute>,
    /// The layer-7 rules of a load balancer, which the built-in ingress serves. Omitted if not set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proxy: Option<Box<ProxySpec>>,
    /// What the containers receive as their Docker socket. If omitted, the environment's setting decides at deploy time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub docker_socket: Option<DockerSocket>,
    /// Let a start-first update of a global service run the old and the new container on one host. Omitted if false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_overlap: bool,
    /// Scale to zero after this time without connections, and start again at the next one. Omitted if not set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub idle_ms: Option<u64>,
    /// Adjusts the replica count automatically. Omitted if not set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub autoscale: Option<Box<crate::scaling::Autoscale>>,
    /// Runs a job at these times instead of once. Omitted if not set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schedule: Option<Box<crate::scaling::Schedule>>,
    /// Stop a job's container and count it as failed after this time. Omitted if not set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_limit_ms: Option<u64>,
    /// Gives the containers a short-lived API key with these rights. Omitted if not set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identity: Option<crate::login::identity::ServiceIdentity>,
}

impl ServiceSpec {
    /// Containers of its own do its work; false for a balancer and for a name that leads elsewhere.
    pub fn has_containers(&self) -> bool {
        self.balancer.is_none() && self.external.is_none()
    }

    /// How Compose calls the mode of one that has containers.
    pub fn kind(&self) -> &'static str {
        match (self.mode, self.job) {
            (ServiceMode::Replicated { .. }, false) => "replicated",
            (ServiceMode::Replicated { .. }, true) => "replicated-job",
            (ServiceMode::Global, false) => "global",
            (ServiceMode::Global, true) => "global-job",
        }
    }
}

impl Default for ServiceSpec {
    fn default() -> Self {
        Self {
            mode: ServiceMode::default(),
            job: false,
            image: None,
            command: None,
            entrypoint: None,
            environment: BTreeMap::new(),
            labels: BTreeMap::new(),
            user: None,
            working_dir: None,
            hostname: None,
            ports: Vec::new(),
            networks: BTreeMap::new(),
            network_mode: NetworkMode::default(),
            depends_on: BTreeMap::new(),
            endpoint_mode: EndpointMode::default(),
            resources: Resources::default(),
            constraints: Vec::new(),
            max_replicas_per_node: 0,
            placement: PlacementSpec::default(),
            runtime: None,
            stop_grace_ms: STOP_GRACE_DEFAULT_MS,
            stop_signal: None,
            restart: RestartPolicy::default(),
            restart_limits: RestartLimits::default(),
            health_check: None,
            healthcheck: None,
            drain_timeout_ms: DRAIN_TIMEOUT_DEFAULT_MS,
            traffic: TrafficSpec::default(),
            dns: DnsSpec::default(),
            links: Vec::new(),
            sidekicks: Vec::new(),
            weight: 1,
            engine: EngineSpec::default(),
            balancer: None,
            external: None,
            start_on_create: true,
            retain_ip: false,
            metadata: BTreeMap::new(),
            upgrade_strategy: None,
            update: UpdateSpec::default(),
            rollback: UpdateSpec::default(),
            on_partition: OnPartition::Keep,
            secrets: Vec::new(),
            configs: Vec::new(),
            service_labels: BTreeMap::new(),
            image_digest: None,
            image_is_pushed: false,
            image_platforms: Vec::new(),
            templates: false,
            policy: crate::policy::ServicePolicy::default(),
            http: Vec::new(),
            proxy: None,
            docker_socket: None,
            may_overlap: false,
            idle_ms: None,
            time_limit_ms: None,
            autoscale: None,
            schedule: None,
            identity: None,
        }
    }
}

/// How many containers a service runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case", tag = "kind", deny_unknown_fields)]
pub enum ServiceMode {
    /// A fixed number of containers. If `replicas` is null, a new service gets 1 and an existing one keeps its scale.
    Replicated {
        #[serde(default)]
        replicas: Option<u32>,
    },
    /// One container on every host that satisfies the constraints.
    Global,
}

impl Default for ServiceMode {
    fn default() -> Self {
        Self::Replicated { replicas: None }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum DependsOn {
    #[default]
    ServiceStarted,
    ServiceHealthy,
    ServiceCompletedSuccessfully,
}

/// What the service's DNS name resolves to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum EndpointMode {
    /// The environment's default, which is `list`.
    #[default]
    Inherit,
    /// The shuffled addresses of the healthy containers (Swarm's `dnsrr`).
    List,
    Vip,
}

/// Resource reservations and limits. 0 means none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Resources {
    /// Thousandths of a core.
    pub reserve_cpu_milli: u64,
    pub reserve_memory_bytes: u64,
    pub limit_cpu_milli: u64,
    pub limit_memory_bytes: u64,
    pub limit_pids: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum RuntimeKind {
    #[default]
    Process,
    Docker,
}

impl RuntimeKind {
    /// As hosts list it, and as a container's record says it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Process => "process",
            Self::Docker => "docker",
        }
    }
}

/// When a container is restarted after it exits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum RestartPolicy {
    #[default]
    Always,
    OnFailure,
    Never,
}

/// Limits on restarts. By default a container is restarted indefinitely, with increasing back-off.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct RestartLimits {
    /// Delay between an exit and the next start.
    pub delay_ms: Option<u64>,
    /// Maximum number of restarts.
    pub max_attempts: Option<u32>,
    /// The restart count is reset once a container has run for this long.
    pub window_ms: Option<u64>,
}
