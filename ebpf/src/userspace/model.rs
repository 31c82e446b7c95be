//! The host's [`Tables`]: hash maps in the place of the kernel's. For tests, fuzzing, simulation.

use crate::{packet::width::V4, tables::*, userspace::host::Socket};
use remuda_abi::{
    addr::Ip6,
    admission::{Budget, admits, cell},
    block::{self, Block},
    clients::{ClientKey, ClientSet},
    connection::ConnectionKey,
    counter::{Counter, DropReason},
    dns::{NameAnswer, NameKey, Zone},
    endpoint::*,
    event::EventKind,
    flow::*,
    frontend::*,
    host::Host,
    netpolicy::{Identity, PolicyFlow, PolicyFlowKey, RulePrefix, Ruling},
    next_hop::{self, next_hop_slot},
    policy::{Affinity, AffinityKey, RangeKey},
    port_ring::PortRing,
    port_rules::{PortRules, Span},
    rescue::Rescue,
    route::*,
    sources::{SourceKey, SourceSet},
    traffic::{Failure, Traffic},
};
use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    collections::HashMap,
    collections::HashSet,
    vec::Vec,
};

/// The part of a [`Model`] for network policy.
#[derive(Default)]
pub struct PolicyMaps {
    /// By address.
    pub identities: HashMap<u32, Identity>,
    /// The bits of a key beyond its prefix length must be zero.
    pub rules: HashMap<RulePrefix, u64>,
    pub epoch: u32,
    pub flows: RefCell<HashMap<PolicyFlowKey, PolicyFlow>>,
    pub flows6: RefCell<HashMap<PolicyFlowKey<Ip6>, PolicyFlow>>,
    /// The denied and audited connections, in order.
    pub recorded: RefCell<Vec<(ConnectionKey, Ruling)>>,
}

