//! The maps, and the pipeline's questions answered from them. Layouts: crate `remuda-abi`.

use crate::bpf::{blocks, clock, flow_table, load, names, open, remembered, tell};
use aya_ebpf::{
    bindings::{BPF_F_MMAPABLE, BPF_F_NO_PREALLOC},
    btf_maps::{Array, HashMap, LpmTrie, LruHashMap, PerCpuArray, ProgramArray, RingBuf, SkStorage, lpm_trie::Key},
    helpers::generated::{bpf_get_prandom_u32, bpf_ktime_get_boot_ns},
    macros::btf_map,
};
use remuda_abi::{
    admission::{ADMISSION as ADMISSION_LEN, Budget, admits, cell},
    block::leading_bit,
    clients::ClientKey,
    counter::{COUNTERS as COUNTERS_LEN, Counter, DropReason},
    dns::{NameAnswer, NameKey, Zone},
    endpoint::{Endpoint, Local, LocalKey},
    event::{EVENTS_BYTES, Event, EventKind, SHARES as SHARES_LEN, Share},
    flow::{Conntrack, FlowKey, Fragment, FragmentKey, Original, VIP_USERS, VipFlow, tick},
    frontend::{
        BACKEND_ID_MAX, Backend, Frontend, FrontendKey, LocalsKey, OwnerKey, PUBLISHED_WORDS, RingSlot, ServedKey,
        published_bit, published_word,
    },
    host::Host,
    policy::{AFFINITIES_MAX, Affinity, AffinityKey, RangeKey},
    rescue::{RESCUES_MAX, Rescue},
    route::{Node, Route, RouteKey},
    socket::{Dialled, Peer, RevKey, SEEN_SLOTS, Seen, SocketEndpoint},
    sources::{SOURCE_SETS, SourceKey, SourceSet},
    traffic::{FAILURES as FAILURES_LEN, Failure, TRAFFIC_CELLS, Traffic, failure_index},
};
use remuda_ebpf::{tables::*, width::V4};

/// Allocate entries when they are written: many agents may share one kernel.
pub const LAZY: usize = BPF_F_NO_PREALLOC as usize;

/// 0 -> this host. Written by the agent, live.
#[btf_map]
static HOST: Array<Host, 1> = Array::new();
/// ifindex -> who may enter there. Written by the agent; full: the endpoint is refused by the agent.
#[btf_map]
static ENDPOINTS: HashMap<u32, Endpoint, 4096, LAZY> = HashMap::new();
/// Address -> how to deliver on this host. Written by the agent.
#[btf_map]
static LOCAL4: HashMap<LocalKey, Local, 4096, LAZY> = HashMap::new();
/// Endpoint id -> its address; local endpoints only. Written by the agent.
#[btf_map]
static LOCAL_IDS: HashMap<u32, LocalKey, 4096, LAZY> = HashMap::new();
/// Prefix -> what it is. Written by the agent. 1,024 blocks per pool, host addresses, a few pools.
#[btf_map]
static ROUTES4: LpmTrie<RouteKey, Route, 32768> = LpmTrie::new();
/// Underlay address -> peer. Written by the agent.
#[btf_map]
static NODES: HashMap<u32, Node, 16384, LAZY> = HashMap::new();
/// Node id -> underlay address. Written by the agent.
#[btf_map]
static NODE_ADDRESSES: HashMap<u32, u32, 16384, LAZY> = HashMap::new();
/// Counter or drop reason -> count, per CPU. Written by the programs, read by the agent.
#[btf_map]
static COUNTERS: PerCpuArray<u64, { COUNTERS_LEN as usize }> = PerCpuArray::new();

