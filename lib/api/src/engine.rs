//! What only a container engine can give a container: mounts, devices, capabilities and the like.
//!
//! One message all the way, as [`crate::health::HealthCommand`]: the Compose loader fills it, the orchestrator checks and
//! stores it, the assignment carries it, runtime `docker` acts on it. Runtime `process` has no engine: a service that
//! sets any of this needs `docker`. Words are Docker's own; absent (empty, 0, false) means the engine's default.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Container options that require a container engine.
#[derive(Clone, PartialEq, Eq, prost::Message, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct EngineSpec {
    #[prost(message, repeated, tag = "1")]
    pub mounts: Vec<Mount>,
    /// Mount the root file system read-only.
    #[prost(bool, tag = "2")]
    pub read_only: bool,
    #[prost(bool, tag = "3")]
    pub tty: bool,
    #[prost(bool, tag = "4")]
    pub stdin_open: bool,
    /// Run the engine's init as PID 1 to reap zombie processes.
    #[prost(bool, tag = "5")]
    pub init: bool,
    #[prost(bool, tag = "6")]
    pub privileged: bool,
    /// Capabilities in upper case without `CAP_`, or `ALL`.
    #[prost(string, repeated, tag = "7")]
    pub cap_add: Vec<String>,
    #[prost(string, repeated, tag = "8")]
    pub cap_drop: Vec<String>,
    /// Security options, such as `no-new-privileges:true` or `seccomp:unconfined`.
    #[prost(string, repeated, tag = "9")]
    pub security_opt: Vec<String>,
    #[prost(message, repeated, tag = "10")]
    pub devices: Vec<Device>,
    #[prost(string, repeated, tag = "11")]
    pub device_cgroup_rules: Vec<String>,
    #[prost(message, repeated, tag = "12")]
    pub ulimits: Vec<Ulimit>,
    /// Kernel parameters, as `key=value`.
    #[prost(string, repeated, tag = "13")]
    pub sysctls: Vec<String>,
    /// Entries for /etc/hosts, as `name:address`.
    #[prost(string, repeated, tag = "14")]
    pub extra_hosts: Vec<String>,
    /// DNS servers for external names, in place of the host's.
    #[prost(string, repeated, tag = "15")]
    pub dns: Vec<String>,
    #[prost(string, repeated, tag = "16")]
    pub dns_search: Vec<String>,
    #[prost(string, repeated, tag = "17")]
    pub dns_opt: Vec<String>,
    /// Additional groups, by name or ID.
    #[prost(string, repeated, tag = "18")]
    pub group_add: Vec<String>,
    #[prost(uint64, tag = "19")]
    pub shm_bytes: u64,
    /// Empty or `host`.
    #[prost(string, tag = "20")]
    pub pid_mode: String,
    /// Empty, `private`, `shareable` or `host`.
    #[prost(string, tag = "21")]
    pub ipc_mode: String,
    /// Empty or `host`.
    #[prost(string, tag = "22")]
    pub userns_mode: String,
    /// Empty or `host`.
    #[prost(string, tag = "23")]
    pub uts_mode: String,
    /// Empty (= `missing`), `missing`, `always` or `never`.
    #[prost(string, tag = "24")]
    pub pull: String,
    /// Logging driver. The default is that of the host's engine.
    #[prost(string, tag = "25")]
    pub log_driver: String,
    /// Logging driver options, as `key=value`.
    #[prost(string, repeated, tag = "26")]
    pub log_options: Vec<String>,
    /// Image platform, such as `linux/amd64`.
    #[prost(string, tag = "27")]
    pub platform: String,
    /// Soft memory limit, in bytes.
    #[prost(uint64, tag = "28")]
    pub memory_reservation_bytes: u64,
    /// Limit for memory plus swap, in bytes. -1 means no limit.
    #[prost(int64, tag = "29")]
    pub memory_swap_bytes: i64,
    /// Relative CPU weight. 1024 is the standard weight.
    #[prost(uint64, tag = "30")]
    pub cpu_shares: u64,
    /// Allowed CPUs, such as `0-3` or `0,1`.
    #[prost(string, tag = "31")]
    pub cpuset: String,
    #[prost(bool, tag = "32")]
    pub oom_kill_disable: bool,
    /// -1000 to 1000.
    #[prost(int32, tag = "33")]
    pub oom_score_adj: i32,
    #[prost(string, tag = "34")]
    pub domainname: String,
    #[prost(string, tag = "35")]
    pub cgroup_parent: String,
    /// OCI runtime such as `runsc`.
    #[prost(string, tag = "36")]
    pub oci_runtime: String,
    /// Ignore the image's entrypoint (`entrypoint: []`).
    #[prost(bool, tag = "37")]
    pub clear_entrypoint: bool,
    /// Ignore the image's command (`command: []`).
    #[prost(bool, tag = "38")]
    pub clear_command: bool,
    /// Ignore the image's health check (`healthcheck: {disable: true}`).
    #[prost(bool, tag = "39")]
    pub no_healthcheck: bool,
    /// Storage driver options, as `key=value`.
    #[prost(string, repeated, tag = "40")]
    pub storage_options: Vec<String>,
    /// Containers that must succeed, in this order, before the service starts. Omitted if empty.
    #[prost(message, repeated, tag = "41")]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub pre_start: Vec<PreStartHook>,
}

/// The agent runs [`EngineSpec::pre_start`], and knows mounts of the kind `image`.
pub const PRE_START_FEATURE: &str = "pre-start";
/// The agent enforces [`PreStartHook::time_limit_ms`].
pub const HOOK_TIME_LIMIT_FEATURE: &str = "hook-time-limit";
/// The time limits that a job or a hook can have: one second to 30 days.
pub const TIME_LIMIT_MS: std::ops::RangeInclusive<u64> = 1_000..=30 * 24 * 3_600_000;
/// How an agent's reason ends while a hook seems to hang.
pub const HOOK_OVERDUE: &str = "has been running for more than 10 minutes, and has no time limit";
/// The reason of a container that exceeded its job's time limit.
pub const JOB_TIMED_OUT: &str = "stopped because it exceeded its time limit";

