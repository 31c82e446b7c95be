//! What is: read from the kernel's maps and devices and from the runtimes. Of frontends and backends, of which there are
//! many, the kernel's side tells what it wrote, and compares that with its maps all the time.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use ipnetwork::Ipv4Network;

use crate::action::{Backend, Frontend, FrontendKey, HostConfig, Node, Rescue, Route};
use crate::shelf::Shelf;

/// The text of [`UnitState::Working`] while a unit is kept stopped for a copy of its volumes.
pub const SUSPENDED: &str = "stopped for a volume copy";

/// Everything the plan compares with the desired state.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Observed {
    pub kernel: ObservedKernel,
    /// By unit name, whatever the runtime.
    pub units: BTreeMap<String, Unit>,
    /// Inbound TCP flows of units that drain, by name; absent = not counted.
    pub flows: BTreeMap<String, usize>,
    /// Generation of the names published now; 0 = none since start.
    pub names_generation: u64,
}

/// What maps, links and devices hold.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ObservedKernel {
    /// None until `SetHost` was done completely (by this agent or one before it).
    pub host: Option<HostConfig>,
    pub routes: BTreeMap<Ipv4Network, Route>,
    /// By node id.
    pub nodes: BTreeMap<u16, Node>,
    /// By address; value is the unit name.
    pub endpoints: BTreeMap<Ipv4Addr, Plugged>,
    /// By address.
    pub rescues: BTreeMap<Ipv4Addr, Rescue>,
    pub backends: Shelf<u32, Backend>,
    pub frontends: Shelf<FrontendKey, Frontend>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plugged {
    pub name: String,
    pub endpoint_id: u32,
    /// It has an IPv6 address.
    pub has_ipv6: bool,
    pub mtu: u16,
    pub no_egress: bool,
    pub link_local: bool,
    pub reaches_api: bool,
    pub has_full_mtu: bool,
    pub is_per_packet: bool,
}

/// A unit as its holder tells it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unit {
    pub name: String,
    pub spec_revision: u64,
    pub ip: Option<Ipv4Addr>,
    pub state: UnitState,
    /// Starts so far, the first not counted.
    pub restarts: u32,
    /// Unix milliseconds of the last start and the last exit; 0 = never.
    pub started_ms: u64,
    pub exited_ms: u64,
    /// Its namespace exists, and what an engine has to create: it can be plugged and started. Else it is to be created
    /// (again).
    pub can_start: bool,
    /// Set for `managed` units that are wired to the overlay at this moment. Runtimes leave it to the loop, which finds it out
    /// for those that may be started now.
    pub plugged: bool,
    /// What its health command, or else its image's own check, says of this start of it; nothing yet without either.
    pub health: Health,
    /// What the engine finds by the image's own check (`HEALTHCHECK`); None: it runs none of this unit.
    pub image_health: Option<Health>,
    /// The lowest TCP port that its image exposes, or 0.
    pub image_port: u16,
    pub gate: Gate,
}

/// The state of the program that delays a Docker container's application until its network is connected.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Gate {
    /// The unit has a holder, or no network namespace of its own.
    #[default]
    Unused,
    /// The unit has no namespace. Starting it creates one, and leaves it [`UnitState::Created`].
    Stopped,
    /// The namespace exists until the application exits.
    Started,
}

/// Of one start of a unit.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Health {
    pub verdict: Verdict,
    /// Why it is unhealthy, with the last line the command said.
    pub reason: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verdict {
    /// It has not passed yet, nor failed often enough.
    #[default]
    Initializing,
    Healthy,
    Unhealthy,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UnitState {
    /// The runtime is busy with it; ends by itself in another state. In words: `pulling nginx:1.27, 34 of 80 MB`.
    Working {
        what: String,
    },
    /// Namespace exists, nothing was started yet.
    Created,
    Running {
        pid: u32,
    },
    /// Told to stop, not gone yet.
    Stopping {
        pid: u32,
    },
    /// `code` as a shell shows it (128 + signal); `reason` in words with the last log line.
    Exited {
        code: i32,
        reason: String,
        /// The last lines of its log since its start, oldest first, each cut; empty if it ended well.
        lines: Vec<String>,
    },
    /// Could not be created or started; the reason in words.
    Failed {
        reason: String,
    },
}
