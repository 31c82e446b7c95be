//! The IPv6 half of [`crate::bpf::maps`].

use crate::bpf::{
    blocks, flow_table,
    maps::{LAZY, Maps},
    tell,
};
use aya_ebpf::{
    btf_maps::{HashMap, LpmTrie, LruHashMap, PerCpuArray, lpm_trie::Key},
    macros::btf_map,
};
use remuda_abi::{
    addr::Ip6,
    block::{leading_bit, site_bit},
    endpoint::{Local, LocalKey},
    event::EventKind,
    flow::{Conntrack, FlowKey, Fragment, FragmentKey, Original, VipFlow},
    policy::{RangeKey, range_prefix_len},
    route::Route,
};
use remuda_ebpf::{
    ipv6::V6,
    tables::*,
    width::{V4, Width},
};

/// An IPv6 address of a host, or an external one -> whose it is. Written by the agent.
#[btf_map]
static HOSTS6: HashMap<LocalKey<Ip6>, Route, 16384, LAZY> = HashMap::new();
/// As their namesakes above, for IPv6.
#[btf_map]
static FRAGMENTS6: LruHashMap<FragmentKey<Ip6>, Fragment, 1024> = LruHashMap::new();
#[btf_map]
static RANGES6: LpmTrie<RangeKey<Ip6>, u32, 32768> = LpmTrie::new();

impl Addresses<V6> for Maps {
    #[inline(always)]
    fn tell(&self, kind: EventKind, key: &FlowKey<Ip6>) {
        tell::flow(kind, key);
    }
    #[inline(always)]
    fn local(&self, vni: u32, ip_be: Ip6) -> Option<Local> {
        let ip_be = V6::inside(self.host()?, ip_be)?;
        Addresses::<V4>::local(self, vni, ip_be)
    }
    #[inline(always)]
    fn route(&self, vni: u32, ip_be: Ip6) -> Option<Route> {
        // VERIFIER: no early return, which would bypass `known`.
        let found = match self.host().and_then(|host| V6::inside(host, ip_be)) {
            Some(ip_be) => Some(inside6(Addresses::<V4>::route(self, vni, ip_be))),
            // SAFETY: copied at once.
            None => unsafe { HOSTS6.get(LocalKey { vni, ip_be }) }.copied(),
        };
        known(found.unwrap_or_default())
    }
    #[inline(always)]
    fn conntrack(&self, key: &FlowKey<Ip6>) -> Option<Conntrack<Ip6>> {
        flow_table::get(passing(key)?).copied()
    }
    #[inline(always)]
    fn set_conntrack(&self, key: &FlowKey<Ip6>, entry: &Conntrack<Ip6>) -> bool {
        passing(key).zip(passing_value(entry)).is_some_and(|(k, e)| flow_table::set(k, e))
    }
    #[inline(always)]
    fn original(&self, key: &FlowKey<Ip6>) -> Option<Original<Ip6>> {
        flow_table::get(passing(key)?).copied()
    }
    #[inline(always)]
    fn set_original(&self, key: &FlowKey<Ip6>, entry: &Original<Ip6>) -> bool {
        passing(key).zip(passing_value(entry)).is_some_and(|(k, e)| flow_table::set_index(k, e))
    }
    #[inline(always)]
    fn vip_flow(&self, key: &FlowKey<Ip6>) -> Option<VipFlow<Ip6>> {
        flow_table::get(passing(key)?).copied()
    }
    #[inline(always)]
    fn set_vip_flow(&self, key: &FlowKey<Ip6>, entry: &VipFlow<Ip6>) -> bool {
        passing(key).zip(passing_value(entry)).is_some_and(|(k, e)| flow_table::set(k, e))
    }
    #[inline(always)]
    fn update_conntrack(&self, key: &FlowKey<Ip6>, entry: &Conntrack<Ip6>) {
        if let Some((key, entry)) = passing(key).zip(passing_value(entry)) {
            flow_table::update(key, entry);
        }
    }
    #[inline(always)]
    fn update_vip_flow(&self, key: &FlowKey<Ip6>, entry: &VipFlow<Ip6>) {
        if let Some((key, entry)) = passing(key).zip(passing_value(entry)) {
            flow_table::update(key, entry);
        }
    }
    #[inline(always)]
    fn fragment(&self, key: &FragmentKey<Ip6>) -> Option<Fragment> {
        // SAFETY: copied at once.
        unsafe { FRAGMENTS6.get(passing(key)?) }.copied()
    }
    #[inline(always)]
    fn set_fragment(&self, key: &FragmentKey<Ip6>, first: &Fragment) -> bool {
        passing(key).is_some_and(|k| FRAGMENTS6.insert(k, first, 0).is_ok())
    }
    #[inline(always)]
    fn is_in_range(&self, frontend_id: u32, client_ip_be: Ip6) -> bool {
        let client = Ranged { prefix_len: range_prefix_len(128), key: RangeKey { frontend_id, client_ip_be } };
        let Some(client) = passing(&client) else { return false };
        // SAFETY: the same two fields in the same places.
        RANGES6.get(unsafe { &*core::ptr::from_ref(client).cast::<Key<RangeKey<Ip6>>>() }).is_some()
    }
    #[inline(always)]
    fn may_be_blocked(&self, client_ip_be: Ip6) -> bool {
        let [first_be, ..] = client_ip_be.words_be();
        blocks::is_set(site_bit(client_ip_be)) || blocks::is_set(leading_bit(first_be))
    }
    #[inline(always)]
    fn is_blocked(&self, client_ip_be: Ip6) -> bool {
        blocks::hits6(client_ip_be)
    }
}