/// The maps. Routes are searched one by one: tests hold a handful.
#[derive(Default)]
pub struct Model {
    pub host: Host,
    pub endpoints: HashMap<u32, Endpoint>,
    pub local: HashMap<LocalKey, Local>,
    /// (IP prefix length, key).
    pub routes: Vec<(u32, RouteKey, Route)>,
    pub nodes: HashMap<u32, Node>,
    pub node_addresses: HashMap<u32, u32>,
    pub native_peers: HashMap<u32, remuda_abi::native::NativePeer>,
    pub peers6: HashMap<u32, remuda_abi::tunnel6::Peer6>,
    pub nodes6: HashMap<Ip6, u32>,
    pub local_ids: HashMap<u32, LocalKey>,
    pub frontends: HashMap<FrontendKey, Frontend>,
    /// (protocol, port).
    pub published: HashSet<(u8, u16)>,
    pub backends: HashMap<u32, Backend>,
    pub lists: Vec<u32>,
    pub rings: Vec<RingSlot>,
    pub owners: HashMap<OwnerKey, u32>,
    pub locals: HashMap<LocalsKey, u32>,
    pub served: HashMap<ServedKey, u32>,
    /// The backends that fail.
    pub avoided: HashSet<remuda_abi::outcome::OutcomeKey>,
    pub outbound: HashMap<FlowKey, u32>,
    pub handover: RefCell<HashMap<remuda_abi::handover::HandoverKey, bool>>,
    /// Sockets of this host's backends.
    pub sockets: Vec<Socket>,
    /// The flow maps take nothing new.
    pub is_full: bool,
    pub conntrack: RefCell<HashMap<FlowKey, Conntrack>>,
    pub originals: RefCell<HashMap<FlowKey, Original>>,
    pub vip_flows: RefCell<HashMap<FlowKey, VipFlow>>,
    pub hosts6: HashMap<LocalKey<Ip6>, Route>,
    pub conntrack6: RefCell<HashMap<FlowKey<Ip6>, Conntrack<Ip6>>>,
    pub originals6: RefCell<HashMap<FlowKey<Ip6>, Original<Ip6>>>,
    pub vip_flows6: RefCell<HashMap<FlowKey<Ip6>, VipFlow<Ip6>>>,
    pub vip_users: RefCell<HashSet<u32>>,
    pub own_addresses: HashSet<u32>,
    /// By slot.
    pub next_hops: HashMap<u32, next_hop::NextHop>,
    pub lease_tick: u32,
    pub is_xdp_local_only: bool,
    pub fragments: RefCell<HashMap<FragmentKey, Fragment>>,
    pub fragments6: RefCell<HashMap<FragmentKey<Ip6>, Fragment>>,
    /// The cell of map ANSWERS.
    pub answers: Cell<u64>,
    /// By address.
    pub rescues: HashMap<u32, Rescue>,
    /// As maps DNS_ASKERS, DNS_NAMES and DNS_ZONE.
    pub askers: HashMap<u32, u32>,
    pub names: HashMap<NameKey, NameAnswer>,
    pub zone: Zone,
    /// What is drawn from.
    pub random: u32,
    /// By set index.
    pub clients: RefCell<HashMap<u32, ClientSet>>,
    pub affinity: RefCell<HashMap<AffinityKey, Affinity>>,
    /// (IP prefix length, key).
    pub ranges: Vec<(u32, RangeKey)>,
    pub ranges6: Vec<(u32, RangeKey<Ip6>)>,
    /// By the network's address.
    pub blocks: Vec<(u32, Block)>,
    pub blocks6: Vec<(Ip6, Block)>,
    /// By set index.
    pub sources: RefCell<HashMap<u32, SourceSet>>,
    pub open_flows: HashMap<u32, i64>,
    pub policy: PolicyMaps,
    pub tick: u32,
    pub admission: RefCell<HashMap<u32, u64>>,
    pub counters: RefCell<BTreeMap<&'static str, u64>>,
    pub traffic: RefCell<BTreeMap<u32, Traffic>>,
    /// By cell and reason.
    pub failures: RefCell<BTreeMap<(u32, Failure), u64>>,
}
impl Model {
    /// What the agent writes to map PORT_RULES, by cell.
    pub fn rules(&self) -> impl Iterator<Item = (u32, PortRules)> {
        let ruled = self.frontends.iter().filter(|(key, f)| key.addr_be == 0 && PortRing::of(f).has_rules());
        ruled.map(|(key, f)| {
            let ranges = self.ranges.iter().filter(|(_, range)| range.frontend_id == f.id);
            let ranges = ranges.map(|(len, range)| Span::of(range.client_ip_be, *len));
            (f.traffic, PortRules::of(f, u16::from_be(key.port_be), ranges))
        })
    }
    pub(super) fn has_block<'a>(&self, address_bits: u32, covering: impl Iterator<Item = &'a Block> + Clone) -> bool {
        let longest = |len| covering.clone().filter(|b| b.prefix_len <= len).max_by_key(|b| b.prefix_len);
        block::find(address_bits, self.tick, longest).is_some()
    }
    fn with_source<R>(&self, key: SourceKey, work: impl FnOnce(&mut SourceSet, u64) -> R) -> R {
        let mut sets = self.sources.borrow_mut();
        work(sets.entry(key.set_index(self.host.hash_seed)).or_default(), u64::from(self.tick) << 30)
    }
    /// What was counted since the last call, by name.
    pub fn take_counters(&self) -> BTreeMap<&'static str, u64> {
        core::mem::take(&mut self.counters.borrow_mut())
    }
}
impl Addresses<V4> for Model {
    fn local(&self, vni: u32, ip_be: u32) -> Option<Local> {
        self.local.get(&LocalKey { vni, ip_be }).copied()
    }
    fn route(&self, vni: u32, ip_be: u32) -> Option<Route> {
        let fits = |(len, key, _): &&(u32, RouteKey, Route)| key.vni == vni && covers(*len, key.ip_be, ip_be);
        self.routes.iter().filter(fits).max_by_key(|(len, ..)| *len).map(|(.., r)| *r)
    }
    fn conntrack(&self, key: &FlowKey) -> Option<Conntrack> {
        self.conntrack.borrow().get(key).copied()
    }
    fn set_conntrack(&self, key: &FlowKey, entry: &Conntrack) -> bool {
        if !self.is_full {
            self.conntrack.borrow_mut().insert(*key, *entry);
        }
        !self.is_full
    }
    fn tell(&self, _kind: EventKind, _key: &FlowKey) {}
    fn original(&self, key: &FlowKey) -> Option<Original> {
        self.originals.borrow().get(key).copied()
    }
    fn set_original(&self, key: &FlowKey, entry: &Original) -> bool {
        if !self.is_full {
            self.originals.borrow_mut().insert(*key, *entry);
        }
        !self.is_full
    }
    fn vip_flow(&self, key: &FlowKey) -> Option<VipFlow> {
        self.vip_flows.borrow().get(key).copied()
    }
    fn set_vip_flow(&self, key: &FlowKey, entry: &VipFlow) -> bool {
        self.vip_flows.borrow_mut().insert(*key, *entry);
        true
    }
    fn fragment(&self, key: &FragmentKey) -> Option<Fragment> {
        self.fragments.borrow().get(key).copied()
    }
    fn set_fragment(&self, key: &FragmentKey, first: &Fragment) -> bool {
        self.fragments.borrow_mut().insert(*key, *first);
        true
    }
    fn is_in_range(&self, frontend_id: u32, client_ip_be: u32) -> bool {
        self.ranges.iter().any(|(len, r)| r.frontend_id == frontend_id && covers(*len, r.client_ip_be, client_ip_be))
    }
    fn is_blocked(&self, client_ip_be: u32) -> bool {
        let covering = self.blocks.iter().filter(|(net_be, b)| covers(b.prefix_len, *net_be, client_ip_be));
        self.has_block(32, covering.map(|(_, block)| block))
    }
}
fn covers(len: u32, net_be: u32, ip_be: u32) -> bool {
    len == 0 || (u32::from_be(net_be) ^ u32::from_be(ip_be)) >> (32 - len) == 0
}
impl Ways for Model {
    fn is_local_only(&self) -> bool {
        self.is_xdp_local_only
    }
    /// The agent writes these words after frontends.
    fn port_ring(&self, proto: u8, port: u16) -> PortRing {
        let frontend = self.frontends.get(&FrontendKey::published(self.host.vni, port.to_be(), proto));
        frontend.filter(|_| self.published.contains(&(proto, port))).map(PortRing::of).unwrap_or_default()
    }
    fn port_rules<R>(&self, cell: u32, ask: impl FnOnce(&PortRules) -> Option<R>) -> Option<R> {
        ask(&self.rules().find(|(of, _)| *of == cell)?.1)
    }
    fn client_at_once(&self, key: ClientKey) -> Option<Affinity> {
        self.client(key)
    }
    fn is_own_address(&self, ip_be: u32) -> bool {
        self.own_addresses.contains(&ip_be)
    }
    fn next_hop(&self, node_id: u16) -> Option<next_hop::NextHop> {
        self.next_hops.get(&next_hop_slot(node_id)).copied()
    }
    fn recent_tick(&self) -> u32 {
        self.tick()
    }
    fn lease_tick(&self) -> u32 {
        self.lease_tick
    }
}
impl Tables for Model {
    fn host(&self) -> Option<&Host> {
        (self.host.abi_version != 0).then_some(&self.host)
    }
    fn endpoint(&self, ifindex: u32) -> Option<Endpoint> {
        self.endpoints.get(&ifindex).copied()
    }
    fn node(&self, node_underlay_ip_be: u32) -> Option<Node> {
        self.nodes.get(&node_underlay_ip_be).copied()
    }
    fn node_address(&self, node_id: u16) -> Option<u32> {
        self.node_addresses.get(&u32::from(node_id)).copied()
    }
    fn local_id(&self, endpoint_id: u32) -> Option<LocalKey> {
        self.local_ids.get(&endpoint_id).copied()
    }
    fn frontend(&self, key: &FrontendKey) -> Option<Frontend> {
        self.frontends.get(key).copied()
    }
    fn is_published(&self, proto: u8, port: u16) -> bool {
        self.published.contains(&(proto, port))
    }
    fn backend(&self, backend_id: u32) -> Option<Backend> {
        self.backends.get(&backend_id).copied()
    }
    fn list_member(&self, position: u32) -> Option<u32> {
        self.lists.get(position as usize).copied()
    }
    fn ring_slot(&self, position: u32) -> Option<RingSlot> {
        self.rings.get(position as usize).copied()
    }
    fn is_owner(&self, key: &OwnerKey) -> bool {
        self.owners.contains_key(key)
    }
    fn local_member(&self, key: &LocalsKey) -> Option<u32> {
        self.locals.get(key).copied()
    }
    fn is_served(&self, key: &ServedKey) -> bool {
        self.served.contains_key(key)
    }
    fn is_outbound(&self, key: &FlowKey) -> bool {
        self.outbound.contains_key(key)
    }
    fn has_vip_flows(&self, endpoint_id: u32) -> bool {
        self.vip_users.borrow().contains(&(endpoint_id % VIP_USERS))
    }
    fn set_has_vip_flows(&self, endpoint_id: u32) {
        self.vip_users.borrow_mut().insert(endpoint_id % VIP_USERS);
    }
    fn may_answer(&self, per_tick: u32) -> bool {
        let (may, next) = answered(self.answers.get(), self.tick, per_tick);
        self.answers.set(next);
        may
    }
    fn rescue(&self, ip_be: u32) -> Option<Rescue> {
        self.rescues.get(&ip_be).copied()
    }
    fn asker(&self, ip_be: u32) -> Option<u32> {
        self.askers.get(&ip_be).copied()
    }
    fn name(&self, key: &NameKey) -> Option<NameAnswer> {
        self.names.get(key).copied()
    }
    fn zone(&self) -> Option<Zone> {
        Some(self.zone)
    }
    fn random(&self) -> u32 {
        self.random
    }
    fn client(&self, key: ClientKey) -> Option<Affinity> {
        self.clients.borrow().get(&key.set_index())?.get(key)
    }
    fn set_client(&self, key: ClientKey, entry: &Affinity) {
        self.clients.borrow_mut().entry(key.set_index()).or_default().put(key, entry);
    }
    fn affinity(&self, key: &AffinityKey) -> Option<Affinity> {
        self.affinity.borrow().get(key).copied()
    }
    fn set_affinity(&self, key: &AffinityKey, entry: &Affinity) -> bool {
        self.affinity.borrow_mut().insert(*key, *entry);
        true
    }
    fn open_flows(&self, backend_id: u32) -> i64 {
        self.open_flows.get(&backend_id).copied().unwrap_or(0)
    }
    fn admits(&self, budget: Budget, id: u32, cost_ns: u32) -> bool {
        let mut cells = self.admission.borrow_mut();
        let due_ns = cells.entry(cell(budget, id)).or_default();
        admits(due_ns, u64::from(self.tick) << 30, cost_ns)
    }
    fn admits_fairly(&self, key: SourceKey, cost_ns: u32) -> bool {
        let mut cells = self.admission.borrow_mut();
        let due_ns = cells.entry(cell(Budget::Frontend, key.frontend_id)).or_default();
        self.with_source(key, |set, now_ns| set.admits_fairly(key, due_ns, now_ns, cost_ns))
    }
    fn is_within_rate(&self, key: SourceKey, rate: u32) -> bool {
        self.with_source(key, |set, now_ns| set.is_within_rate(key, now_ns, rate))
    }
    fn tick(&self) -> u32 {
        self.tick
    }
    fn count(&self, counter: Counter) {
        *self.counters.borrow_mut().entry(counter.name()).or_default() += 1;
    }
    fn traffic(&self, cell: u32, bytes: u32) {
        let mut cells = self.traffic.borrow_mut();
        let cell = cells.entry(cell).or_default();
        cell.packets += 1;
        cell.bytes += u64::from(bytes);
    }
    fn flow_began(&self, cell: u32) {
        self.traffic.borrow_mut().entry(cell).or_default().flows += 1;
    }
    fn flow_failed(&self, cell: u32, why: Failure) {
        *self.failures.borrow_mut().entry((cell, why)).or_default() += 1;
    }
    fn count_drop(&self, reason: DropReason) {
        *self.counters.borrow_mut().entry(reason.name()).or_default() += 1;
    }
}
