//! The balancer's maps as an agent before this one left them.

use std::collections::BTreeSet;
use std::net::SocketAddrV4;

use aya::Pod;
use aya::maps::IterableMap;
use remuda_abi::frontend::{
    BACKEND_DRAINING, BACKEND_HOST_NETWORK, Backend as BackendValue, FRONTEND_BOUND, FRONTEND_BY_PORT, FRONTEND_DSR,
    FRONTEND_ELSEWHERE, FRONTEND_FIREWALL, FRONTEND_HERE, FRONTEND_OFF_OVERLAY, FRONTEND_RANGES,
    Frontend as FrontendValue, FrontendKey as KeyValue, OwnerKey, Policy,
};
use remuda_agent_model::action::{Backend, Frontend, FrontendKey, FrontendSettings};

use super::balance::{Balance, is_served_outside};
use super::keys::key_of;
use super::rings::{Rings, Told};
use crate::bpf::entries::ip_of;
use crate::bpf::maps::{Maps, Raw};
use crate::bpf::{self, batch};
use crate::error::{Attempt, KernelError};

/// Reads everything into an empty `balance`.
pub(crate) fn adopt(maps: &Maps, balance: &mut Balance) -> Result<(), KernelError> {
    let vni = maps.host.get(&0, 0).attempt(|| "read map HOST")?.0.vni;
    let backends: Vec<Raw<BackendValue>> =
        bpf::read_array(maps.backends.map().fd(), 0, capacity(&maps.backends)?).attempt(|| "read map BACKENDS")?;
    for (id, value) in backends.iter().enumerate().filter(|(_, value)| value.0.ip_be != 0) {
        balance.held.put_backend(&backend(id as u32, &value.0), value.0.flags);
    }
    let lists: Vec<u32> =
        bpf::read_array(maps.lists.map().fd(), 0, capacity(&maps.lists)?).attempt(|| "read map LISTS")?;
    let frontends: Vec<(Raw<KeyValue>, Raw<FrontendValue>)> =
        batch::all(maps.frontends4.map().fd()).attempt(|| "read map FRONTENDS4")?;
    let (mut ids, mut ranges) = (BTreeSet::new(), balance.ranges.clone());
    for (key, value) in &frontends {
        let is_whole = balance.lists.adopt(value.0.list_base, value.0.list_count)
            & balance.regions.adopt(value.0.ring_base, value.0.ring_slots);
        ids.insert(value.0.id);
        // What makes no sense is not known, and so written again.
        if is_whole && key.0.vni == vni {
            let mut found = frontend(&key.0, &value.0, &lists, &balance.rings);
            if value.0.flags & FRONTEND_RANGES != 0 {
                found.settings.ranges = ranges.remove(&value.0.id).unwrap_or_default();
            }
            balance.held.put_frontend(&found, value.0);
        }
    }
    balance.rings.retain(&ids);
    let owners: Vec<(Raw<OwnerKey>, u32)> = batch::all(maps.owners.map().fd()).attempt(|| "read map OWNERS")?;
    owners.into_iter().for_each(|(key, _)| balance.held.add_owner(key.0));
    Ok(())
}

/// How many entries the map has room for: one that was pinned before may differ from what this agent would make.
pub(crate) fn capacity<K: Pod, V: Pod>(map: &impl IterableMap<K, V>) -> Result<u32, KernelError> {
    map.map().info().map(|info| info.max_entries()).attempt(|| "read the size of a map")
}

pub(super) fn backend(id: u32, value: &BackendValue) -> Backend {
    Backend {
        id,
        endpoint_id: value.endpoint_id,
        ip: ip_of(value.ip_be),
        port: u16::from_be(value.port_be),
        node_id: value.node_id,
        node_underlay_ip: ip_of(value.node_underlay_ip_be),
        host_network: value.flags & BACKEND_HOST_NETWORK != 0,
        draining: value.flags & BACKEND_DRAINING != 0,
    }
}

/// `lists` is all of map LISTS.
fn frontend(key: &KeyValue, value: &FrontendValue, lists: &[u32], rings: &Rings) -> Frontend {
    let key = key_of(key, value);
    let Told { draining, silent, fleet: ring } =
        if is_served_outside(key) { rings.told(value.id) } else { Told::default() };
    Frontend {
        key,
        by_port: value.flags & FRONTEND_BY_PORT != 0,
        id: value.id,
        target_port: u16::from_be(value.target_port_be),
        backends: members(value, lists).to_vec(),
        draining,
        silent,
        ring,
        settings: FrontendSettings {
            policy: Policy::of(value.policy),
            affinity_s: value.affinity_s,
            dsr: value.flags & FRONTEND_DSR != 0,
            ranges: Vec::new(),
            client_rate: value.client_rate,
            host_ip: (value.flags & FRONTEND_BOUND != 0).then(|| ip_of(value.host_ip_be)),
            host_firewall: value.flags & FRONTEND_FIREWALL != 0,
            // A frontend that has these is written once more, with the same result.
            outside: None,
            dedicated6: None,
            wakes: value.flags & remuda_abi::frontend::FRONTEND_WAKES != 0,
            waits_at: (value.vip_be != 0)
                .then(|| SocketAddrV4::new(ip_of(value.vip_be), u16::from_be(value.vip_port_be))),
            port_handover: super::port_handover::step(value.flags),
            is_elsewhere: value.flags & FRONTEND_ELSEWHERE != 0,
            is_off_overlay: value.flags & FRONTEND_OFF_OVERLAY != 0,
            is_local: value.flags & FRONTEND_HERE != 0 && !matches!(key, FrontendKey::HostPort { .. }),
        },
    }
}

/// Who is in a frontend's list; nobody if it is said to be outside of the map.
pub(super) fn members<'a>(value: &FrontendValue, lists: &'a [u32]) -> &'a [u32] {
    let base = value.list_base as usize;
    lists.get(base..base.saturating_add(value.list_count as usize)).unwrap_or_default()
}