/// RANGES6's keys, but aligned: the others are written byte by byte wherever LLVM does not see where they lie.
#[repr(C)]
#[derive(Clone, Copy)]
struct Ranged {
    prefix_len: u32,
    key: RangeKey<Ip6>,
}
const _: () = assert!(size_of::<Ranged>() == size_of::<Key<RangeKey<Ip6>>>());

/// What is handed to a helper by address lies in memory. IPv6 keys and entries lie here instead of on the stack, whose
/// 512 bytes they would fill.
#[btf_map]
static KEY6: PerCpuArray<FlowKey<Ip6>, 1> = PerCpuArray::new();
#[btf_map]
static ENTRY6: PerCpuArray<Conntrack<Ip6>, 1> = PerCpuArray::new();

#[inline(always)]
pub fn passing<K: Copy + 'static>(key: &K) -> Option<&'static K> {
    const { assert!(size_of::<K>() <= size_of::<FlowKey<Ip6>>() && align_of::<K>() <= 4) };
    // SAFETY: this CPU's cell, and there is room for it.
    unsafe { put(KEY6.get_ptr_mut(0)?.cast(), key) }
}
#[inline(always)]
fn passing_value<T: Copy + 'static>(entry: &T) -> Option<&'static T> {
    const { assert!(size_of::<T>() <= size_of::<Conntrack<Ip6>>() && align_of::<T>() <= 4) };
    // SAFETY: as above.
    unsafe { put(ENTRY6.get_ptr_mut(0)?.cast(), entry) }
}
/// # Safety
/// `to` is this CPU's cell, and as large.
#[inline(always)]
unsafe fn put<T: Copy + 'static>(to: *mut T, value: &T) -> Option<&'static T> {
    // SAFETY: programs do not nest on one CPU, and it is read before the next write.
    unsafe {
        *to = *value;
        Some(&*to)
    }
}

/// VERIFIER: of an Option that may be nothing LLVM keeps the other half, too, which the verifier refuses as never
/// written. Taken apart and put together behind its back, both halves always are. No kind of route is 0.
#[inline(always)]
fn known(route: Route) -> Option<Route> {
    let mut word = u64::from(route.kind) | u64::from(route.node_id) << 16 | u64::from(route.node_underlay_ip_be) << 32;
    // SAFETY: changes nothing. (An empty one would give two lines to one instruction, which the kernel refuses.)
    unsafe { core::arch::asm!("{0} = {0}", inout(reg) word, options(nomem, nostack, preserves_flags)) };
    let route = Route { kind: word as u16, node_id: (word >> 16) as u16, node_underlay_ip_be: (word >> 32) as u32 };
    (word != 0).then_some(route)
}
