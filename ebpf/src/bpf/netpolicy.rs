//! The maps of network policy. Tries take no memory while they are empty. The allowed flows are in [`flow_table`].

use crate::bpf::{
    connections,
    flow_table::{self, Allowed},
    maps::Maps,
    policy_cache,
};
use aya_ebpf::{
    btf_maps::{Array, LpmTrie, PerCpuArray, lpm_trie::Key},
    helpers::generated::bpf_ktime_get_coarse_ns,
    macros::btf_map,
};
use core::marker::PhantomData;
use remuda_abi::{
    addr::Ip6,
    connection::ConnectionKey,
    flow::tick,
    netpolicy::{IDENTITIES_MAX, Identity, PolicyFlow, PolicyFlowKey, RULE_KEY_BITS, RULES_MAX, RuleKey, Ruling},
};
use remuda_ebpf::{
    ipv6::V6,
    tables::{PolicyFlows, PolicyTables},
    width::V4,
};

/// Overlay address or VIP -> its identity. Written by the agent.
#[btf_map]
static POLICY_IDS: LpmTrie<u32, Identity, { IDENTITIES_MAX }> = LpmTrie::new();
/// Table and peer -> class; table, class and port -> ruling. Written by the agent; full: what is missing is denied.
#[btf_map]
static POLICY_RULES: LpmTrie<RuleKey, u64, { RULES_MAX }> = LpmTrie::new();
/// 0 -> a number that the agent raises after each change.
#[btf_map]
static POLICY_EPOCH: Array<u32, 1> = Array::new();
/// 0 -> what `policy_decide` leaves for `policy_check`.
#[btf_map]
static POLICY_VERDICT: PerCpuArray<[u32; 2], 1> = PerCpuArray::new();

impl PolicyFlows<V4> for Maps {
    #[inline(always)]
    fn widen(ip_be: u32) -> Ip6 {
        Ip6::of_words_be([ip_be, 0, 0, 0])
    }
    #[inline(always)]
    fn policy_flow(&self, key: &PolicyFlowKey) -> Option<PolicyFlow> {
        flow_table::get::<Allowed<V4>>(key).map(|entry| entry.0)
    }
    #[inline(always)]
    fn set_policy_flow(&self, key: &PolicyFlowKey, entry: &PolicyFlow) -> bool {
        flow_table::set(key, &Allowed::<V4>(*entry, PhantomData))
    }
    #[inline(always)]
    fn update_policy_flow(&self, key: &PolicyFlowKey, entry: &PolicyFlow) {
        flow_table::update(key, &Allowed::<V4>(*entry, PhantomData));
    }
    #[inline(always)]
    fn cached_flow(&self, key: &PolicyFlowKey, epoch: u32) -> Option<u32> {
        policy_cache::place4(key, epoch)?.get()
    }
    #[inline(always)]
    fn cache_flow(&self, key: &PolicyFlowKey, epoch: u32, value: u32) {
        if let Some(place) = policy_cache::place4(key, epoch) {
            place.put(value);
        }
    }
}

impl PolicyFlows<V6> for Maps {
    #[inline(always)]
    fn widen(ip_be: Ip6) -> Ip6 {
        ip_be
    }
    #[inline(always)]
    fn policy_flow(&self, key: &PolicyFlowKey<Ip6>) -> Option<PolicyFlow> {
        flow_table::get::<Allowed<V6>>(key).map(|entry| entry.0)
    }
    #[inline(always)]
    fn set_policy_flow(&self, key: &PolicyFlowKey<Ip6>, entry: &PolicyFlow) -> bool {
        flow_table::set(key, &Allowed::<V6>(*entry, PhantomData))
    }
    #[inline(always)]
    fn update_policy_flow(&self, key: &PolicyFlowKey<Ip6>, entry: &PolicyFlow) {
        flow_table::update(key, &Allowed::<V6>(*entry, PhantomData));
    }
    #[inline(always)]
    fn cached_flow(&self, key: &PolicyFlowKey<Ip6>, epoch: u32) -> Option<u32> {
        policy_cache::place6(key, epoch)?.get()
    }
    #[inline(always)]
    fn cache_flow(&self, key: &PolicyFlowKey<Ip6>, epoch: u32, value: u32) {
        if let Some(place) = policy_cache::place6(key, epoch) {
            place.put(value);
        }
    }
}

impl PolicyTables for Maps {
    #[inline(always)]
    fn identity(&self, ip_be: u32) -> Option<Identity> {
        POLICY_IDS.get(&Key::new(32, ip_be)).copied()
    }
    #[inline(always)]
    fn rule(&self, key: &RuleKey) -> u64 {
        POLICY_RULES.get(&Key::new(RULE_KEY_BITS, *key)).copied().unwrap_or(0)
    }
    #[inline(always)]
    fn policy_epoch(&self) -> u32 {
        POLICY_EPOCH.get(0).copied().unwrap_or(0)
    }
    #[inline(always)]
    fn policy_tick(&self) -> u32 {
        // SAFETY: no arguments.
        tick(unsafe { bpf_ktime_get_coarse_ns() })
    }
    #[inline(always)]
    fn record_ruling(&self, key: &ConnectionKey, ruling: Ruling) {
        connections::ruling(key, ruling);
    }
    #[inline(always)]
    fn leave_verdict(&self, verdict: [u32; 2]) {
        if let Some(cell) = POLICY_VERDICT.get_ptr_mut(0) {
            // SAFETY: this CPU's cell; programs do not nest on one CPU.
            unsafe { *cell = verdict }
        }
    }
    #[inline(always)]
    fn left_verdict(&self) -> Option<[u32; 2]> {
        POLICY_VERDICT.get(0).copied()
    }
}
