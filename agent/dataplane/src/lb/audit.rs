//! Whether the balancer's maps still hold what was written: looked at in slices, beside everything else, because
//! somebody may change or empty them behind our back. What differs is forgotten, so that it is planned and written again.

use std::collections::HashSet;
use std::time::Instant;

use aya::maps::IterableMap;
use remuda_abi::frontend::{Backend as BackendValue, Frontend as FrontendValue, FrontendKey as KeyValue};
use remuda_agent_model::action::FrontendKey;

use super::balance::release;
use super::keys::{key_of, key_value};
use super::state::LbState;
use super::{adopt, clients, ports};
use crate::bpf;
use crate::bpf::maps::Raw;
use crate::error::{Attempt, KernelError};

/// Entries looked at in one slice: a millisecond of work.
const SLICE: u32 = 4096;

/// How far it has come.
#[derive(Default)]
pub(crate) enum Audit {
    #[default]
    Backends,
    BackendsFrom(u32),
    Frontends {
        place: bpf::Place,
        lists: Vec<u32>,
        seen: HashSet<FrontendKey>,
    },
}

/// One slice. Returns what was found to differ, in words, and whether there is more to look at.
pub(crate) fn step(kernel: &mut LbState) -> Result<(Vec<String>, bool), KernelError> {
    match std::mem::take(kernel.audit) {
        Audit::Backends => backends(kernel, 0),
        Audit::BackendsFrom(id) => backends(kernel, id),
        Audit::Frontends { place, lists, seen } => frontends(kernel, place, lists, seen),
    }
}

/// Those we know from `first` on: nobody is led to others.
fn backends(kernel: &mut LbState, first: u32) -> Result<(Vec<String>, bool), KernelError> {
    let held = kernel.balance.held.backends();
    let ids: Vec<u32> = held.keys_from(&first).take_while(|id| **id - first < SLICE).copied().collect();
    let next = held.keys_from(&(first.saturating_add(SLICE))).next().copied();
    let mut differing = Vec::new();
    if let (Some(low), Some(high)) = (ids.first().copied(), ids.last().copied()) {
        let values: Vec<Raw<BackendValue>> =
            bpf::read_array(kernel.maps.backends.map().fd(), low, high - low + 1).attempt(|| "read map BACKENDS")?;
        let differs = |id: &u32| {
            let value = values.get((*id - low) as usize).filter(|value| value.0.ip_be != 0);
            value.map(|value| adopt::backend(*id, &value.0)).as_ref() != held.get(id)
        };
        differing.extend(ids.into_iter().filter(differs));
    }
    for id in &differing {
        kernel.balance.held.remove_backend(*id);
    }
    *kernel.audit = match next {
        Some(next) => Audit::BackendsFrom(next),
        None => Audit::Frontends { place: bpf::Place::default(), lists: lists(kernel)?, seen: HashSet::new() },
    };
    Ok((differing.iter().map(|id| format!("backend {id}")).collect(), true))
}

/// As much of map LISTS as is used.
fn lists(kernel: &LbState) -> Result<Vec<u32>, KernelError> {
    match kernel.balance.lists.end() {
        0 => Ok(Vec::new()),
        end => bpf::read_array(kernel.maps.lists.map().fd(), 0, end).attempt(|| "read map LISTS"),
    }
}

fn frontends(
    kernel: &mut LbState,
    place: bpf::Place,
    lists: Vec<u32>,
    mut seen: HashSet<FrontendKey>,
) -> Result<(Vec<String>, bool), KernelError> {
    let vni = kernel.maps.vni()?;
    let (found, next) =
        bpf::read_batch::<Raw<KeyValue>, Raw<FrontendValue>>(kernel.maps.frontends4.map().fd(), place, SLICE)
            .attempt(|| "read map FRONTENDS4")?;
    kernel.balance.ranges = clients::observed_ranges(kernel.maps);
    let mut suspects = Vec::new();
    for (key, value) in found.into_iter().filter(|(key, _)| key.0.vni == vni) {
        let key = key_of(&key.0, &value.0);
        seen.insert(key);
        let is_as_written = kernel.balance.held.value(key) == Some(value.0)
            && kernel.balance.held.frontends().get(&key).is_some_and(|f| {
                f.backends == adopt::members(&value.0, &lists)
                    && kernel.balance.xdp_ports.knows(f, &value.0)
                    && clients::are_those(&kernel.balance.ranges, f)
            });
        if !is_as_written {
            suspects.push(key);
        }
    }
    if next.is_none() {
        suspects.extend(kernel.balance.held.frontends().keys().filter(|key| !seen.contains(key)));
    }
    let differing: Vec<FrontendKey> = suspects.into_iter().filter(|key| differs(kernel, vni, *key)).collect();
    for key in &differing {
        forget(kernel, vni, *key)?;
    }
    let is_more = next.is_some();
    if let Some(place) = next {
        *kernel.audit = Audit::Frontends { place, lists, seen };
    }
    Ok((differing.iter().map(|key| format!("frontend {key}")).collect(), is_more))
}

/// Looked at by itself: it may have been written since the slice, or since the lists were read.
fn differs(kernel: &LbState, vni: u32, key: FrontendKey) -> bool {
    let held = kernel.balance.held.value(key);
    let value = kernel.maps.frontends4.get(&Raw(key_value(vni, key)), 0).ok().map(|value| value.0);
    let (Some(value), true) = (value, value == held) else { return value != held };
    let is_listed = |(at, id): (usize, &u32)| {
        kernel.maps.lists.get(&(value.list_base + at as u32), 0).is_ok_and(|member| member == *id)
    };
    let frontend = kernel.balance.held.frontends().get(&key);
    !frontend
        .is_some_and(|f| f.backends.len() == value.list_count as usize && f.backends.iter().enumerate().all(is_listed))
        || !ports::is_published(kernel, key)
        || !frontend.is_some_and(|f| kernel.balance.xdp_ports.knows(f, &value))
        || !frontend.is_some_and(|f| clients::are_those(&kernel.balance.ranges, f))
}

/// What we wrote is gone; what stands there instead is known well enough to be replaced or removed.
fn forget(kernel: &mut LbState, vni: u32, key: FrontendKey) -> Result<(), KernelError> {
    kernel.balance.xdp_ports.leave_to_tc(key);
    let former = clients::Former::of(&kernel.balance.held, key, None);
    match kernel.balance.held.remove_frontend(key) {
        Some(old) => release(kernel.balance, &old, Instant::now()),
        // Nobody of ours: whatever it leads to, it leads there no more.
        None => drop(kernel.maps.frontends4.remove(&Raw(key_value(vni, key)))),
    }
    // Whoever writes it next does not know which backends it had.
    if let Some(former) = former {
        former.mark_clients(kernel, None);
    }
    clients::remove_stale(kernel)
}