/// Frontend address -> who serves it. Written by the agent, last when adding, first when removing.
#[btf_map]
static FRONTENDS4: HashMap<FrontendKey, Frontend, 65536, LAZY> = HashMap::new();
/// One bit per published port, TCP then UDP. Written by the agent.
#[btf_map]
static PUBLISHED: Array<u64, { PUBLISHED_WORDS as usize }> = Array::new();
/// Backend id -> backend. Written by the agent.
#[btf_map]
static BACKENDS: Array<Backend, { BACKEND_ID_MAX as usize + 1 }> = Array::new();
/// Lists of backend ids, back to back. Written by the agent; the loader may set another size.
#[btf_map]
static LISTS: Array<u32, 131072> = Array::new();
/// Rings, back to back; memory-mapped by the agent. The loader may set another size: 256 smallest rings (8 MiB).
#[btf_map]
static RINGS: Array<RingSlot, 1047808, { BPF_F_MMAPABLE as usize }> = Array::new();
/// (Frontend, node) -> 1 if that node owns a backend of it. Written by the agent.
#[btf_map]
static OWNERS: HashMap<OwnerKey, u32, 131072, LAZY> = HashMap::new();
/// (Frontend, place) -> backend of this host. Written by the agent; full: what nobody remembers is not asked for there.
#[btf_map]
static LOCALS: HashMap<LocalsKey, u32, 65536, LAZY> = HashMap::new();
/// (Endpoint, port) -> frontend that clients from outside reach there. Written by the agent; full: replies of flows that
/// nobody remembers leave untranslated.
#[btf_map]
static SERVED: HashMap<ServedKey, u32, 65536, LAZY> = HashMap::new();
/// Reply tuple of an outbound flow whose source port is now published -> 1. An IPv6 address is its ID. Written by the
/// agent; full: the flow breaks.
#[btf_map]
static OUTBOUND4: HashMap<FlowKey, u32, { remuda_abi::frontend::OUTBOUND_MAX }, LAZY> = HashMap::new();
/// Endpoint id modulo the size -> 1 if it has had per-packet VIP flows. Written by the programs.
#[btf_map]
static VIPUSERS: Array<u32, { VIP_USERS as usize }> = Array::new();
/// Datagram -> its first fragment's ports. Written by the programs; full: the least recently used goes, and what is
/// missing of its datagram is lost.
#[btf_map]
static FRAGMENTS4: LruHashMap<FragmentKey, Fragment, 4096> = LruHashMap::new();
/// 0 -> tick, and packets answered in it, of this CPU. Written by the programs.
#[btf_map]
static ANSWERS: PerCpuArray<u64, 1> = PerCpuArray::new();
/// Network namespace cookie -> its endpoint. Written by the agent.
#[btf_map]
pub static NETNS: HashMap<u64, SocketEndpoint, 4096, LAZY> = HashMap::new();
/// Socket cookie modulo the size -> its last connect. Written by the programs; newer connects overwrite.
#[btf_map]
pub static SEEN: Array<Seen, { SEEN_SLOTS as usize }> = Array::new();
/// UDP socket -> its first frontend. Written by the programs, freed with the socket.
#[btf_map]
pub static PEER: SkStorage<Peer> = SkStorage::new();
/// (UDP socket, backend) -> frontend and the reverse, for sockets with several. Written by the programs.
#[btf_map]
pub static REV: LruHashMap<RevKey, Dialled, 16384> = LruHashMap::new();
/// ID -> the IPv6 address of a host at which a host process has dialled a published port. Written by the programs; full:
/// a further address is not translated.
#[btf_map]
pub static DIALLED6: HashMap<u32, remuda_abi::addr::Ip6, 4096, LAZY> = HashMap::new();
/// Member's address -> who stands in for it. Written by the agent; full: no further member is remembered.
#[btf_map]
static RESCUES4: HashMap<u32, Rescue, { RESCUES_MAX }, LAZY> = HashMap::new();
/// Endpoint and frontend -> its last backend. Written by the programs; full: the least recently seen goes. The agent deletes.
#[btf_map]
static AFFINITY: LruHashMap<AffinityKey, Affinity, { AFFINITIES_MAX as usize }> = LruHashMap::new();
/// (Frontend, client prefix) -> 1: whom a frontend with source ranges serves. Written by the agent, before the frontend
/// says that it has any; full: the agent cannot add the frontend.
#[btf_map]
static RANGES4: LpmTrie<RangeKey, u32, 32768> = LpmTrie::new();
/// Backend id -> open connections of this host's endpoints. Written by the programs; the agent deletes those of backends
/// that are gone. Full: counted, and taken for 0.
#[btf_map]
pub static OPEN_FLOWS: HashMap<u32, i64, 16384, LAZY> = HashMap::new();
/// Socket -> the backend it is counted for. Written by the programs, freed with the socket.
#[btf_map]
pub static COUNTED: SkStorage<u32> = SkStorage::new();
/// Budget and id -> when its next new flow is due, per CPU. Written by the programs; ids share cells.
#[btf_map]
static ADMISSION: PerCpuArray<u64, { ADMISSION_LEN as usize }> = PerCpuArray::new();
/// The heaviest outside clients. Written by the programs; lighter ones make room.
#[btf_map]
static SOURCES: Array<SourceSet, { SOURCE_SETS as usize }> = Array::new();
/// Stage -> its program. Written by the agent before any program that needs it is attached.
#[btf_map]
pub static STAGES: ProgramArray<{ remuda_abi::stage::STAGES as usize }> = ProgramArray::new();
/// [`Frontend::traffic`] -> how much went there, per CPU. Written by the programs, read by the agent, which clears a cell
/// before it gives it to another frontend.
#[btf_map]
static TRAFFIC: PerCpuArray<Traffic, { TRAFFIC_CELLS as usize }> = PerCpuArray::new();
/// [`failure_index`] -> connections that failed so. Written by the programs; cleared with the cell's TRAFFIC.
#[btf_map]
static FAILURES: Array<u64, { FAILURES_LEN as usize }> = Array::new();
/// What is told of single packets and flows. Written by the programs, drained by the agent; full: lost, and counted.
#[btf_map]
pub static EVENTS: RingBuf<Event, { EVENTS_BYTES as usize }> = RingBuf::new();
/// Drop reason, or flows -> how many were told in this second on this CPU. Written by the programs.
#[btf_map]
pub static SHARES: PerCpuArray<Share, { SHARES_LEN as usize }> = PerCpuArray::new();

