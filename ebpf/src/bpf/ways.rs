//! What XDP asks beside all that tc does, answered from the maps and read-only data.

use crate::bpf::{
    clock,
    maps::{LAZY, Maps},
    remembered,
};
use aya_ebpf::{
    bindings::BPF_F_MMAPABLE,
    btf_maps::{Array, HashMap},
    macros::btf_map,
};
use remuda_abi::{
    clients::ClientKey,
    next_hop::{self, NextHop, next_hop_slot},
    own::{self, own_near},
    policy::Affinity,
    port_ring::{self, PortRing, port_index},
    port_rules::PortRules,
    traffic::TRAFFIC_CELLS,
};
use remuda_ebpf::tables::{Tables, Ways};

/// [`remuda_abi::names::global::XDP_LOCAL_ONLY`].
#[unsafe(no_mangle)]
static XDP_LOCAL_ONLY: aya_ebpf::Global<u32> = aya_ebpf::Global::new(0);

/// Published port -> its ring; memory-mapped by the agent, which writes it after FRONTENDS4.
#[btf_map]
static PORT_RINGS: Array<PortRing, { port_ring::PORT_RINGS as usize }, { BPF_F_MMAPABLE as usize }> = Array::new();
/// Cell of a published port -> what it asks of clients; memory-mapped by the agent, which writes it before PORT_RINGS.
#[btf_map]
static PORT_RULES: Array<PortRules, { TRAFFIC_CELLS as usize }, { BPF_F_MMAPABLE as usize }> = Array::new();
/// Address -> 1 if published ports answer on it here. Written by the agent.
#[btf_map]
static OWN4: HashMap<u32, u32, 1024, LAZY> = HashMap::new();
/// Last octet -> one of these that ends so. Written by the agent.
#[btf_map]
static OWN_NEAR: Array<u32, { own::OWN_NEAR as usize }> = Array::new();
/// Node -> the way there, looked up beforehand. Written by the agent; nodes that share a slot overwrite each other.
#[btf_map]
static NEXT_HOPS: Array<NextHop, { next_hop::NEXT_HOPS as usize }> = Array::new();

impl Ways for Maps {
    #[inline(always)]
    fn is_local_only(&self) -> bool {
        XDP_LOCAL_ONLY.load() != 0
    }
    #[inline(always)]
    fn port_ring(&self, proto: u8, port: u16) -> PortRing {
        port_index(proto, port).and_then(|at| PORT_RINGS.get(at)).copied().unwrap_or_default()
    }
    #[inline(always)]
    fn port_rules<R>(&self, cell: u32, ask: impl FnOnce(&PortRules) -> Option<R>) -> Option<R> {
        ask(PORT_RULES.get(cell)?)
    }
    #[inline(always)]
    fn client_at_once(&self, key: ClientKey) -> Option<Affinity> {
        remembered::set_of(key)?.get_without_branch(key)
    }
    #[inline(always)]
    fn is_own_address(&self, ip_be: u32) -> bool {
        let (at, near) = own_near(ip_be);
        // SAFETY: only asked whether it is there.
        OWN_NEAR.get(at) == Some(&near) || unsafe { OWN4.get(ip_be) }.is_some()
    }
    #[inline(always)]
    fn next_hop(&self, node_id: u16) -> Option<NextHop> {
        NEXT_HOPS.get(next_hop_slot(node_id)).copied()
    }
    #[inline(always)]
    fn next_hop_in<'a>(&'a self, node_id: u16, _: &'a mut Option<NextHop>) -> Option<&'a NextHop> {
        NEXT_HOPS.get(next_hop_slot(node_id))
    }
    #[inline(always)]
    fn lease_tick(&self) -> u32 {
        clock::now().map_or(u32::MAX, |now| now.lease_tick)
    }
    #[inline(always)]
    fn recent_tick(&self) -> u32 {
        self.cached_tick()
    }
}
