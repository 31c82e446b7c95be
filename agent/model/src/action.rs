//! One step towards what should be. Every action is idempotent, atomic for its object, and prints as one line.

mod host;
mod node;
mod plug;
mod rescue;

use std::fmt;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::Arc;

use ipnetwork::{IpNetwork, Ipv4Network};
pub use remuda_abi::frontend::Policy;
use remuda_api::assignment::{File, Ring};
use remuda_api::engine::EngineSpec;
pub use remuda_api::tunnel::family::Family;
use remuda_ring::Member;

pub use host::{
    HostConfig, Protection, from_prefix, frontend_address, in_prefix, is_ipv6_only_vip, last_word, masquerade_address,
    routed_address,
};
pub use node::{Node, is_placeholder, placeholder_address};
pub use plug::Plug;
pub use rescue::Rescue;

/// A step of the plan, done by the module its variant is grouped under.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    // kernel: the host and its peers
    SetHost(HostConfig),
    PutRoute(Ipv4Network, Route),
    RemoveRoute(Ipv4Network),
    PutNode(Node),
    RemoveNode(Node),
    // runtime: a unit is a holder with its network namespace, from before the first process until after the last
    CreateUnit(Box<UnitSpec>),
    StartUnit(String),
    /// Signal now, SIGKILL after the grace time; returns at once, the exit is observed.
    StopUnit {
        name: String,
        /// Empty = the one it asks for itself, else SIGTERM.
        signal: String,
        grace_ms: u64,
    },
    RemoveUnit(String),
    // kernel: a unit's interface, addresses, anti-spoofing and socket hooks in one step
    PlugEndpoint(Plug),
    UnplugEndpoint {
        name: String,
        ip: Ipv4Addr,
    },
    // kernel: load balancing
    PutBackend(Backend),
    RemoveBackend {
        id: u32,
    },
    PutFrontend(Frontend),
    RemoveFrontend(FrontendKey),
    /// TCP flows reset, connected UDP sockets destroyed, conntrack reaped: the backends are gone for good. Port 0 = all
    /// there are at the address. With another port, UDP sockets first wait for a replacement.
    BreakFlows {
        peers: Vec<SocketAddrV4>,
    },
    /// Removes the entries of UDP flows by backend and frontend (0.0.0.0 = any address), so that they choose again.
    MoveDatagrams(Vec<(SocketAddrV4, SocketAddrV4)>),
    // kernel: addresses that clients kept
    PutRescue(Rescue),
    RemoveRescue(Ipv4Addr),
    // names
    PublishNames {
        generation: u64,
    },
}

impl Action {
    /// The unit this step is about.
    pub fn unit(&self) -> Option<&str> {
        match self {
            Self::CreateUnit(spec) => Some(&spec.name),
            Self::StartUnit(name) | Self::RemoveUnit(name) => Some(name),
            Self::StopUnit { name, .. } | Self::UnplugEndpoint { name, .. } => Some(name),
            Self::PlugEndpoint(plug) => Some(&plug.name),
            _ => None,
        }
    }

    /// The runtimes do it, independently of other units; everything else is done one by one.
    pub fn is_of_runtime(&self) -> bool {
        matches!(self, Self::CreateUnit(_) | Self::StartUnit(_) | Self::StopUnit { .. } | Self::RemoveUnit(_))
    }

    /// Many of one kind are done in one go.
    pub fn is_of_balancer(&self) -> bool {
        matches!(
            self,
            Self::PutBackend(_) | Self::RemoveBackend { .. } | Self::PutFrontend(_) | Self::RemoveFrontend(_)
        )
    }

    /// Names may lead to what this step makes.
    pub fn precedes_names(&self) -> bool {
        matches!(
            self,
            Self::SetHost(_) | Self::PutRoute(..) | Self::PutNode(_) | Self::PutBackend(_) | Self::PutFrontend(_)
        )
    }
}

