//! Translates Nodes, and finds the node of an address.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use ipnetwork::Ipv4Network;
use remuda_abi::route::NODE_ID_MAX;
use remuda_agent_model::action::frontend_address;
use remuda_agent_model::attachment::endpoint_id;
use remuda_agent_model::desired::first_address;
use remuda_api::assignment;
use remuda_api::encryption::PublicKey;

use super::output::{Findings, Output, Reason, Sent};
use super::prefix::Prefix;
use super::ranges::Ranges;
use super::store::Store;
use crate::objects::{Key, Kind, Node};
use crate::options::Options;

/// Keys are not rotated, so there is one epoch.
pub(crate) const KEY_EPOCH: u32 = 1;
/// A longer prefix leaves no address for a pod.
const BLOCK_PREFIX_MAX: u8 = 30;

/// What the translation of pods and services needs to know about the nodes and the service ranges.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Topology {
    pub(crate) own_id: u32,
    pub(crate) own_zone: String,
    /// The socket hooks translate the cluster IPs in the first. The others are translated per packet.
    pub(crate) service_pools: Vec<Ipv4Network>,
    /// `None` unless dual stack is on.
    pub(crate) prefix: Option<Prefix>,
    ids: BTreeMap<Key, u32>,
    /// By the first address of the block.
    blocks: BTreeMap<Ipv4Addr, (Ipv4Network, u32)>,
    tunnel_addresses: BTreeMap<Ipv4Addr, u32>,
    addresses: BTreeMap<IpAddr, u32>,
}

impl Topology {
    pub(crate) fn id(&self, name: &str) -> Option<u32> {
        self.ids.get(name).copied()
    }

    pub(crate) fn is_service_address(&self, ip: Ipv4Addr) -> bool {
        self.service_pools.iter().any(|pool| pool.contains(ip))
    }

    /// Whether the address is in a service range other than the first.
    pub(crate) fn is_in_further_range(&self, ip: Ipv4Addr) -> bool {
        self.service_pools.iter().skip(1).any(|pool| pool.contains(ip))
    }

    /// The node whose pod CIDR contains the address.
    pub(crate) fn of_pod(&self, ip: Ipv4Addr) -> Option<u32> {
        let (_, (block, id)) = self.blocks.range(..=ip).next_back()?;
        block.contains(ip).then_some(*id)
    }

    pub(crate) fn of_tunnel_address(&self, ip: Ipv4Addr) -> Option<u32> {
        self.tunnel_addresses.get(&ip).copied()
    }

    /// The node that has this address on an interface or in front of it.
    pub(crate) fn of_address(&self, ip: impl Into<IpAddr>) -> Option<u32> {
        self.addresses.get(&ip.into()).copied()
    }

    /// Whether the dataplane, which knows an IPv6 frontend by a hash in 248.0.0.0/5, could take `ip` for another address.
    pub(crate) fn is_ambiguous(&self, ip: IpAddr) -> bool {
        let has_same_hash = |other: &IpAddr| frontend_address(*other) == frontend_address(ip);
        match ip {
            IpAddr::V4(ip) => self.prefix.is_some() && ip.octets()[0] >= 248,
            IpAddr::V6(_) => self.of_address(ip).is_none() && self.addresses.keys().any(has_same_hash),
        }
    }

    /// Adds a node, unless an earlier one has its ID or a part of its block.
    fn add(&mut self, name: &Key, node: &Node, block: Ipv4Network, taken: &mut BTreeMap<u32, Key>) -> Result<u32, Key> {
        let id = node_id(block);
        let before = self.blocks.range(..=block.broadcast()).next_back();
        let overlapping = before.filter(|(_, (other, _))| other.overlaps(block)).map(|(_, (_, id))| *id);
        if let Some(other) = taken.get(&overlapping.unwrap_or(id)) {
            return Err(other.clone());
        }
        taken.insert(id, name.clone());
        self.ids.insert(name.clone(), id);
        self.blocks.insert(block.network(), (block, id));
        self.tunnel_addresses.extend(node.addresses.first().map(|ip| (*ip, id)));
        self.addresses.extend(served_addresses(node, self.prefix.is_some()).map(|ip| (ip, id)));
        Ok(id)
    }
}

