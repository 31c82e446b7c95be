//! Everything the pipeline asks of the maps, as questions of the domain, answered by value.

use crate::packet::{
    ipv6::V6,
    width::{V4, Width},
};
use remuda_abi::{
    addr::Ip6,
    admission::Budget,
    clients::ClientKey,
    connection::ConnectionKey,
    counter::{Counter, DropReason},
    dns::{NameAnswer, NameKey, Zone},
    endpoint::{Endpoint, Local, LocalKey},
    event::EventKind,
    flow::{Conntrack, FlowKey, Fragment, FragmentKey, Original, VipFlow},
    frontend::{Backend, Frontend, FrontendKey, LocalsKey, OwnerKey, RingSlot, ServedKey},
    handover::HandoverKey,
    host::Host,
    netpolicy::{Identity, PolicyFlow, PolicyFlowKey, RuleKey, Ruling},
    next_hop::NextHop,
    policy::{Affinity, AffinityKey},
    port_ring::PortRing,
    port_rules::PortRules,
    rescue::Rescue,
    route::{Node, Route, RouteKind},
    sources::SourceKey,
    traffic::Failure,
    tunnel6::{Peer6, SEND_IPV4},
};

/// Look-ups whose key holds an address: one map per width.
pub trait Addresses<W: Width> {
    /// How to deliver to this address, if an endpoint of this host has it.
    fn local(&self, vni: u32, ip_be: W::Addr) -> Option<Local>;
    /// What this address is; `None` = outside.
    fn route(&self, vni: u32, ip_be: W::Addr) -> Option<Route>;
    fn conntrack(&self, key: &FlowKey<W::Addr>) -> Option<Conntrack<W::Addr>>;
    /// `false` if it could not be written.
    #[must_use]
    fn set_conntrack(&self, key: &FlowKey<W::Addr>, entry: &Conntrack<W::Addr>) -> bool;
    fn original(&self, key: &FlowKey<W::Addr>) -> Option<Original<W::Addr>>;
    /// `false` if it could not be written.
    #[must_use]
    fn set_original(&self, key: &FlowKey<W::Addr>, entry: &Original<W::Addr>) -> bool;
    fn vip_flow(&self, key: &FlowKey<W::Addr>) -> Option<VipFlow<W::Addr>>;
    /// Tells whoever listens of a flow; asked only while somebody does.
    fn tell(&self, kind: EventKind, key: &FlowKey<W::Addr>);
    /// `false` if it could not be written.
    #[must_use]
    fn set_vip_flow(&self, key: &FlowKey<W::Addr>, entry: &VipFlow<W::Addr>) -> bool;
    /// Changes an entry that was just read. The kernel does not add it again if it was deleted in between.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn update_conntrack(&self, key: &FlowKey<W::Addr>, entry: &Conntrack<W::Addr>) {
        let _ = self.set_conntrack(key, entry);
    }
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn update_vip_flow(&self, key: &FlowKey<W::Addr>, entry: &VipFlow<W::Addr>) {
        let _ = self.set_vip_flow(key, entry);
    }
    /// What the first fragment of this datagram said.
    fn fragment(&self, key: &FragmentKey<W::Addr>) -> Option<Fragment>;
    /// `false` if it could not be written.
    #[must_use]
    fn set_fragment(&self, key: &FragmentKey<W::Addr>, first: &Fragment) -> bool;
    /// Is this client in one of the frontend's source ranges? Where there are none of this width, nobody is.
    fn is_in_range(&self, frontend_id: u32, client_ip_be: W::Addr) -> bool;
    /// A cheap test that is true for every blocked client, and for few others.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn may_be_blocked(&self, _client_ip_be: W::Addr) -> bool {
        true
    }
    /// Whether a block covers this client. It counts the packet as a hit of that block.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn is_blocked(&self, _client_ip_be: W::Addr) -> bool {
        false
    }
}

/// The flows of one width that network policy has allowed.
pub trait PolicyFlows<W: Width> {
    /// The address as the keys of rules and of the connection record hold it.
    fn widen(ip_be: W::Addr) -> Ip6;
    fn policy_flow(&self, key: &PolicyFlowKey<W::Addr>) -> Option<PolicyFlow>;
    /// `false` if it could not be written.
    #[must_use]
    fn set_policy_flow(&self, key: &PolicyFlowKey<W::Addr>, entry: &PolicyFlow) -> bool;
    /// Overwrites an entry that was just read. A failure only lets it expire earlier.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn update_policy_flow(&self, key: &PolicyFlowKey<W::Addr>, entry: &PolicyFlow) {
        let _ = self.set_policy_flow(key, entry);
    }
    /// The two bits that were cached for a flow or a verdict in `epoch`, a moment ago. Only the kernel has such a cache.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn cached_flow(&self, _key: &PolicyFlowKey<W::Addr>, _epoch: u32) -> Option<u32> {
        None
    }
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn cache_flow(&self, _key: &PolicyFlowKey<W::Addr>, _epoch: u32, _value: u32) {}
}

