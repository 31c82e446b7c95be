//! A host's live maps as [`Tables`]: asked entry by entry, with everything noted in order. So the library explains a
//! packet by the very entries the loaded programs use (`remuda trace`). What it would write is noted, seen by what it
//! reads later, and not written.

use crate::{
    packet::{
        ipv6::V6,
        width::{V4, Width},
    },
    tables::*,
};
use remuda_abi::{
    addr::Ip6,
    admission::Budget,
    block::{self, Block, Padded},
    clients::{ClientKey, ClientSet},
    counter::{Counter, DropReason},
    dns::{NameAnswer, NameKey, Zone},
    endpoint::{Endpoint, Local, LocalKey},
    event::EventKind,
    flow::*,
    frontend::*,
    host::Host,
    names::map,
    next_hop::{NextHop, next_hop_slot},
    plain::Plain,
    policy::{Affinity, AffinityKey, RangeKey, range_prefix_len},
    port_ring::{PortRing, port_index},
    port_rules::PortRules,
    rescue::Rescue,
    route::{Node, Route, RouteKey, route_prefix_len},
    traffic::Failure,
};
use std::{cell::RefCell, vec::Vec};

/// The maps of a host, as bytes.
pub trait Source {
    /// The value under a key of this map; `None` = it has no such entry.
    fn look_up(&self, map: &'static str, key: &[u8], value_bytes: usize) -> Option<Vec<u8>>;
    /// [`remuda_abi::flow::tick`] of now.
    fn tick(&self) -> u32;
    /// [`remuda_abi::next_hop::lease_tick`] of now.
    fn lease_tick(&self) -> u32;
}

impl<S: Source + ?Sized> Source for &S {
    fn look_up(&self, map: &'static str, key: &[u8], value_bytes: usize) -> Option<Vec<u8>> {
        (*self).look_up(map, key, value_bytes)
    }
    fn tick(&self) -> u32 {
        (*self).tick()
    }
    fn lease_tick(&self) -> u32 {
        (*self).lease_tick()
    }
}

/// One thing the library did.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Note {
    /// Asked a map for a key, and was answered this value, or that there is none.
    Asked { map: &'static str, key: Vec<u8>, value: Option<Vec<u8>> },
    /// Would have written an entry.
    Wrote { map: &'static str, key: Vec<u8>, value: Vec<u8> },
    /// Would have counted this.
    Counted(Counter),
    /// Dropped the packet.
    Dropped(DropReason),
}

/// See the module.
pub struct Live<S> {
    source: S,
    host: Option<Host>,
    notes: RefCell<Vec<Note>>,
}

impl<S: Source> Live<S> {
    pub fn new(source: S) -> Live<S> {
        let host = source.look_up(map::HOST, bytes_of(&0u32), size_of::<Host>()).as_deref().and_then(value_of::<Host>);
        Live { source, host: host.filter(|host| host.abi_version != 0), notes: RefCell::default() }
    }

    /// What happened since the last call.
    pub fn take_notes(&self) -> Vec<Note> {
        self.notes.take()
    }

    pub(super) fn get<K: Plain, V: Plain>(&self, map: &'static str, key: &K) -> Option<V> {
        self.get_bytes(map, bytes_of(key))
    }

    fn get_bytes<V: Plain>(&self, map: &'static str, key: &[u8]) -> Option<V> {
        let value = self.written(map, key).or_else(|| self.source.look_up(map, key, size_of::<V>()));
        let read = value.as_deref().and_then(value_of::<V>);
        self.notes.borrow_mut().push(Note::Asked { map, key: key.to_vec(), value });
        read
    }

    fn has_block<A: Plain>(&self, map: &'static str, address_bits: u32, ip_be: A) -> bool {
        let longest = |len: u32| self.get_bytes::<Block>(map, &[bytes_of(&len), bytes_of(&ip_be)].concat());
        block::find(address_bits, self.source.tick(), longest).is_some()
    }

    /// By this very packet, a moment ago.
    fn written(&self, name: &str, wanted: &[u8]) -> Option<Vec<u8>> {
        self.notes.borrow().iter().rev().find_map(|note| match note {
            Note::Wrote { map, key, value } if *map == name && key == wanted => Some(value.clone()),
            _ => None,
        })
    }

    pub(super) fn set<K: Plain, V: Plain>(&self, map: &'static str, key: &K, value: &V) -> bool {
        let (key, value) = (bytes_of(key).to_vec(), bytes_of(value).to_vec());
        self.notes.borrow_mut().push(Note::Wrote { map, key, value });
        true
    }
}

impl<S: Source> Addresses<V4> for Live<S> {
    fn local(&self, vni: u32, ip_be: u32) -> Option<Local> {
        self.get(map::LOCAL4, &LocalKey { vni, ip_be })
    }
    fn route(&self, vni: u32, ip_be: u32) -> Option<Route> {
        let key = RouteKey { vni, ip_be };
        let bytes = [bytes_of(&route_prefix_len(32)), bytes_of(&key)].concat();
        self.get_bytes(map::ROUTES4, &bytes)
    }
    fn conntrack(&self, key: &FlowKey) -> Option<Conntrack> {
        self.get(map::CONNTRACK4, key)
    }
    fn set_conntrack(&self, key: &FlowKey, entry: &Conntrack) -> bool {
        self.set(map::CONNTRACK4, key, entry)
    }
    fn tell(&self, _kind: EventKind, _key: &FlowKey) {}
    fn original(&self, key: &FlowKey) -> Option<Original> {
        self.get(map::ORIGINALS4, key)
    }
    fn set_original(&self, key: &FlowKey, entry: &Original) -> bool {
        self.set(map::ORIGINALS4, key, entry)
    }
    fn vip_flow(&self, key: &FlowKey) -> Option<VipFlow> {
        self.get(map::VIPFLOWS4, key)
    }
    fn set_vip_flow(&self, key: &FlowKey, entry: &VipFlow) -> bool {
        self.set(map::VIPFLOWS4, key, entry)
    }
    fn fragment(&self, key: &FragmentKey) -> Option<Fragment> {
        self.get(map::FRAGMENTS4, key)
    }
    fn set_fragment(&self, key: &FragmentKey, first: &Fragment) -> bool {
        self.set(map::FRAGMENTS4, key, first)
    }
    fn is_in_range(&self, frontend_id: u32, client_ip_be: u32) -> bool {
        let key = RangeKey { frontend_id, client_ip_be };
        let bytes = [bytes_of(&range_prefix_len(32)), bytes_of(&key)].concat();
        self.get_bytes::<u32>(map::RANGES4, &bytes).is_some()
    }
    fn is_blocked(&self, client_ip_be: u32) -> bool {
        self.has_block(map::BLOCKS4, 32, Padded::new(client_ip_be))
    }
}

impl<S: Source> Addresses<V6> for Live<S> {
    fn tell(&self, _kind: EventKind, _key: &FlowKey<Ip6>) {}
    fn local(&self, vni: u32, ip_be: Ip6) -> Option<Local> {
        Addresses::<V4>::local(self, vni, V6::inside(self.host()?, ip_be)?)
    }
    fn route(&self, vni: u32, ip_be: Ip6) -> Option<Route> {
        match V6::inside(self.host()?, ip_be) {
            Some(ip_be) => Some(inside6(Addresses::<V4>::route(self, vni, ip_be))),
            None => self.get(map::HOSTS6, &LocalKey { vni, ip_be }),
        }
    }
    fn conntrack(&self, key: &FlowKey<Ip6>) -> Option<Conntrack<Ip6>> {
        self.get(map::CONNTRACK6, key)
    }
    fn set_conntrack(&self, key: &FlowKey<Ip6>, entry: &Conntrack<Ip6>) -> bool {
        self.set(map::CONNTRACK6, key, entry)
    }
    fn original(&self, key: &FlowKey<Ip6>) -> Option<Original<Ip6>> {
        self.get(map::ORIGINALS6, key)
    }
    fn set_original(&self, key: &FlowKey<Ip6>, entry: &Original<Ip6>) -> bool {
        self.set(map::ORIGINALS6, key, entry)
    }
    fn vip_flow(&self, key: &FlowKey<Ip6>) -> Option<VipFlow<Ip6>> {
        self.get(map::VIPFLOWS6, key)
    }
    fn set_vip_flow(&self, key: &FlowKey<Ip6>, entry: &VipFlow<Ip6>) -> bool {
        self.set(map::VIPFLOWS6, key, entry)
    }
    fn fragment(&self, key: &FragmentKey<Ip6>) -> Option<Fragment> {
        self.get(map::FRAGMENTS6, key)
    }
    fn set_fragment(&self, key: &FragmentKey<Ip6>, first: &Fragment) -> bool {
        self.set(map::FRAGMENTS6, key, first)
    }
    fn is_in_range(&self, frontend_id: u32, client_ip_be: Ip6) -> bool {
        let key = RangeKey { frontend_id, client_ip_be };
        let bytes = [bytes_of(&range_prefix_len(128)), bytes_of(&key)].concat();
        self.get_bytes::<u32>(map::RANGES6, &bytes).is_some()
    }
    fn is_blocked(&self, client_ip_be: Ip6) -> bool {
        self.has_block(map::BLOCKS6, 128, client_ip_be)
    }
}

impl<S: Source> Tables for Live<S> {
    fn host(&self) -> Option<&Host> {
        self.host.as_ref()
    }
    fn endpoint(&self, ifindex: u32) -> Option<Endpoint> {
        self.get(map::ENDPOINTS, &ifindex)
    }
    fn node(&self, node_underlay_ip_be: u32) -> Option<Node> {
        self.get(map::NODES, &node_underlay_ip_be)
    }
    fn node_address(&self, node_id: u16) -> Option<u32> {
        self.get(map::NODE_ADDRESSES, &u32::from(node_id))
    }
    fn local_id(&self, endpoint_id: u32) -> Option<LocalKey> {
        self.get(map::LOCAL_IDS, &endpoint_id)
    }
    fn frontend(&self, key: &FrontendKey) -> Option<Frontend> {
        self.get(map::FRONTENDS4, key)
    }
    fn is_published(&self, proto: u8, port: u16) -> bool {
        let word = published_word(proto, port).and_then(|word| self.get::<u32, u64>(map::PUBLISHED, &word));
        word.is_some_and(|word| word & published_bit(port) != 0)
    }
    fn backend(&self, backend_id: u32) -> Option<Backend> {
        self.get(map::BACKENDS, &backend_id)
    }
    fn list_member(&self, position: u32) -> Option<u32> {
        self.get(map::LISTS, &position)
    }
    fn ring_slot(&self, position: u32) -> Option<RingSlot> {
        self.get(map::RINGS, &position)
    }
    fn is_owner(&self, key: &OwnerKey) -> bool {
        self.get::<OwnerKey, u32>(map::OWNERS, key).is_some()
    }
    fn local_member(&self, key: &LocalsKey) -> Option<u32> {
        self.get(map::LOCALS, key)
    }
    fn is_served(&self, key: &ServedKey) -> bool {
        self.get::<ServedKey, u32>(map::SERVED, key).is_some()
    }
    fn is_outbound(&self, key: &FlowKey) -> bool {
        self.get::<FlowKey, u32>(map::OUTBOUND4, key).is_some()
    }
    fn has_vip_flows(&self, endpoint_id: u32) -> bool {
        self.get::<u32, u32>(map::VIPUSERS, &(endpoint_id & (VIP_USERS - 1))).is_some_and(|used| used != 0)
    }
    fn set_has_vip_flows(&self, endpoint_id: u32) {
        self.set(map::VIPUSERS, &(endpoint_id & (VIP_USERS - 1)), &1u32);
    }
    /// What would be answered is what is to be explained, however many were.
    fn may_answer(&self, _per_tick: u32) -> bool {
        true
    }
    fn rescue(&self, ip_be: u32) -> Option<Rescue> {
        self.get(map::RESCUES4, &ip_be)
    }
    fn asker(&self, ip_be: u32) -> Option<u32> {
        self.get(map::DNS_ASKERS, &ip_be)
    }
    fn name(&self, key: &NameKey) -> Option<NameAnswer> {
        self.get(map::DNS_NAMES, key)
    }
    fn zone(&self) -> Option<Zone> {
        self.get(map::DNS_ZONE, &0u32)
    }
    fn random(&self) -> u32 {
        0
    }
    /// Noted as if the map had an entry for each client: the others of its set are nobody's business.
    fn client(&self, key: ClientKey) -> Option<Affinity> {
        let set = self.source.look_up(map::CLIENTS, bytes_of(&key.set_index()), size_of::<ClientSet>());
        let held = set.as_deref().and_then(value_of::<ClientSet>).and_then(|set| set.get(key));
        let (key, value) = (bytes_of(&key).to_vec(), held.map(|held| bytes_of(&held).to_vec()));
        self.notes.borrow_mut().push(Note::Asked { map: map::CLIENTS, key, value });
        held
    }
    fn set_client(&self, key: ClientKey, entry: &Affinity) {
        self.set(map::CLIENTS, &key, entry);
    }
    fn affinity(&self, key: &AffinityKey) -> Option<Affinity> {
        self.get(map::AFFINITY, key)
    }
    fn set_affinity(&self, key: &AffinityKey, entry: &Affinity) -> bool {
        self.set(map::AFFINITY, key, entry)
    }
    fn open_flows(&self, backend_id: u32) -> i64 {
        self.get::<u32, u64>(map::OPEN_FLOWS, &backend_id).unwrap_or(0) as i64
    }
    fn admits(&self, _budget: Budget, _id: u32, _cost_ns: u32) -> bool {
        // Asking uses nobody's budget.
        true
    }
    fn tick(&self) -> u32 {
        self.source.tick()
    }
    fn count(&self, counter: Counter) {
        self.notes.borrow_mut().push(Note::Counted(counter));
    }
    fn traffic(&self, _cell: u32, _bytes: u32) {}
    fn flow_began(&self, _cell: u32) {}
    fn flow_failed(&self, _cell: u32, _why: Failure) {}
    fn count_drop(&self, reason: DropReason) {
        self.notes.borrow_mut().push(Note::Dropped(reason));
    }
}

impl<S: Source> Ways for Live<S> {
    /// In no map: where it is so, the loaded program's answer says it.
    fn is_local_only(&self) -> bool {
        false
    }
    fn port_ring(&self, proto: u8, port: u16) -> PortRing {
        port_index(proto, port).and_then(|at| self.get(map::PORT_RINGS, &at)).unwrap_or_default()
    }
    fn port_rules<R>(&self, cell: u32, ask: impl FnOnce(&PortRules) -> Option<R>) -> Option<R> {
        ask(&self.get(map::PORT_RULES, &cell)?)
    }
    fn client_at_once(&self, key: ClientKey) -> Option<Affinity> {
        self.client(key)
    }
    fn is_own_address(&self, ip_be: u32) -> bool {
        self.get::<u32, u32>(map::OWN4, &ip_be).is_some()
    }
    fn next_hop(&self, node_id: u16) -> Option<NextHop> {
        self.get(map::NEXT_HOPS, &next_hop_slot(node_id))
    }
    fn recent_tick(&self) -> u32 {
        self.tick()
    }
    fn lease_tick(&self) -> u32 {
        self.source.lease_tick()
    }
}

/// A shared type as it lies in a map.
pub fn bytes_of<T: Plain>(value: &T) -> &[u8] {
    // SAFETY: Plain promises that there is no padding: every byte is initialised.
    unsafe { core::slice::from_raw_parts(core::ptr::from_ref(value).cast(), size_of::<T>()) }
}

/// The reverse; `None` if the length is another.
pub fn value_of<T: Plain>(bytes: &[u8]) -> Option<T> {
    // SAFETY: as many bytes as T has, and Plain promises that any of them are one.
    (bytes.len() == size_of::<T>()).then(|| unsafe { bytes.as_ptr().cast::<T>().read_unaligned() })
}