/// Where an address prefix leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// Endpoints of a node (this one included).
    Block {
        node_id: u16,
        underlay_ip: Ipv4Addr,
    },
    /// Overlay pool: an address in it that is in no block leads nowhere.
    Pool,
    Vip,
    /// A fleet host's own address.
    HostAddress {
        node_id: u16,
    },
    Dns,
    /// Published ports answer there, on every host.
    External,
    /// An external address that one host has on an interface. The host's own ports are closed at it.
    Floating,
    /// An external address at which only its own ports ([`FrontendKey::External`]) answer.
    Dedicated,
    /// Both [`Route::Dedicated`] and [`Route::Floating`].
    DedicatedFloating,
}

/// What a runtime needs to hold and start a unit.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct UnitSpec {
    pub name: String,
    pub spec_revision: u64,
    /// `process` or `docker`.
    pub runtime: String,
    pub image: String,
    /// Empty = the image's; runtime `process` runs both in a row.
    #[serde(default)]
    pub entrypoint: Vec<String>,
    #[serde(default)]
    pub command: Vec<String>,
    /// `KEY=value`.
    pub environment: Vec<String>,
    pub user: String,
    pub working_dir: String,
    pub hostname: String,
    /// `managed`, `host`, `none` or `shared`.
    pub network_mode: String,
    /// With `shared`: the unit whose network namespace it joins.
    #[serde(default)]
    pub beside: String,
    /// None unless managed.
    pub ip: Option<Ipv4Addr>,
    /// Where the unit finds its own host.
    #[serde(default)]
    pub host_ip: Option<Ipv4Addr>,
    /// Nameserver of its resolv.conf, which completes names by itself.
    pub dns_ip: Ipv4Addr,
    /// Where it looks for names that this one does not know, as it asks for.
    pub dns_search: Vec<String>,
    pub limit_cpu_milli: u64,
    pub limit_memory_bytes: u64,
    pub limit_pids: u64,
    /// `key=value`, the user's own.
    #[serde(default)]
    pub labels: Vec<String>,
    #[serde(default)]
    pub stack: String,
    #[serde(default)]
    pub service: String,
    /// What only a container engine can give.
    #[serde(default)]
    pub engine: EngineSpec,
    /// Empty = the image's, else SIGTERM.
    #[serde(default)]
    pub stop_signal: String,
    #[serde(default)]
    pub stop_grace_ms: u64,
    /// A health command of its own is run by `remuda_agent::health`: the image's is not wanted.
    #[serde(default)]
    pub has_health_command: bool,
    /// Sidekicks may share its network namespace, which must therefore outlive its process.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub needs_holder: bool,
    /// Secrets and configs it finds; what they hold is told apart, and is on no disk.
    #[serde(default)]
    pub files: Vec<File>,
}

impl UnitSpec {
    /// What runtime `process` runs.
    pub fn argv(&self) -> Vec<String> {
        [self.entrypoint.as_slice(), &self.command].concat()
    }
}

/// One address and port that serves frontends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backend {
    pub id: u32,
    /// How tunnel packets name it, 24 bits. It is `id`, unless the backend is not an endpoint of its own.
    pub endpoint_id: u32,
    pub ip: Ipv4Addr,
    /// Used by frontends without a target port; 0 = the port dialled.
    pub port: u16,
    /// 0 = outside the fleet.
    pub node_id: u16,
    pub node_underlay_ip: Ipv4Addr,
    pub host_network: bool,
    pub draining: bool,
}

/// What clients dial.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum FrontendKey {
    /// One port of a VIP, which leads elsewhere than its others.
    VipPort { ip: Ipv4Addr, protocol: u8, port: u16 },
    /// Every port of a VIP, both protocols; the backend sees the port dialled.
    Vip(Ipv4Addr),
    /// A port on every host's addresses.
    Published { protocol: u8, port: u16 },
    /// A port of one container, on this host's addresses only (`mode: host`).
    HostPort { protocol: u8, port: u16 },
    /// A port of one address. Without [`FrontendSettings::host_ip`], that is a dedicated external address.
    External { ip: Ipv4Addr, protocol: u8, port: u16 },
}