/// The maps of network policy.
pub trait PolicyTables: PolicyFlows<V4> + PolicyFlows<V6> {
    fn identity(&self, ip_be: u32) -> Option<Identity>;
    /// The value of the longest prefix of `key`, or 0 if there is none.
    fn rule(&self, key: &RuleKey) -> u64;
    fn policy_epoch(&self) -> u32;
    /// The coarse monotonic clock, in the unit of [`PolicyFlow::seen_tick`].
    fn policy_tick(&self) -> u32;
    /// Adds a denied or audited connection to the connection record.
    fn record_ruling(&self, key: &ConnectionKey, ruling: Ruling);
    /// Leaves an epoch and a value for the cache to the next stage of this packet.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn leave_verdict(&self, _verdict: [u32; 2]) {}
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn left_verdict(&self) -> Option<[u32; 2]> {
        None
    }
}

/// The map of native routing.
pub trait NativeTables {
    fn native_peer(&self, node_underlay_ip_be: u32) -> Option<remuda_abi::native::NativePeer>;
    /// [`Tables::tick`] as it was a jiffy ago at most.
    fn native_tick(&self) -> u32;
}

/// The maps of the tunnel over IPv6.
pub trait Tunnel6Tables {
    fn peer6(&self, node_underlay_ip_be: u32) -> Option<Peer6>;
    /// [`Peer6::send`] of any peer.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn send_family(&self, node_underlay_ip_be: u32) -> u32 {
        self.peer6(node_underlay_ip_be).map_or(SEND_IPV4, |peer| peer.send)
    }
    /// The `node_underlay_ip_be` of the peer with this IPv6 tunnel address.
    fn node6(&self, ip_be: Ip6) -> Option<u32>;
}

/// The outcomes of TCP connections, per backend.
pub trait OutcomeTables {
    fn is_avoided(&self, key: &remuda_abi::outcome::OutcomeKey) -> bool;
    /// It does nothing unless the backend is watched.
    fn note_outcome(&self, key: &remuda_abi::outcome::OutcomeKey, outcome: remuda_abi::outcome::Outcome);
}

/// The owners of TCP connections to a port that another program of the host also serves.
pub trait HandoverTables {
    /// Whether the connection belongs to the host's stack; `None` if it is not recorded.
    fn is_of_host(&self, key: &HandoverKey) -> Option<bool>;
    fn set_of_host(&self, key: &HandoverKey, is_of_host: bool);
    /// Protects a recorded connection from eviction, unless it is closed. Only the kernel's tables evict.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn keep_open(&self, _key: &HandoverKey) {}
    /// Records a connection that its client has closed, and that may be evicted.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn set_closed(&self, key: &HandoverKey, is_of_host: bool) {
        self.set_of_host(key, is_of_host);
    }
}

pub trait Tables:
    HandoverTables + OutcomeTables + NativeTables + Tunnel6Tables + Addresses<V4> + Addresses<V6> + PolicyTables
{
    /// `None` until the agent has described this host. A reference into the live value: fields may
    /// change between two reads, each field is written whole.
    fn host(&self) -> Option<&Host>;
    fn endpoint(&self, ifindex: u32) -> Option<Endpoint>;
    fn node(&self, node_underlay_ip_be: u32) -> Option<Node>;
    fn node_address(&self, node_id: u16) -> Option<u32>;
    /// The address of an endpoint of this host.
    fn local_id(&self, endpoint_id: u32) -> Option<LocalKey>;
    fn frontend(&self, key: &FrontendKey) -> Option<Frontend>;
    fn is_published(&self, proto: u8, port: u16) -> bool;
    fn backend(&self, backend_id: u32) -> Option<Backend>;
    /// The backend id at a position of all lists.
    fn list_member(&self, position: u32) -> Option<u32>;
    fn ring_slot(&self, position: u32) -> Option<RingSlot>;
    fn is_owner(&self, key: &OwnerKey) -> bool;
    /// The backend id at a place of a frontend's backends on this host.
    fn local_member(&self, key: &LocalsKey) -> Option<u32>;
    /// Do clients from outside reach this port of an endpoint?
    fn is_served(&self, key: &ServedKey) -> bool;
    /// Is this the reply tuple of an outbound flow whose source port was published later?
    fn is_outbound(&self, key: &FlowKey) -> bool;
    /// May this endpoint have per-packet VIP flows? Yes may be wrong, no never is.
    fn has_vip_flows(&self, endpoint_id: u32) -> bool;
    fn set_has_vip_flows(&self, endpoint_id: u32);
    /// May one more packet be answered on this CPU in this tick, if so many may? Counts it.
    fn may_answer(&self, per_tick: u32) -> bool;
    /// The backend an outside client had last.
    fn client(&self, key: ClientKey) -> Option<Affinity>;
    /// Another one may be forgotten for it.
    fn set_client(&self, key: ClientKey, entry: &Affinity);
    /// The backend an endpoint had last.
    fn affinity(&self, key: &AffinityKey) -> Option<Affinity>;
    /// `false` if it could not be written.
    #[must_use]
    fn set_affinity(&self, key: &AffinityKey, entry: &Affinity) -> bool;
    /// Connections of this host's endpoints to a backend, of frontends that count them.
    fn open_flows(&self, backend_id: u32) -> i64;
    /// A hash that selects from the frontend's list by [`remuda_abi::load::Choice`]. Without weights, `random` does.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn adaptive_hash(&self, _frontend: &Frontend, _port_be: u16, _is_v6: bool, random: u32) -> u32 {
        random
    }
    /// May one more flow begin? Counts it if so; `cost_ns` as in [`remuda_abi::admission`], never 0.
    fn admits(&self, budget: Budget, id: u32, cost_ns: u32) -> bool;
    /// [`Tables::admits`] for the budget of the key's frontend, of which the heaviest clients get the least.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn admits_fairly(&self, key: SourceKey, cost_ns: u32) -> bool {
        self.admits(Budget::Frontend, key.frontend_id, cost_ns)
    }
    /// Whether a client may begin one more flow at this rate per second, which is never 0. Counts it if so.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn is_within_rate(&self, _key: SourceKey, _rate: u32) -> bool {
        true
    }
    /// Records a packet of a blocked client.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn count_blocked(&self, _key: SourceKey) {}
    /// Who stands in for a member with this address.
    fn rescue(&self, ip_be: u32) -> Option<Rescue>;
    /// Whose bare names an endpoint of this host sees; `None`: its queries are for the name server.
    fn asker(&self, ip_be: u32) -> Option<u32>;
    fn name(&self, key: &NameKey) -> Option<NameAnswer>;
    /// [`Tables::name`] into the caller's memory. The kernel's stack has room for only one copy.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn name_into(&self, key: &NameKey, to: &mut NameAnswer) -> Option<()> {
        self.name(key).map(|answer| *to = answer)
    }
    fn zone(&self) -> Option<Zone>;
    /// Any number.
    fn random(&self) -> u32;
    /// [`remuda_abi::flow::tick`] of now.
    fn tick(&self) -> u32;
    /// [`Tables::tick`] for code that runs for every packet. It is cheaper, and can be a jiffy behind.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn cached_tick(&self) -> u32 {
        self.tick()
    }
    fn count(&self, counter: Counter);
    /// A packet of so many bytes, from its IP header on, goes to a backend; `cell` is the frontend's
    /// [`Frontend::traffic`].
    fn traffic(&self, cell: u32, bytes: u32);
    /// A flow to a backend began.
    fn flow_began(&self, cell: u32);
    /// A TCP connection failed.
    fn flow_failed(&self, cell: u32, why: Failure);
    fn count_drop(&self, reason: DropReason);
}