/// The answers.
pub struct Maps;

impl Addresses<V4> for Maps {
    #[inline(always)]
    fn local(&self, vni: u32, ip_be: u32) -> Option<Local> {
        // SAFETY: copied at once; entries are written whole, under RCU.
        unsafe { LOCAL4.get(LocalKey { vni, ip_be }) }.copied()
    }
    #[inline(always)]
    fn route(&self, vni: u32, ip_be: u32) -> Option<Route> {
        // VERIFIER: LLVM saves the fields of `None` to the stack too, so they must have been written.
        let found = ROUTES4.get(&Key::new(64, RouteKey { vni, ip_be }));
        let mut route = Some(found.copied().unwrap_or_default());
        if found.is_none() {
            route = None;
        }
        route
    }
    #[inline(always)]
    fn conntrack(&self, key: &FlowKey) -> Option<Conntrack> {
        flow_table::get(key).copied()
    }
    #[inline(always)]
    fn set_conntrack(&self, key: &FlowKey, entry: &Conntrack) -> bool {
        flow_table::set(key, entry)
    }
    #[inline(always)]
    fn tell(&self, kind: EventKind, key: &FlowKey) {
        tell::flow(kind, key);
    }
    #[inline(always)]
    fn original(&self, key: &FlowKey) -> Option<Original> {
        flow_table::get(key).copied()
    }
    #[inline(always)]
    fn set_original(&self, key: &FlowKey, entry: &Original) -> bool {
        flow_table::set_index(key, entry)
    }
    #[inline(always)]
    fn vip_flow(&self, key: &FlowKey) -> Option<VipFlow> {
        flow_table::get(key).copied()
    }
    #[inline(always)]
    fn set_vip_flow(&self, key: &FlowKey, entry: &VipFlow) -> bool {
        flow_table::set(key, entry)
    }
    #[inline(always)]
    fn update_conntrack(&self, key: &FlowKey, entry: &Conntrack) {
        flow_table::update(key, entry);
    }
    #[inline(always)]
    fn update_vip_flow(&self, key: &FlowKey, entry: &VipFlow) {
        flow_table::update(key, entry);
    }
    #[inline(always)]
    fn fragment(&self, key: &FragmentKey) -> Option<Fragment> {
        // SAFETY: copied at once.
        unsafe { FRAGMENTS4.get(key) }.copied()
    }
    #[inline(always)]
    fn set_fragment(&self, key: &FragmentKey, first: &Fragment) -> bool {
        FRAGMENTS4.insert(key, first, 0).is_ok()
    }
    #[inline(always)]
    fn is_in_range(&self, frontend_id: u32, client_ip_be: u32) -> bool {
        RANGES4.get(&Key::new(64, RangeKey { frontend_id, client_ip_be })).is_some()
    }
    #[inline(always)]
    fn may_be_blocked(&self, client_ip_be: u32) -> bool {
        blocks::is_set(leading_bit(client_ip_be))
    }
    #[inline(always)]
    fn is_blocked(&self, client_ip_be: u32) -> bool {
        blocks::hits_block(client_ip_be) != 0
    }
}
impl Tables for Maps {
    #[inline(always)]
    fn host(&self) -> Option<&Host> {
        HOST.get(0).filter(|h| h.abi_version != 0)
    }
    #[inline(always)]
    fn endpoint(&self, ifindex: u32) -> Option<Endpoint> {
        // SAFETY: copied at once.
        unsafe { ENDPOINTS.get(ifindex) }.copied()
    }
    #[inline(always)]
    fn node(&self, node_underlay_ip_be: u32) -> Option<Node> {
        // SAFETY: copied at once.
        unsafe { NODES.get(node_underlay_ip_be) }.copied()
    }
    #[inline(always)]
    fn node_address(&self, node_id: u16) -> Option<u32> {
        // SAFETY: copied at once.
        unsafe { NODE_ADDRESSES.get(u32::from(node_id)) }.copied()
    }
    #[inline(always)]
    fn local_id(&self, endpoint_id: u32) -> Option<LocalKey> {
        // SAFETY: copied at once.
        unsafe { LOCAL_IDS.get(endpoint_id) }.copied()
    }
    #[inline(always)]
    fn frontend(&self, key: &FrontendKey) -> Option<Frontend> {
        // SAFETY: copied at once.
        unsafe { FRONTENDS4.get(key) }.copied()
    }
    #[inline(always)]
    fn is_published(&self, proto: u8, port: u16) -> bool {
        let word = published_word(proto, port).and_then(|i| PUBLISHED.get(i));
        word.is_some_and(|w| w & published_bit(port) != 0)
    }
    #[inline(always)]
    fn backend(&self, backend_id: u32) -> Option<Backend> {
        BACKENDS.get(backend_id).copied()
    }
    #[inline(always)]
    fn list_member(&self, position: u32) -> Option<u32> {
        LISTS.get(position).copied()
    }
    #[inline(always)]
    fn ring_slot(&self, position: u32) -> Option<RingSlot> {
        RINGS.get(position).copied()
    }
    #[inline(always)]
    fn is_owner(&self, key: &OwnerKey) -> bool {
        // SAFETY: only asked whether it is there.
        unsafe { OWNERS.get(key) }.is_some()
    }
    #[inline(always)]
    fn local_member(&self, key: &LocalsKey) -> Option<u32> {
        // SAFETY: copied at once.
        unsafe { LOCALS.get(key) }.copied()
    }
    #[inline(always)]
    fn is_served(&self, key: &ServedKey) -> bool {
        // SAFETY: only asked whether it is there.
        unsafe { SERVED.get(key) }.is_some()
    }
    #[inline(always)]
    fn is_outbound(&self, key: &FlowKey) -> bool {
        // SAFETY: the value is not read.
        unsafe { OUTBOUND4.get(key) }.is_some()
    }
    #[inline(always)]
    fn has_vip_flows(&self, endpoint_id: u32) -> bool {
        VIPUSERS.get(endpoint_id & (VIP_USERS - 1)).is_some_and(|v| *v != 0)
    }
    #[inline(always)]
    fn set_has_vip_flows(&self, endpoint_id: u32) {
        if let Some(v) = VIPUSERS.get_ptr_mut(endpoint_id & (VIP_USERS - 1)) {
            // SAFETY: one aligned word; every writer writes 1.
            unsafe { *v = 1 }
        }
    }
    #[inline(always)]
    fn may_answer(&self, per_tick: u32) -> bool {
        let Some(cell) = ANSWERS.get_ptr_mut(0) else { return false };
        // SAFETY: this CPU's cell; programs do not nest on one CPU.
        let (may, next) = answered(unsafe { *cell }, self.tick(), per_tick);
        // SAFETY: as above.
        unsafe { *cell = next };
        may
    }
    #[inline(always)]
    fn rescue(&self, ip_be: u32) -> Option<Rescue> {
        // SAFETY: copied at once.
        unsafe { RESCUES4.get(ip_be) }.copied()
    }
    #[inline(always)]
    fn asker(&self, ip_be: u32) -> Option<u32> {
        // SAFETY: copied at once.
        unsafe { names::DNS_ASKERS.get(ip_be) }.copied()
    }
    #[inline(always)]
    fn name(&self, key: &NameKey) -> Option<NameAnswer> {
        // SAFETY: copied at once.
        unsafe { names::DNS_NAMES.get(key) }.copied()
    }
    #[inline(always)]
    fn name_into(&self, key: &NameKey, to: &mut NameAnswer) -> Option<()> {
        names::copy(key, to)
    }
    #[inline(always)]
    fn zone(&self) -> Option<Zone> {
        names::DNS_ZONE.get(0).copied()
    }
    #[inline(always)]
    fn random(&self) -> u32 {
        // SAFETY: no arguments.
        unsafe { bpf_get_prandom_u32() }
    }
    #[inline(always)]
    fn client(&self, key: ClientKey) -> Option<Affinity> {
        remembered::set_of(key)?.get(key)
    }
    #[inline(always)]
    fn set_client(&self, key: ClientKey, entry: &Affinity) {
        remembered::put(key, entry);
    }
    #[inline(always)]
    fn affinity(&self, key: &AffinityKey) -> Option<Affinity> {
        // SAFETY: copied at once.
        unsafe { AFFINITY.get(key) }.copied()
    }
    #[inline(always)]
    fn set_affinity(&self, key: &AffinityKey, entry: &Affinity) -> bool {
        AFFINITY.insert(key, entry, 0).is_ok()
    }
    #[inline(always)]
    fn open_flows(&self, backend_id: u32) -> i64 {
        // SAFETY: copied at once; an aligned word.
        unsafe { OPEN_FLOWS.get(backend_id) }.copied().unwrap_or(0)
    }
    #[inline(always)]
    fn adaptive_hash(&self, frontend: &Frontend, port_be: u16, is_v6: bool, random: u32) -> u32 {
        let ports_be = u32::from(frontend.target_port_be) << 16 | u32::from(port_be);
        load::adaptive_hash(frontend.list_base, frontend.list_count, ports_be, is_v6.into(), random)
    }
    #[inline(always)]
    fn admits(&self, budget: Budget, id: u32, cost_ns: u32) -> bool {
        let Some(due_ns) = ADMISSION.get_ptr_mut(cell(budget, id)) else { return true };
        // SAFETY: this CPU's cell; programs do not nest on one CPU. No arguments.
        unsafe { admits(&mut *due_ns, bpf_ktime_get_boot_ns(), cost_ns) }
    }
    #[inline(always)]
    fn admits_fairly(&self, key: SourceKey, cost_ns: u32) -> bool {
        let Some(due_ns) = ADMISSION.get_ptr_mut(cell(Budget::Frontend, key.frontend_id)) else { return true };
        // SAFETY: as in admits().
        source_set(key)
            .is_none_or(|set| unsafe { set.admits_fairly(key, &mut *due_ns, bpf_ktime_get_boot_ns(), cost_ns) })
    }
    #[inline(always)]
    fn is_within_rate(&self, key: SourceKey, rate: u32) -> bool {
        takes_from_rate(key.client_be, key.frontend_id, key.kind, rate) != 0
    }
    #[inline(always)]
    fn count_blocked(&self, key: SourceKey) {
        if let Some(set) = source_set(key) {
            set.count_blocked(key, self.cached_tick());
        }
    }
    #[inline(always)]
    fn tick(&self) -> u32 {
        // SAFETY: no arguments.
        tick(unsafe { bpf_ktime_get_boot_ns() })
    }
    #[inline(always)]
    fn cached_tick(&self) -> u32 {
        // VERIFIER: the cell is never missing, but a constant for that case would repeat the rest of the program.
        clock::now().map_or_else(|| self.tick(), |now| now.tick)
    }
    #[inline(always)]
    fn count(&self, counter: Counter) {
        add(counter.index());
    }
    #[inline(always)]
    fn traffic(&self, cell: u32, bytes: u32) {
        if let Some(t) = TRAFFIC.get_ptr_mut(cell) {
            // SAFETY: this CPU's cell, as in add().
            unsafe {
                (*t).packets += 1;
                (*t).bytes += u64::from(bytes);
            }
        }
    }
    #[inline(always)]
    fn flow_began(&self, cell: u32) {
        if let Some(t) = TRAFFIC.get_ptr_mut(cell) {
            // SAFETY: this CPU's cell, as in add().
            unsafe { (*t).flows += 1 }
        }
    }
    #[inline(always)]
    fn flow_failed(&self, cell: u32, why: Failure) {
        if let Some(failed) = FAILURES.get_ptr_mut(failure_index(cell, why)) {
            open::add(failed.cast(), 1);
        }
    }
    #[inline(always)]
    fn count_drop(&self, reason: DropReason) {
        add(reason.index());
    }
}

#[inline(always)]
fn source_set(key: SourceKey) -> Option<&'static mut SourceSet> {
    // SAFETY: an element of an array that outlives the program. Other CPUs write it too, and every bit pattern is valid.
    SOURCES.get_ptr_mut(key.set_index(HOST.get(0)?.hash_seed)).map(|set| unsafe { &mut *set })
}

/// [`Tables::is_within_rate`] as 0 or 1. VERIFIER: a global function, so its paths do not multiply the caller's.
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn takes_from_rate(client_be: u64, frontend_id: u32, kind: u32, rate: u32) -> u32 {
    let key = SourceKey::new(client_be, frontend_id, kind);
    // SAFETY: no arguments.
    u32::from(source_set(key).is_none_or(|set| set.is_within_rate(key, unsafe { bpf_ktime_get_boot_ns() }, rate)))
}

/// For the socket hooks, which have no packet.
#[inline(always)]
pub fn count(counter: Counter) {
    add(counter.index());
}

#[inline(always)]
fn add(index: u32) {
    if let Some(c) = COUNTERS.get_ptr_mut(index) {
        // SAFETY: this CPU's cell; programs do not nest on one CPU.
        unsafe { *c += 1 }
    }
}