#[derive(Default)]
pub(crate) struct Nodes {
    pub(crate) topology: Topology,
    /// The last records that included this node.
    records: Vec<assignment::Node>,
    /// Some ready node has not published a WireGuard key. One that is down or still joining does not count.
    pub(crate) lacks_key: bool,
    ranges: Ranges,
    sent: Sent<u32>,
    reported: BTreeMap<Key, Box<[u64]>>,
    /// The addresses on this node's interfaces, such as those that keepalived adds. Other nodes do not know them.
    pub(crate) own_addresses: Vec<Ipv4Addr>,
    /// Why this node's own object cannot be used.
    pub(crate) problem: Option<String>,
}

impl Nodes {
    /// Reads all nodes, and returns whether the topology has changed. Without this node, the previous one stays.
    pub(crate) fn read(&mut self, store: &Store, options: &Options, output: &mut Output) -> bool {
        let mut nodes: Vec<(&Key, &Node)> = store.nodes.iter().map(|(name, node)| (name, &**node)).collect();
        nodes.sort_by_key(|(name, node)| (node.created_s, *name));
        // The object of a machine that was replaced can outlive it, so an address belongs to the newest node.
        let newest: BTreeMap<Ipv4Addr, &Key> =
            nodes.iter().filter_map(|(name, node)| Some((*node.addresses.first()?, *name))).collect();
        let (mut topology, mut taken, mut records) = (Topology::default(), BTreeMap::new(), Vec::new());
        let mut problem = Some(format!("Node {} does not exist; check the node name", options.node_name));
        let conflict = match self.ranges.read(store, options, output) {
            Ok((pools, prefix)) => {
                (topology.service_pools, topology.prefix) = (pools, prefix);
                None
            }
            Err(conflict) => Some(conflict),
        };
        self.reported.retain(|name, _| store.nodes.contains_key(name));
        for (name, node) in nodes {
            let mut findings = Findings::new();
            let block = block(node, options, &mut findings);
            let block = block.filter(|_| topology.prefix.is_none_or(|prefix| is_outside(node, prefix, &mut findings)));
            let owner = node.addresses.first().map(|ip| (ip, newest[ip]));
            match (block, owner) {
                (Some(_), Some((ip, owner))) if owner != name => {
                    findings.push((Reason::AddressConflict, format!("the newer Node {owner} also has address {ip}")));
                }
                (Some(block), Some(_)) => match topology.add(name, node, block, &mut taken) {
                    Ok(id) => records.push(record(id, name, node, block, options)),
                    Err(other) => findings.push((
                        Reason::AddressConflict,
                        format!("pod CIDR {block} overlaps that of Node {other}, or yields the same node ID"),
                    )),
                },
                _ => {}
            }
            if **name == *options.node_name {
                (topology.own_id, topology.own_zone) = (topology.id(name).unwrap_or(0), node.zone.clone());
                problem = (topology.own_id == 0).then(|| format!("Node {name}: {}", why_unusable(node, &findings)));
            }
            output.warn(Kind::Node, name, &node.uid, findings, self.reported.entry(name.clone()).or_default());
        }
        self.problem = conflict.or(problem);
        if self.problem.is_some() {
            return false;
        }
        let is_unlisted = |ip: &&Ipv4Addr| {
            topology.of_address(**ip).is_none() && !options.is_pod_address(**ip) && !topology.is_service_address(**ip)
        };
        for own in records.iter_mut().filter(|record| record.id == topology.own_id) {
            own.frontend_ips.extend(self.own_addresses.iter().filter(is_unlisted).map(ToString::to_string));
        }
        let is_ready = |record: &assignment::Node| store.nodes.get(&*record.name).is_some_and(|node| !node.is_down);
        self.lacks_key = records.iter().any(|record| record.public_keys.is_empty() && is_ready(record));
        self.records = records;
        std::mem::replace(&mut self.topology, topology) != self.topology
    }