impl FrontendKey {
    /// Dialled from inside alone: connections stay with the backend they were made to, so nothing is remembered.
    pub fn is_inside(self) -> bool {
        matches!(self, Self::Vip(_) | Self::VipPort { .. })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frontend {
    pub key: FrontendKey,
    /// Of a VIP: ports of it are frontends of their own, which go first. Of a port: so are addresses.
    pub by_port: bool,
    /// Unique in the fleet; ports of a VIP have their VIP's.
    pub id: u32,
    /// 0 = the port dialled.
    pub target_port: u16,
    /// Backend ids, sorted; empty = refused at once. During canary steps, each is repeated by its weight.
    pub backends: Vec<u32>,
    /// Backend ids, sorted, that keep the flows from outside they have and get no new ones. Always empty for a VIP:
    /// connections from inside stay with the backend they were made to.
    pub draining: Vec<u32>,
    /// Those of `backends` and `draining`, sorted, whose host is dead: the ring remembers them, but no packet is handed
    /// to them on the chance that its flow is theirs. Always empty for a VIP.
    pub silent: Vec<u32>,
    /// Who owns which slot, where the fleet says so; None: this host steps a ring of its own.
    pub ring: Option<FleetRing>,
    pub settings: FrontendSettings,
}

/// The fleet's ring of one frontend, whole. Two are equal if their number and digest are.
#[derive(Clone, Debug)]
pub struct FleetRing(pub Arc<Ring>);

impl PartialEq for FleetRing {
    fn eq(&self, other: &FleetRing) -> bool {
        (self.0.number, self.0.digest) == (other.0.number, other.0.digest)
    }
}
impl Eq for FleetRing {}

/// Who takes part in a ring, as crate `ring` wants it.
pub fn members(told: &Ring) -> Vec<Member> {
    told.members.iter().map(|member| Member { id: member.id, weight: member.weight }).collect()
}

pub use remuda_api::traffic::PortHandover;

/// What a service asks of its frontends beside who serves them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FrontendSettings {
    pub policy: Policy,
    /// For so many seconds a client without flows keeps its backend; 0 = not at all. Policy `Source` only.
    pub affinity_s: u16,
    /// Backends answer outside clients directly.
    pub dsr: bool,
    /// Only these clients are served from outside, sorted; empty = all.
    pub ranges: Vec<IpNetwork>,
    /// The only host address at which the port answers, as a [`frontend_address`]; None = all.
    pub host_ip: Option<Ipv4Addr>,
    /// The IPv6 address for which the address in a [`FrontendKey::External`] stands, unless that is a host's.
    pub dedicated6: Option<std::net::Ipv6Addr>,
    /// New connections must pass the host's firewall.
    pub host_firewall: bool,
    /// The backends for outside clients, if they are not all of the frontend's.
    pub outside: Option<Box<Members>>,
    /// The port is served here only at this host's own addresses.
    pub is_local: bool,
    /// It has backends, but only on other hosts, which some of its clients may not use. Those are dropped.
    pub is_elsewhere: bool,
    /// One of its backends is in a host's own network or outside the fleet.
    pub is_off_overlay: bool,
    /// Without a backend, clients wait for the service to start.
    pub wakes: bool,
    /// For a published TCP port that wakes: the VIP and port at which the host's own processes wait.
    pub waits_at: Option<std::net::SocketAddrV4>,
    /// Set while another program of the host also serves the port.
    pub port_handover: Option<PortHandover>,
    /// New connections per second from one outside address or IPv6 /64; 0 = no limit.
    pub client_rate: u32,
}

/// Backend ids, sorted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    pub backends: Vec<u32>,
    pub draining: Vec<u32>,
}

