//! The maps that count the outcomes of connections per backend. Layouts and rules: [`remuda_abi::outcome`].

use crate::bpf::{
    maps::{LAZY, Maps, count},
    open::add,
};
use aya_ebpf::{bindings::BPF_NOEXIST, btf_maps::HashMap, helpers::generated::bpf_ktime_get_boot_ns, macros::btf_map};
use remuda_abi::{counter::Counter, outcome::*};
use remuda_ebpf::tables::OutcomeTables;

/// Backend address -> the first value of its entries in OUTCOMES. Written by the agent; full: the agent reports it.
#[btf_map]
static WATCHED: HashMap<u32, Outcomes, { WATCHED_MAX }, LAZY> = HashMap::new();
/// Backend address and port -> counts. Written by the programs, and removed by the agent; full: counted, and not recorded.
#[btf_map]
static OUTCOMES: HashMap<OutcomeKey, Outcomes, { OUTCOMES_MAX }, LAZY> = HashMap::new();

impl OutcomeTables for Maps {
    #[inline(always)]
    fn is_avoided(&self, key: &OutcomeKey) -> bool {
        // SAFETY: a live map value.
        entry(key).is_some_and(|outcomes| unsafe { (*outcomes).is_avoided(now_ns()) })
    }
    #[inline(always)]
    fn note_outcome(&self, key: &OutcomeKey, outcome: Outcome) {
        let outcomes = if matches!(outcome, Outcome::Began) { entry_or_new(key) } else { entry(key) };
        if let Some(outcomes) = outcomes {
            note(outcomes, outcome);
        }
    }
}

#[inline(always)]
pub fn entry(key: &OutcomeKey) -> Option<*mut Outcomes> {
    OUTCOMES.get_ptr_mut(key)
}

/// `None` if the address is not watched.
#[inline(always)]
pub fn entry_or_new(key: &OutcomeKey) -> Option<*mut Outcomes> {
    // VERIFIER: the value is copied from map to map, because the packet programs have no stack for it.
    // SAFETY: only the kernel reads it.
    let first = unsafe { WATCHED.get(&key.ip_be) }?;
    if let Some(outcomes) = entry(key) {
        return Some(outcomes);
    }
    // Another CPU may have been faster.
    let _ = OUTCOMES.insert(key, first, BPF_NOEXIST.into());
    let outcomes = entry(key);
    if outcomes.is_none() {
        count(Counter::OutcomesNotRecorded);
    }
    outcomes
}

#[inline(always)]
pub fn note(outcomes: *mut Outcomes, outcome: Outcome) {
    // SAFETY: a live map value. Totals are added atomically, and the other fields tolerate a lost update.
    unsafe {
        match outcome {
            Outcome::Began => (*outcomes).begin(now_ns()),
            Outcome::Accepted => {
                add((&raw mut (*outcomes).accepted).cast(), 1);
                (*outcomes).recover();
            }
            Outcome::Refused => {
                add((&raw mut (*outcomes).refused).cast(), 1);
                (*outcomes).refusals = (*outcomes).refusals.saturating_add(1);
            }
            Outcome::Unanswered => add((&raw mut (*outcomes).unanswered).cast(), 1),
            Outcome::Reset => add((&raw mut (*outcomes).reset).cast(), 1),
        }
    }
}

#[inline(always)]
fn now_ns() -> u64 {
    // SAFETY: no arguments.
    unsafe { bpf_ktime_get_boot_ns() }
}
