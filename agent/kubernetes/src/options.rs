//! The settings of the source.

use std::net::Ipv4Addr;
use std::ops::RangeInclusive;

use ipnetwork::{Ipv4Network, Ipv6Network};
use remuda_api::tunnel::native::ENCRYPTION_CONFLICT;

const DEFAULT_CLUSTER_CIDR: Ipv4Network = Ipv4Network::new_checked(Ipv4Addr::new(10, 244, 0, 0), 16).unwrap();
pub(crate) const DEFAULT_SERVICE_CIDR: Ipv4Network = Ipv4Network::new_checked(Ipv4Addr::new(10, 96, 0, 0), 12).unwrap();
/// RFC 8200, section 5.
const IPV6_MTU_MIN_BYTES: u32 = 1280;
/// Unspecified, loopback, link-local, multicast and broadcast addresses.
const RESERVED: [&str; 4] = ["0.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16", "224.0.0.0/3"];

/// What the API server's objects do not say. Apart from the node's name, it must be the same on all nodes.
#[derive(Clone, Debug)]
pub struct Options {
    /// The name of this host's Node object.
    pub node_name: String,
    /// One or more URLs, separated by commas. They replace that of the kubeconfig file or the service account.
    pub api_server: Option<String>,
    /// The ranges that contain the pod CIDRs of all nodes. Empty means 10.244.0.0/16.
    pub cluster_cidr: Vec<Ipv4Network>,
    /// The first range of the cluster IPs. The ServiceCIDR objects add theirs. Without either, it is 10.96.0.0/12.
    pub service_cidr: Option<Ipv4Network>,
    /// Pods and Services also get IPv6.
    pub is_dual_stack: bool,
    /// The first range of the IPv6 cluster IPs. The default is that of the ServiceCIDR objects.
    pub service_cidr6: Option<Ipv6Network>,
    pub cluster_domain: String,
    /// The DNS server that kubelets configure in pods.
    pub cluster_dns: Ipv4Addr,
    /// The MTU of pods, in bytes.
    pub endpoint_mtu: u32,
    pub tunnel_port: u16,
    pub wireguard: bool,
    /// The clients that may route to pods and cluster IPs through any node.
    pub routed_clients: Vec<Ipv4Network>,
    /// See [`remuda_api::policy::PublishedPolicy::Identity`].
    pub is_published_by_identity: bool,
    /// Egress rules apply to DNS queries.
    pub is_dns_restricted: bool,
    /// Pods without the annotation `remuda.io/service-translation` have their connections translated per packet.
    pub is_per_packet: bool,
    /// Pod traffic to nodes on the same subnet needs no tunnel.
    pub routes_natively: bool,
    /// Services without the annotation `remuda.io/dsr` use direct server return.
    pub has_dsr: bool,
    /// The addresses for Services of type LoadBalancer. If it is empty, they are left to another controller.
    pub balancer_pool: Vec<RangeInclusive<Ipv4Addr>>,
    /// The `loadBalancerClass` of the Services that use the pool. Empty means those without a class.
    pub balancer_class: String,
    /// See [`remuda_api::assignment::Fleet::gossip_key`]. The pool needs it.
    pub gossip_key: String,
    /// The address on which the health checks of load balancers are answered.
    pub health_address: Ipv4Addr,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            node_name: String::new(),
            api_server: None,
            cluster_cidr: Vec::new(),
            service_cidr: None,
            is_dual_stack: false,
            service_cidr6: None,
            cluster_domain: "cluster.local".into(),
            cluster_dns: Ipv4Addr::new(10, 96, 0, 10),
            endpoint_mtu: 1450,
            tunnel_port: 4789,
            wireguard: false,
            routed_clients: Vec::new(),
            is_published_by_identity: false,
            is_dns_restricted: false,
            is_per_packet: false,
            routes_natively: false,
            has_dsr: false,
            balancer_pool: Vec::new(),
            balancer_class: String::new(),
            gossip_key: String::new(),
            health_address: Ipv4Addr::UNSPECIFIED,
        }
    }
}

impl Options {
    pub(crate) fn pod_pools(&self) -> &[Ipv4Network] {
        if self.cluster_cidr.is_empty() { &[DEFAULT_CLUSTER_CIDR] } else { &self.cluster_cidr }
    }

    pub(crate) fn is_pod_address(&self, ip: Ipv4Addr) -> bool {
        self.pod_pools().iter().any(|pool| pool.contains(ip))
    }

    pub(crate) fn check(&self) -> anyhow::Result<()> {
        anyhow::ensure!(!self.node_name.is_empty(), "the node name is empty; set it to the name of this host's Node");
        anyhow::ensure!(!(self.routes_natively && self.wireguard), "{ENCRYPTION_CONFLICT}");
        for pool in self.pod_pools().iter().chain(&self.service_cidr).chain(&self.routed_clients) {
            let (network, prefix) = (pool.network(), pool.prefix());
            anyhow::ensure!(pool.ip() == network, "the range {pool} has host bits set; use {network}/{prefix}");
        }
        anyhow::ensure!(
            !self.is_dual_stack || self.endpoint_mtu >= IPV6_MTU_MIN_BYTES,
            "dual stack needs a pod MTU of at least {IPV6_MTU_MIN_BYTES} bytes, but this network leaves {}",
            self.endpoint_mtu
        );
        self.check_balancer_pool()?;
        let Some(services) = self.service_cidr else { return Ok(()) };
        match self.pod_pools().iter().find(|pool| pool.overlaps(services)) {
            Some(pool) => anyhow::bail!("the cluster CIDR {pool} overlaps the service CIDR {services}"),
            None => Ok(()),
        }
    }

    fn check_balancer_pool(&self) -> anyhow::Result<()> {
        let reserved = RESERVED.iter().filter_map(|text| text.parse().ok());
        let taken: Vec<Ipv4Network> = reserved.chain(self.pod_pools().to_vec()).chain(self.service_cidr).collect();
        for (first, last) in self.balancer_pool.iter().map(|range| (*range.start(), *range.end())) {
            if let Some(other) = taken.iter().find(|other| first <= other.broadcast() && other.network() <= last) {
                anyhow::bail!(
                    "the load balancer pool {first}-{last} overlaps {other}; use free addresses of the nodes' subnet"
                );
            }
        }
        let has_key = self.gossip_key.len() == 64 && self.gossip_key.bytes().all(|byte| byte.is_ascii_hexdigit());
        anyhow::ensure!(
            has_key || self.balancer_pool.is_empty(),
            "a load balancer pool needs REMUDA_GOSSIP_KEY; set it to the same 64 hex digits on all nodes"
        );
        Ok(())
    }
}