/// Marks the id of a frontend that exists on one host only; the rest is protocol and port.
pub const HOST_PORT_ID: u32 = 1 << 31;

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SetHost(h) => {
                let ip6 = h.underlay_ip6.filter(|_| is_placeholder(h.underlay_ip));
                let ip = ip6.map_or(h.underlay_ip.into(), std::net::IpAddr::V6);
                write!(f, "configure host: node {} at {ip}, remuda0 {}", h.node_id, h.overlay_ip)
            }
            Self::PutRoute(prefix, route) => write!(f, "route {prefix} -> {route}"),
            Self::RemoveRoute(prefix) => write!(f, "remove route {prefix}"),
            Self::PutNode(n) => write!(f, "peer {n}"),
            Self::RemoveNode(n) => write!(f, "remove peer {n}"),
            Self::CreateUnit(u) => write!(f, "create container {} (revision {})", u.name, u.spec_revision),
            Self::StartUnit(name) => write!(f, "start {name}"),
            Self::StopUnit { name, signal, grace_ms } if signal.is_empty() => {
                write!(f, "stop {name}, grace period {grace_ms} ms")
            }
            Self::StopUnit { name, signal, grace_ms } => {
                write!(f, "stop {name} with {signal}, grace period {grace_ms} ms")
            }
            Self::RemoveUnit(name) => write!(f, "remove container {name}"),
            Self::PlugEndpoint(p) => write!(f, "connect {} as {}", p.name, p.ip),
            Self::UnplugEndpoint { name, ip } => write!(f, "disconnect {name} from {ip}"),
            Self::PutBackend(b) => write!(f, "backend {} at {} on node {}", b.id, b.ip, b.node_id),
            Self::RemoveBackend { id } => write!(f, "remove backend {id}"),
            Self::PutFrontend(v) if v.draining.is_empty() => {
                write!(f, "frontend {} -> {} backends", v.key, v.backends.len())
            }
            Self::PutFrontend(v) => {
                write!(f, "frontend {} -> {} backends, {} draining", v.key, v.backends.len(), v.draining.len())
            }
            Self::RemoveFrontend(key) => write!(f, "remove frontend {key}"),
            Self::BreakFlows { peers } => {
                let name =
                    |peer: &SocketAddrV4| if peer.port() == 0 { peer.ip().to_string() } else { peer.to_string() };
                write!(f, "reset connections of {}", peers.iter().map(name).collect::<Vec<_>>().join(", "))
            }
            Self::MoveDatagrams(flows) => write!(f, "move the UDP flows of {} former backends", flows.len()),
            Self::PutRescue(rescue) => rescue.fmt(f),
            Self::RemoveRescue(ip) => write!(f, "remove the failover entry for {ip}"),
            Self::PublishNames { generation } => write!(f, "publish DNS records of generation {generation}"),
        }
    }
}

impl fmt::Display for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Block { node_id, underlay_ip } if is_placeholder(*underlay_ip) => write!(f, "node {node_id}"),
            Self::Block { node_id, underlay_ip } => write!(f, "node {node_id} at {underlay_ip}"),
            Self::Pool => f.write_str("unassigned"),
            Self::Vip => f.write_str("VIPs"),
            Self::HostAddress { node_id } => write!(f, "host address of node {node_id}"),
            Self::Dns => f.write_str("names"),
            Self::External => f.write_str("external address"),
            Self::Floating => f.write_str("floating address"),
            Self::Dedicated => f.write_str("dedicated external address"),
            Self::DedicatedFloating => f.write_str("dedicated floating address"),
        }
    }
}

impl fmt::Display for FrontendKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Vip(ip) => write!(f, "{ip}"),
            Self::VipPort { ip, protocol, port } | Self::External { ip, protocol, port } => {
                write!(f, "{ip}:{port}/{}", protocol_name(*protocol))
            }
            Self::Published { protocol, port } => write!(f, "published {}/{port}", protocol_name(*protocol)),
            Self::HostPort { protocol, port } => write!(f, "host port {}/{port}", protocol_name(*protocol)),
        }
    }
}

fn protocol_name(number: u8) -> &'static str {
    if number == 17 { "udp" } else { "tcp" }
}