/// What XDP asks beside all that: cheaper answers to what tc asks the kernel and the longest-prefix map.
pub trait Ways {
    /// Is what goes to other hosts tc's business ([`remuda_abi::names::global::XDP_LOCAL_ONLY`])?
    fn is_local_only(&self) -> bool;
    /// What XDP may know of a port; all zero where it is not published.
    fn port_ring(&self, proto: u8, port: u16) -> PortRing;
    /// Asks something of the rules in a cell: they are too large for the stack.
    fn port_rules<R>(&self, cell: u32, ask: impl FnOnce(&PortRules) -> Option<R>) -> Option<R>;
    /// [`Tables::client`], quicker and with more stack.
    fn client_at_once(&self, key: ClientKey) -> Option<Affinity>;
    /// Is this one of this host's frontend addresses? [`Host::node_underlay_ip_be`] may be missing.
    fn is_own_address(&self, ip_be: u32) -> bool;
    /// Whatever is in the node's slot: see [`NextHop::holds`].
    fn next_hop(&self, node_id: u16) -> Option<NextHop>;
    /// [`Ways::next_hop`] by reference, with `copy` as its storage if it needs any. In the kernel it refers to the map,
    /// which saves moving eight fields to the stack and back.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn next_hop_in<'a>(&'a self, node_id: u16, copy: &'a mut Option<NextHop>) -> Option<&'a NextHop> {
        *copy = self.next_hop(node_id);
        copy.as_ref()
    }
    /// [`remuda_abi::next_hop::lease_tick`] of now.
    fn lease_tick(&self) -> u32;
    /// [`Tables::tick`] as it was a jiffy ago at most.
    fn recent_tick(&self) -> u32;
}

/// What an address inside the fleet's IPv6 prefix is, from what the v4 maps say of its last word: there is nothing in
/// the prefix but blocks, pools and VIPs.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn inside6(route: Option<Route>) -> Route {
    match route {
        Some(r) if matches!(r.kind(), RouteKind::Block | RouteKind::Vip) => r,
        _ => Route::new(RouteKind::Pool, 0, 0),
    }
}

/// May one more packet be answered? And the cell of map ANSWERS after it.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn answered(cell: u64, tick: u32, per_tick: u32) -> (bool, u64) {
    let count = if (cell >> 32) as u32 == tick { cell as u32 } else { 0 };
    let may = count < per_tick;
    (may, u64::from(tick) << 32 | u64::from(count + u32::from(may)))
}

/// The maps, with those of one address width.
pub trait TablesOf<W: Width>: Tables + Addresses<W> {}
impl<W: Width, T: Tables + Addresses<W>> TablesOf<W> for T {}