    pub(crate) fn send(&mut self, output: &mut Output) {
        self.sent.replace(self.records.clone(), output);
    }
}

/// The number of the block among all blocks of its size. It needs no allocator, and up to 32,767 consecutive blocks
/// have different IDs.
fn node_id(block: Ipv4Network) -> u32 {
    let number = u64::from(block.network().to_bits()) >> (32 - block.prefix());
    (number % u64::from(NODE_ID_MAX)) as u32 + 1
}

fn block(node: &Node, options: &Options, findings: &mut Findings) -> Option<Ipv4Network> {
    let mut found = None;
    for text in &node.pod_cidrs {
        let parsed = text.parse::<Ipv4Network>().and_then(|block| Ipv4Network::new(block.network(), block.prefix()));
        let fault = match parsed {
            // A pod's IPv6 address follows from its IPv4 address.
            Err(_) if options.is_dual_stack => continue,
            Err(_) => "is ignored: dual stack is off".into(),
            Ok(block) if block.prefix() > BLOCK_PREFIX_MAX => "is too small".into(),
            Ok(block) if options.pod_pools().iter().any(|pool| block.is_subnet_of(*pool)) => {
                found = found.or(Some(block));
                continue;
            }
            Ok(_) => {
                let pools: Vec<_> = options.pod_pools().iter().map(ToString::to_string).collect();
                format!("is outside the cluster CIDR {}; correct the agent's --cluster-cidr", pools.join(","))
            }
        };
        findings.push((Reason::UnsupportedAddress, format!("pod CIDR {text} {fault}")));
    }
    found
}

/// Whether no address of the node is in the prefix, all of which is routed to pods and services.
fn is_outside(node: &Node, prefix: Prefix, findings: &mut Findings) -> bool {
    let inside = node.addresses6.iter().find(|ip| prefix.short(**ip).is_some());
    let message = |ip| format!("address {ip} is in {prefix}, the prefix of pods and services");
    findings.extend(inside.map(|ip| (Reason::AddressConflict, message(ip))));
    inside.is_none()
}

/// The addresses at which node ports answer. The first is the tunnel's.
fn served_addresses(node: &Node, is_dual_stack: bool) -> impl Iterator<Item = IpAddr> {
    let ipv6 = node.addresses6.iter().filter(move |_| is_dual_stack).map(|ip| IpAddr::V6(*ip));
    node.addresses.iter().map(|ip| IpAddr::V4(*ip)).chain(ipv6)
}

fn why_unusable<'a>(node: &Node, findings: &'a Findings) -> &'a str {
    if node.pod_cidrs.is_empty() {
        return "it has no pod CIDR; run kube-controller-manager with --allocate-node-cidrs";
    }
    if node.addresses.is_empty() {
        return "it has no IPv4 address";
    }
    findings.last().map_or("it cannot be used", |(_, message)| message)
}

fn record(id: u32, name: &str, node: &Node, block: Ipv4Network, options: &Options) -> assignment::Node {
    let key = &node.wireguard_key;
    let has_key = options.wireguard && key.len() == 64 && key.bytes().all(|byte| byte.is_ascii_hexdigit());
    let addresses: Vec<String> = served_addresses(node, options.is_dual_stack).map(|ip| ip.to_string()).collect();
    assignment::Node {
        id,
        name: name.into(),
        underlay_ip: addresses.first().cloned().unwrap_or_default(),
        blocks: vec![block.to_string()],
        cni_block: block.to_string(),
        host_endpoint_id: endpoint_id(first_address(&block)),
        frontend_ips: addresses,
        routes_natively: options.routes_natively && (node.routes_natively || name == options.node_name),
        public_keys: has_key.then(|| PublicKey { epoch: KEY_EPOCH, key: key.to_lowercase() }).into_iter().collect(),
        ..Default::default()
    }
}