/// A temporary container with the mounts, network and variables of a service's container.
#[derive(Clone, PartialEq, Eq, prost::Message, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct PreStartHook {
    /// Empty means the service's image.
    #[prost(string, tag = "1")]
    pub image: String,
    /// Empty means the image's command.
    #[prost(string, repeated, tag = "2")]
    pub command: Vec<String>,
    /// Variables that add to or replace the service's, as `KEY=value`.
    #[prost(string, repeated, tag = "3")]
    pub environment: Vec<String>,
    /// Empty means the image's user.
    #[prost(string, tag = "4")]
    pub user: String,
    #[prost(string, tag = "5")]
    pub working_dir: String,
    #[prost(bool, tag = "6")]
    pub privileged: bool,
    /// Run it before every container, and not only before the first.
    #[prost(bool, tag = "7")]
    pub per_replica: bool,
    /// Stop the hook and count it as failed after this time. Omitted if there is no limit.
    #[prost(uint64, optional, tag = "8")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time_limit_ms: Option<u64>,
}

/// A host path, volume, tmpfs or image that is mounted in a container.
#[derive(Clone, PartialEq, Eq, prost::Message, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Mount {
    /// `bind`, `volume`, `tmpfs` or `image`.
    #[prost(string, tag = "1")]
    pub kind: String,
    /// For a bind mount, an absolute host path. For a volume, its key under `volumes` (its full name in an assignment),
    /// or empty for an anonymous volume. Empty for tmpfs. For an image, its reference.
    #[prost(string, tag = "2")]
    pub source: String,
    /// Absolute path in the container.
    #[prost(string, tag = "3")]
    pub target: String,
    #[prost(bool, tag = "4")]
    pub read_only: bool,
    /// Bind mounts: fail if the source is missing instead of creating it (`create_host_path: false`).
    #[prost(bool, tag = "5")]
    pub must_exist: bool,
    /// Bind mounts: propagation mode, such as `rprivate` or `shared`.
    #[prost(string, tag = "6")]
    pub propagation: String,
    /// Volumes: do not copy the image's files at `target` into the volume.
    #[prost(bool, tag = "7")]
    pub no_copy: bool,
    /// tmpfs: size limit in bytes. 0 means no limit.
    #[prost(uint64, tag = "8")]
    pub tmpfs_bytes: u64,
    /// tmpfs: permission bits. 0 means 1777.
    #[prost(uint32, tag = "9")]
    pub tmpfs_mode: u32,
    /// Volumes: the volume must exist on the host, and Remuda never creates or removes it. Assignments only.
    #[prost(bool, tag = "10")]
    pub is_external: bool,
    /// Volumes: driver name. Empty means `local`. Assignments only.
    #[prost(string, tag = "11")]
    pub driver: String,
    /// Volumes: driver options, as `key=value`. Assignments only.
    #[prost(string, repeated, tag = "12")]
    pub driver_options: Vec<String>,
    /// tmpfs: further mount options, such as `exec` or `uid=1000`. Omitted if empty.
    #[prost(string, repeated, tag = "13")]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tmpfs_options: Vec<String>,
    /// Volumes: the ID that the existing volume must have. If empty, a missing volume is created. Assignments only.
    #[prost(string, tag = "14")]
    #[serde(skip_serializing_if = "String::is_empty")]
    pub volume_id: String,
    /// SELinux relabelling: `z` for a shared label, `Z` for a private one. Omitted if empty.
    #[prost(string, tag = "15")]
    #[serde(skip_serializing_if = "String::is_empty")]
    pub relabel: String,
    /// Images: the directory to mount, relative to the image's root. Omitted if empty.
    #[prost(string, tag = "16")]
    #[serde(skip_serializing_if = "String::is_empty")]
    pub subpath: String,
}

impl EngineSpec {
    /// The mount at a path in the container. Trailing slashes do not count.
    pub fn mount_at(&self, target: &str) -> Option<&Mount> {
        self.mounts.iter().find(|mount| mount.target.trim_end_matches('/') == target.trim_end_matches('/'))
    }
}

impl Mount {
    /// Whether it is a volume without a name.
    pub fn is_anonymous(&self) -> bool {
        self.kind == "volume" && self.source.is_empty()
    }

    /// Whether `option` may be in [`Mount::tmpfs_options`]. None of these gives access to the host.
    pub fn is_tmpfs_option(option: &str) -> bool {
        match option.split_once('=') {
            Some(("uid" | "gid", id)) => id.parse::<u32>().is_ok() && !id.starts_with('+'),
            Some(_) => false,
            None => matches!(option, "exec" | "suid" | "noatime" | "nodiratime" | "relatime" | "strictatime"),
        }
    }
}

#[derive(Clone, PartialEq, Eq, prost::Message, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Device {
    #[prost(string, tag = "1")]
    pub host: String,
    #[prost(string, tag = "2")]
    pub container: String,
    /// Any combination of `r`, `w` and `m`.
    #[prost(string, tag = "3")]
    pub permissions: String,
}

#[derive(Clone, PartialEq, Eq, prost::Message, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Ulimit {
    /// Name of the limit, such as `nofile` or `nproc`.
    #[prost(string, tag = "1")]
    pub name: String,
    /// -1 means no limit.
    #[prost(int64, tag = "2")]
    pub soft: i64,
    #[prost(int64, tag = "3")]
    pub hard: i64,
}
