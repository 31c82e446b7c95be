//! What `remuda agent` was told.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use ipnetwork::{IpNetwork, Ipv4Network};
use remuda_abi::admission::{ENDPOINT_FLOWS_PER_S, FRONTEND_FLOWS_PER_S};
use serde::{Deserialize, Serialize};

/// Options of one agent; the command line checks their form, `remuda_agent::run` checks that they fit this machine.
#[derive(Clone, Debug)]
pub struct AgentOptions {
    /// The host's name in the fleet.
    pub name: String,
    /// Everything the agent remembers; made if missing, 0700.
    pub data_dir: PathBuf,
    /// The tunnel address; None = the first address of the interface with the default route. With an IPv6 address,
    /// the host uses only IPv6 on the underlay.
    pub advertise: Option<IpAddr>,
    /// The local address that 1:1 NAT translates to `advertise`; None = that of the first uplink, if there is NAT.
    pub private_ip: Option<Ipv4Addr>,
    /// An upper limit for the MTU of the underlay, in bytes.
    pub mtu_bytes: Option<u32>,
    /// The UDP port that the fleet is expected to use for the tunnel; None = any.
    pub tunnel_port: Option<u16>,
    /// The interfaces that serve published ports; empty = all.
    pub uplinks: Vec<String>,
    /// `key=value`.
    pub labels: Vec<String>,
    /// Thousandths of a core that may be placed here; None = what the machine has.
    pub cpu_milli: Option<u64>,
    /// Bytes that may be placed here; None = what the machine has.
    pub memory_bytes: Option<u64>,
    /// Memory for the rings of all published ports, bytes; None = 1/128 of the machine's, 8 to 64 MiB.
    pub ring_arena_bytes: Option<u64>,
    /// The container engine's socket, whether it is there yet or not; None = no engine is used.
    pub docker: Option<PathBuf>,
    /// Which mode published ports take on the uplinks.
    pub xdp: Xdp,
    /// How many flows this host remembers, of IPv4 and IPv6 each; None = by the machine's memory.
    pub conntrack_max: Option<u32>,
    pub flow_rates: FlowRates,
    /// Log each dataplane decision.
    pub bpf_log: bool,
    /// Addresses on which to serve the fleet's DNS zone to clients outside the overlay.
    pub dns_listen: Vec<SocketAddr>,
    /// Clients that may query `dns_listen`; empty = only this host.
    pub dns_allow: Vec<IpNetwork>,
    /// The address for `/metrics`, `/healthz` and `/readyz`; None = 127.0.0.1:8444.
    pub metrics_listen: Option<SocketAddr>,
    /// None = the agent does not serve the CNI plugin.
    pub cni: Option<CniOptions>,
    pub source: AssignmentSource,
}

impl AgentOptions {
    pub fn is_kubernetes(&self) -> bool {
        matches!(self.source, AssignmentSource::Kubernetes(_))
    }
}

/// Where the agent installs the CNI plugin and its configuration.
#[derive(Clone, Debug)]
pub struct CniOptions {
    pub bin_dir: PathBuf,
    pub conf_dir: PathBuf,
}

/// The cluster of an agent that runs with `--kubernetes`.
#[derive(Clone, Debug)]
pub struct KubernetesOptions {
    /// URLs, separated by commas; None = from the pod's environment or the kubeconfig.
    pub api_server: Option<String>,
    /// Empty = the default.
    pub cluster_cidrs: Vec<Ipv4Network>,
    pub service_cidr: Option<Ipv4Network>,
    pub cluster_domain: String,
    pub cluster_dns: Ipv4Addr,
    pub wireguard: bool,
    /// See [`remuda_api::assignment::Environment::routed_clients`].
    pub routed_clients: Vec<Ipv4Network>,
    /// See [`remuda_api::policy::PublishedPolicy::Identity`].
    pub is_published_by_identity: bool,
    /// Egress rules apply to DNS queries.
    pub is_dns_restricted: bool,
    /// Pods without the annotation `remuda.io/service-translation` have their connections translated per packet.
    pub is_per_packet: bool,
    /// Pod traffic to nodes on the same subnet needs no tunnel.
    pub routes_natively: bool,
    /// Pods and Services also get IPv6.
    pub is_dual_stack: bool,
    /// The first range of the IPv6 cluster IPs. None = that of the ServiceCIDR objects.
    pub service_cidr6: Option<ipnetwork::Ipv6Network>,
    /// Services without the annotation `remuda.io/dsr` use direct server return.
    pub has_dsr: bool,
    /// The addresses for Services of type LoadBalancer. Empty = they are left to another controller.
    pub balancer_pool: Vec<std::ops::RangeInclusive<Ipv4Addr>>,
    /// The `loadBalancerClass` of the Services that use the pool. Empty = those without a class.
    pub balancer_class: String,
}

/// Further options of an agent. Unlike [`AgentOptions`], this struct can gain fields without breaking callers.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ExtraOptions {
    /// With [`KubernetesOptions::wireguard`]: clear text is accepted, and is sent until every node has a key.
    pub is_encryption_optional: bool,
}

/// How many flows may begin per second and core, where each needs an entry in a table that all share; 0 = no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FlowRates {
    /// From outside to one published port.
    pub port: u32,
    /// By one container.
    pub container: u32,
}
impl Default for FlowRates {
    fn default() -> Self {
        Self { port: FRONTEND_FLOWS_PER_S, container: ENDPOINT_FLOWS_PER_S }
    }
}

/// Where packets for published ports meet the programs first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Xdp {
    /// In the driver, from a boot on, where that keeps the interface's offloads; otherwise tc alone.
    #[default]
    Auto,
    /// In the driver or not at all.
    Native,
    /// In generic XDP or not at all.
    Generic,
    /// tc alone.
    Off,
}

/// Who says what this host should be.
#[derive(Clone, Debug)]
pub enum AssignmentSource {
    /// YAML or JSON, followed when it changes.
    File(PathBuf),
    Kubernetes(KubernetesOptions),
    Server {
        /// `ADDRESS:PORT`.
        address: String,
        /// The join token's file, `-` for standard input; needed only by a host that has no identity yet.
        token_file: Option<PathBuf>,
    },
}
