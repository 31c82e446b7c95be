//! Who may ask, and which names each sees.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use ipnetwork::IpNetwork;
use remuda_api::assignment::{Assignment, Container, Node};

use super::{Label, Link, Local, View, label};

/// The addresses of a node's pod networks that the kernel serves: half of map DNS_ASKERS. The DNS server serves the rest.
const POD_ADDRESSES_MAX: usize = 2048;

/// Who sent a query: decides which bare names it sees and whether it may ask about the world outside.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Asker {
    /// `None` for the host itself.
    pub(crate) stack: Option<Label>,
    pub(crate) networks: Vec<Label>,
    /// Names that nobody else sees.
    pub(crate) links: Vec<Link>,
    /// May not learn anything from outside the fleet.
    pub(crate) is_internal: bool,
    /// The IDs of the services that network policy hides from it.
    pub(crate) hidden: Option<Arc<BTreeSet<u32>>>,
    /// Those are most services.
    pub(crate) is_secluded: bool,
}

impl Asker {
    /// A client that is not a container.
    pub(crate) const fn plain(is_internal: bool) -> Asker {
        Asker { stack: None, networks: Vec::new(), links: Vec::new(), is_internal, hidden: None, is_secluded: false }
    }

    pub(crate) fn has_link(&self, name: &[u8]) -> bool {
        self.links.iter().any(|link| *link.name == *name)
    }
}

impl View {
    /// Who may ask, from the containers of this host and its own addresses.
    pub fn take_askers(&mut self, assignment: &Assignment, local: &Local) {
        self.askers.clear();
        self.own_resolvers.clear();
        if self.cluster.is_some() {
            self.take_pod_networks(assignment);
            return self.take_host_askers(assignment, local);
        }
        self.take_host_askers(assignment, local);
        let no_egress = assignment.environment.as_ref().is_some_and(|environment| environment.no_egress);
        for container in &assignment.containers {
            self.take_asker(container, no_egress);
        }
    }

    /// Who asks from `ip`; `None` = nobody we know, do not answer.
    pub fn asker(&self, ip: IpAddr) -> Option<&Asker> {
        static HOST: Asker = Asker::plain(false);
        let ip = ip.to_canonical();
        let fleet_is_known = !self.environment.is_empty();
        let is_pod = || self.pod_networks.iter().any(|network| network.contains(ip));
        self.askers.get(&ip).or_else(|| (fleet_is_known && ip.is_loopback() || is_pod()).then_some(&HOST))
    }

    /// All pods see the same names. Every address is a client before a pod gets it, so a pod's first query is answered.
    fn take_pod_networks(&mut self, assignment: &Assignment) {
        let blocks = assignment.own_node().into_iter().flat_map(|node| &node.blocks);
        self.pod_networks = blocks.filter_map(|block| block.parse().ok()).collect();
        let pod = Asker { stack: Some(Label::default()), ..Asker::default() };
        let ips = self.pod_networks.iter().flat_map(IpNetwork::iter).take(POD_ADDRESSES_MAX);
        self.askers.extend(ips.map(|ip| (ip, pod.clone())));
    }

    /// Containers of this host that may ask, each with what it sees.
    pub(crate) fn containers_asking(&self) -> impl Iterator<Item = (IpAddr, &Asker)> {
        let allowed = self.askers.iter().filter(|(ip, _)| !self.denied.udp.contains(ip));
        allowed.filter(|(_, asker)| asker.stack.is_some()).map(|(ip, asker)| (*ip, asker))
    }

    fn take_host_askers(&mut self, assignment: &Assignment, local: &Local) {
        let mut ips = local.host_ips.clone();
        ips.extend(self.dns_ip);
        if let Some(node) = assignment.own_node() {
            for text in node.frontend_ips.iter().chain([&node.underlay_ip]) {
                ips.extend(self.read(format_args!("address of this host"), text));
            }
            ips.extend(overlay_ip(node));
        }
        self.askers.extend(ips.into_iter().map(|ip| (ip.to_canonical(), Asker::default())));
    }

    fn take_asker(&mut self, container: &Container, no_egress: bool) {
        let Some(ip) = self.read(format_args!("address of container {}", container.name), &container.ip) else {
            return;
        };
        let resolvers = self.read_resolvers(container);
        let asker = Asker {
            stack: Some(label(&container.stack)),
            networks: container.networks.iter().map(|network| label(network)).collect(),
            links: Link::read(&container.links),
            // Queries to its own resolvers leave through its interface, so they reach only what it can.
            is_internal: (container.internal || no_egress) && resolvers.is_none(),
            ..Asker::default()
        };
        self.askers.insert(ip, asker);
        self.own_resolvers.extend(resolvers.map(|resolvers| (ip, resolvers)));
    }
}

/// The host endpoint's: the first address behind its first block's own.
pub(super) fn overlay_ip(node: &Node) -> Option<IpAddr> {
    match node.blocks.first()?.parse::<IpNetwork>().ok()? {
        IpNetwork::V4(block) => block.nth(1).map(IpAddr::V4),
        IpNetwork::V6(block) => block.nth(1).map(IpAddr::V6),
    }
}
