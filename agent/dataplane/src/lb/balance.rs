//! Frontends and who serves them.
//!
//! A frontend's list (for connections from inside) and ring (for packets from outside, see [`super::rings`]) are written
//! to a free region first; then one write of the frontend's value flips both. Its former regions rest before they are
//! used again.
//!
//! Steps of one kind come together and are written in batches: all lists, then all owners, then all values. One that the
//! kernel refuses keeps back itself alone. What was written is [`super::held`] in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use aya::maps::{IterableMap, PerCpuValues};
use remuda_abi::endpoint::LocalKey;
use remuda_abi::frontend::{
    BACKEND_HOST_NETWORK, BACKEND_LOCAL, Backend as BackendValue, FRONTEND_OUTBOUND, Frontend as FrontendValue,
    OwnerKey,
};
use remuda_abi::host::{HOST_HAS_HOST_BACKENDS, Host};
use remuda_abi::names::map;
use remuda_abi::traffic::{Failure, TRAFFIC_SHARED, Traffic, failure_index};
use remuda_agent_model::action::{Backend, Frontend, FrontendKey};
use remuda_ring::Ring;

use super::arena::Arena;
use super::cells::Cells;
use super::held::Held;
use super::keys::{key_value, twin};
use super::locals::{self, Locals};
use super::refusals::Refusals;
use super::rings::Rings;
use super::stale_clients::StaleClients;
use super::tables::{Latest, Table, Tables};
use super::values::{backend_value, flags_of, for_outside};
use super::{adopt, clients, outbound, ports, state::LbState};
use crate::bpf::entries::{be, gone};
use crate::bpf::maps::{Maps, Raw};
use crate::bpf::{batch, mapped::Mapped};
use crate::error::{Attempt, KernelError};

/// What the balancer remembers of maps only this agent writes.
pub(crate) struct Balance {
    pub(crate) held: Held,
    /// Where the free parts of LISTS are, and of RINGS.
    pub(super) lists: Arena,
    pub(super) regions: Arena,
    pub(super) rings: Rings,
    /// Which cells of TRAFFIC are free.
    pub(super) cells: Cells,
    ring_map: Mapped,
    /// The size to which RINGS may grow.
    pub(crate) ring_slots_max: u32,
    pub(super) xdp_ports: ports::XdpPorts,
    /// What maps RANGES4 and RANGES6 hold, also of frontends that are not held.
    pub(super) ranges: clients::Ranges,
    pub(super) stale_clients: StaleClients,
    pub(super) locals: Locals,
    pub(crate) refusals: Refusals,
    /// When [`outbound::sweep`] last ran.
    pub(super) swept_at: Option<Instant>,
}

/// One result for each step, in order.
pub(crate) type Results = Vec<Result<(), KernelError>>;

impl Balance {
    /// Reads what an agent before this one left.
    pub(crate) fn adopt(maps: &Maps, data_dir: &Path, ring_slots_max: u32) -> Result<Balance, KernelError> {
        let ring_map = Mapped::open(maps.rings.map().fd(), adopt::capacity(&maps.rings)?)?;
        let mut balance = Balance {
            held: Held::default(),
            lists: Arena::new(adopt::capacity(&maps.lists)?),
            regions: Arena::new(ring_map.count()),
            rings: Rings::open(data_dir.join("rings")),
            cells: Cells::default(),
            ring_map,
            ring_slots_max,
            xdp_ports: ports::XdpPorts::open(maps)?,
            ranges: clients::observed_ranges(maps),
            stale_clients: StaleClients::default(),
            locals: Locals::default(),
            refusals: Refusals::default(),
            swept_at: None,
        };
        adopt::adopt(maps, &mut balance)?;
        balance.xdp_ports.mend(maps, &balance.held)?;
        balance.cells = Cells::adopt(&balance.held.cells());
        balance.locals = Locals::adopt(maps, &balance.held)?;
        Ok(balance)
    }

    pub(crate) fn ring_slots(&self) -> u32 {
        self.ring_map.count()
    }

    pub(crate) fn used_ring_slots(&self) -> u32 {
        self.regions.referenced()
    }

    /// Continues with a larger copy of RINGS.
    pub(crate) fn extend_rings(&mut self, maps: &Maps) -> Result<(), KernelError> {
        let before = self.ring_slots();
        self.ring_map = Mapped::open(maps.rings.map().fd(), adopt::capacity(&maps.rings)?)?;
        self.regions.free(before, self.ring_map.count().saturating_sub(before));
        Ok(())
    }
}

/// Nothing is in the kernel any more.
pub(crate) fn remove_all(kernel: &mut LbState) {
    kernel.balance.rings.forget_all();
}

/// Writes backends; whoever has their ids in a list or ring follows at once.
pub(crate) fn put_backends(kernel: &mut LbState, backends: &[&Backend]) -> Result<Results, KernelError> {
    let host = kernel.maps.host()?;
    let (ids, values): (Vec<u32>, Vec<Raw<BackendValue>>) =
        backends.iter().map(|backend| (backend.id, Raw(backend_value(backend, host.node_id)))).unzip();
    let of_host = backends.iter().zip(&values).filter(|(_, value)| is_host_backend(value.0.flags));
    for (backend, _) in of_host {
        // Tunnel packets for it name its id: the host's own endpoint takes them.
        let key = LocalKey { vni: host.vni, ip_be: host.endpoint_ip_be };
        let what = || format!("write backend {} at {}", backend.id, backend.ip);
        kernel.maps.local_ids.insert(backend.id, Raw(key), 0).attempt(what)?;
    }
    let refused = batch::put(kernel.maps.backends.map().fd(), &ids, &values);
    let what = |at: usize| format!("write backend {} at {}", backends[at].id, backends[at].ip);
    let results = kernel.balance.refusals.results(map::BACKENDS, backends.len(), refused, what);
    let mut rested = BTreeSet::new();
    for ((backend, value), _) in backends.iter().zip(&values).zip(&results).filter(|(_, result)| result.is_ok()) {
        rested.extend(kernel.balance.held.put_backend(backend, value.0.flags));
    }
    after_backends(kernel, rested)?;
    Ok(results)
}

/// The reverse of [`put_backends`]; the plan has taken them out of every frontend before.
pub(crate) fn remove_backends(kernel: &mut LbState, ids: &[u32]) -> Result<Results, KernelError> {
    for id in ids.iter().filter(|id| kernel.balance.held.is_host_backend(**id)) {
        gone(kernel.maps.local_ids.remove(id)).attempt(|| format!("remove backend {id}"))?;
    }
    clients::forget_open_flows(kernel, ids)?;
    let none = vec![Raw(BackendValue::default()); ids.len()];
    let refused = batch::put(kernel.maps.backends.map().fd(), ids, &none);
    let what = |at: usize| format!("remove backend {}", ids[at]);
    let results = kernel.balance.refusals.results(map::BACKENDS, ids.len(), refused, what);
    let mut rested = BTreeSet::new();
    for (id, _) in ids.iter().zip(&results).filter(|(_, result)| result.is_ok()) {
        rested.extend(kernel.balance.held.remove_backend(*id));
    }
    after_backends(kernel, rested)?;
    Ok(results)
}

/// `rested`: nodes on which nothing drains any more.
fn after_backends(kernel: &mut LbState, rested: BTreeSet<u16>) -> Result<(), KernelError> {
    let kept: BTreeSet<u32> = rested.into_iter().flat_map(|node_id| kernel.balance.held.kept_for(node_id)).collect();
    drop_former_owners(kernel, &kept)?;
    note_host_backends(kernel)
}

/// A frontend on its way into the maps.
struct Placed {
    old: Option<FrontendValue>,
    value: FrontendValue,
    ring: Arc<Ring>,
    /// Why it must not be written. [`conclude`] then releases its new regions and its cell, after all placements.
    failure: Option<KernelError>,
}

impl Placed {
    /// Where it was, and is not any more.
    fn list_left(&self) -> Option<u32> {
        let old = self.old.filter(|old| old.list_count > 0)?;
        ((old.list_base, old.list_count) != (self.value.list_base, self.value.list_count)).then_some(old.list_base)
    }

    fn ring_left(&self) -> Option<u32> {
        let old = self.old.filter(|old| old.ring_slots > 0)?;
        ((old.ring_base, old.ring_slots) != (self.value.ring_base, self.value.ring_slots)).then_some(old.ring_base)
    }
}

/// Adds or changes frontends; their backends exist already.
///
/// All rings of a batch are written before the old ones are free. Where the arena has no room for so many at once, those
/// that found none are tried again while others make room.
pub(crate) fn put_frontends(kernel: &mut LbState, frontends: &[&Frontend]) -> Result<Results, KernelError> {
    frontends.iter().for_each(|frontend| kernel.balance.held.note_forwarding(frontend));
    let results = note_host_backends(kernel).and_then(|()| put_at_once(kernel, frontends))?;
    let mut tried = frontends.len();
    retry_without_room(frontends, results, |waiting| {
        if waiting.is_empty() || waiting.len() >= tried {
            return Ok(None);
        }
        tried = waiting.len();
        put_at_once(kernel, waiting).map(Some)
    })
}

/// Passes the frontends that map RINGS rejected to `retry` and merges its results, until it returns `None`.
/// The list may be empty.
pub(crate) fn retry_without_room(
    frontends: &[&Frontend],
    mut results: Results,
    mut retry: impl FnMut(&[&Frontend]) -> Result<Option<Results>, KernelError>,
) -> Result<Results, KernelError> {
    loop {
        let is_waiting = |at: &usize| matches!(results[*at], Err(KernelError::Refused { map: map::RINGS, .. }));
        let positions: Vec<usize> = (0..results.len()).filter(is_waiting).collect();
        let waiting: Vec<&Frontend> = positions.iter().map(|at| frontends[*at]).collect();
        let Some(retried) = retry(&waiting)? else { return Ok(results) };
        for (at, result) in positions.into_iter().zip(retried) {
            results[at] = result;
        }
    }
}

fn put_at_once(kernel: &mut LbState, frontends: &[&Frontend]) -> Result<Results, KernelError> {
    let (vni, mut lists) = (kernel.maps.vni()?, Lists::default());
    super::port_handover::clear_stale(kernel, frontends)?;
    let in_use = outbound::protect(kernel, vni, frontends);
    let mut latest = Latest::default();
    let placed: Vec<_> = frontends
        .iter()
        .map(|frontend| place(kernel, frontend, in_use.contains(&frontend.key), &mut lists, &mut latest))
        .collect();
    lists.write(kernel)?;
    let mut unowned = own(kernel, frontends);
    let (mut at, mut keys, mut values) = (Vec::new(), Vec::new(), Vec::new());
    for (position, placed) in placed.iter().enumerate() {
        if let Ok(placed) = placed
            && placed.failure.is_none()
            && !unowned.contains_key(&frontends[position].id)
        {
            at.push(position);
            keys.push(Raw(key_value(vni, frontends[position].key)));
            values.push(Raw(placed.value));
        }
    }
    let refused = batch::put(kernel.maps.frontends4.map().fd(), &keys, &values);
    let what = |written: usize| format!("write frontend {}", frontends[at[written]].key);
    let written = kernel.balance.refusals.results(map::FRONTENDS4, at.len(), refused, what);
    let (mut written, mut is_ring_changed, mut changed) = (written.into_iter(), false, BTreeSet::new());
    let mut results = Results::new();
    for (frontend, placed) in frontends.iter().zip(placed) {
        let result = placed.and_then(|mut placed| {
            let refused = placed.failure.take().or_else(|| unowned.remove(&frontend.id)).map(Err);
            let done = refused.or_else(|| written.next()).unwrap_or(Ok(()));
            let has_other_id = placed.old.is_some_and(|old| old.ring_slots > 0 && old.id != frontend.id);
            if has_other_id || placed.ring_left().is_some() {
                is_ring_changed = true;
                changed.extend([frontend.id].into_iter().chain(placed.old.map(|old| old.id)));
            }
            conclude(kernel, frontend, placed, done)
        });
        results.push(result);
    }
    if is_ring_changed {
        raise_ring_generation(kernel)?;
        drop_former_owners(kernel, &changed)?;
    }
    clients::remove_stale(kernel)?;
    Ok(results)
}

/// After its value was written, or refused.
fn conclude(
    kernel: &mut LbState,
    frontend: &Frontend,
    placed: Placed,
    written: Result<(), KernelError>,
) -> Result<(), KernelError> {
    let now = Instant::now();
    if let Err(error) = written {
        // What was meant to be its new regions is nobody's.
        let was = placed.old.unwrap_or_default();
        let new = Placed { old: Some(placed.value), value: was, ring: placed.ring, failure: None };
        new.list_left().into_iter().for_each(|base| kernel.balance.lists.release(base, now));
        new.ring_left().into_iter().for_each(|base| kernel.balance.regions.release(base, now));
        if was.traffic != placed.value.traffic {
            kernel.balance.cells.release(placed.value.traffic);
        }
        return Err(error);
    }
    // Before its old ring is free.
    ports::put(kernel, frontend, &placed.value)?;
    placed.list_left().into_iter().for_each(|base| kernel.balance.lists.release(base, now));
    placed.ring_left().into_iter().for_each(|base| kernel.balance.regions.release(base, now));
    placed
        .old
        .filter(|old| old.traffic != placed.value.traffic)
        .inspect(|old| kernel.balance.cells.release(old.traffic));
    let former = clients::Former::of(&kernel.balance.held, frontend.key, Some(frontend));
    kernel.balance.held.put_frontend(frontend, placed.value);
    clients::forget(kernel, former, Some(frontend))?;
    // Kept after it is written: an agent that dies in between leaves a memory that does not fit, which says so.
    if is_served_outside(frontend.key) {
        kernel.balance.rings.keep(frontend, placed.ring);
        locals::put(kernel, frontend)?;
    }
    Ok(())
}

/// The reverse of [`put_frontends`]; absent is fine.
pub(crate) fn remove_frontends(kernel: &mut LbState, keys: &[FrontendKey]) -> Result<Results, KernelError> {
    let vni = kernel.maps.vni()?;
    ports::remove(kernel, keys)?;
    let (mut positions, mut values) = (Vec::new(), Vec::new());
    let going: BTreeSet<FrontendKey> = keys.iter().copied().collect();
    for (position, key) in keys.iter().enumerate() {
        let staying = twin(*key).filter(|twin| !going.contains(twin));
        if !staying.map_or(Ok(false), |twin| ports::rewrite(kernel, vni, twin))? {
            positions.push(position);
            values.push(Raw(key_value(vni, *key)));
        }
    }
    let refused = batch::remove(kernel.maps.frontends4.map().fd(), &values);
    let refused = refused.into_iter().map(|(at, error)| (positions[at], error)).collect();
    let what = |at: usize| format!("remove frontend {}", keys[at]);
    let results = kernel.balance.refusals.results(map::FRONTENDS4, keys.len(), refused, what);
    let (now, mut outside) = (Instant::now(), BTreeSet::new());
    for (key, _) in keys.iter().zip(&results).filter(|(_, result)| result.is_ok()) {
        let former = clients::Former::of(&kernel.balance.held, *key, None);
        let Some(old) = kernel.balance.held.remove_frontend(*key) else { continue };
        release(kernel.balance, &old, now);
        // What is stored under its id now belongs to the frontend at the new key.
        if is_served_outside(*key) && kernel.balance.held.frontend_of_id(old.id).is_some() {
            continue;
        }
        clients::forget(kernel, former, None)?;
        if is_served_outside(*key) {
            kernel.balance.rings.forget(old.id);
            locals::remove(kernel, old.id)?;
            outside.insert(old.id);
        }
    }
    drop_former_owners(kernel, &outside)?;
    clients::remove_stale(kernel)?;
    Ok(results)
}

/// A list and, for what is served from outside, a ring, in regions that equal ones share; those that are right already stay
/// where they are. `has_outbound`: outbound flows use its port as their source.
fn place(
    kernel: &mut LbState,
    frontend: &Frontend,
    has_outbound: bool,
    lists: &mut Lists,
    latest: &mut Latest,
) -> Result<Placed, KernelError> {
    let old = kernel.balance.held.value(frontend.key);
    let was = old.unwrap_or_default();
    let mut value = FrontendValue {
        id: frontend.id,
        target_port_be: frontend.target_port.to_be(),
        flags: flags_of(frontend) | if has_outbound { FRONTEND_OUTBOUND } else { was.flags & FRONTEND_OUTBOUND },
        host_ip_be: frontend.settings.host_ip.map_or(0, be),
        affinity_s: frontend.settings.affinity_s,
        client_rate: frontend.settings.client_rate,
        vip_be: frontend.settings.waits_at.map_or(0, |at| be(*at.ip())),
        vip_port_be: frontend.settings.waits_at.map_or(0, |at| at.port().to_be()),
        policy: frontend.settings.policy as u8,
        ..FrontendValue::default()
    };
    let Table { region, ring, is_repeated } =
        match is_served_outside(frontend.key) && has_members(&for_outside(frontend)) {
            true => place_ring(kernel, &for_outside(frontend), old, latest)?,
            false => Table { region: (0, 0), ring: Arc::new(Ring::from_slots(Vec::new())), is_repeated: false },
        };
    (value.ring_base, value.ring_slots) = region;
    (value.list_base, value.list_count) = match place_list(kernel.balance, frontend, old, is_repeated, lists) {
        Ok(list) => list,
        Err(error) => return Ok(Placed { old, value, ring, failure: Some(error) }),
    };
    // `locals::put` repeats this, and reports a failure.
    let _ = locals::prepare(kernel, frontend);
    // A port that passes to another service gets other rules, and no program must see half of each.
    value.traffic = traffic_cell(kernel, old.filter(|old| old.id == frontend.id), is_repeated);
    let is_same_list = (was.list_base, was.list_count) == (value.list_base, value.list_count);
    let is_same_ring = (was.ring_base, was.ring_slots) == (value.ring_base, value.ring_slots)
        && (was.id == value.id || value.ring_slots == 0);
    value.generation = was.generation.wrapping_add(u32::from(!is_same_list || !is_same_ring));
    // Before the value says that it asks.
    let failure = clients::allow(kernel, frontend.id, &frontend.settings.ranges).err();
    Ok(Placed { old, value, ring, failure })
}

/// The cell it has, or a cleared one. A count that cannot be kept is no reason to refuse a frontend.
fn traffic_cell(kernel: &mut LbState, old: Option<FrontendValue>, is_in_range: bool) -> u32 {
    if let Some(old) = old.filter(|old| old.traffic != TRAFFIC_SHARED) {
        return old.traffic;
    }
    if is_in_range && !kernel.balance.cells.has_spare() {
        return TRAFFIC_SHARED;
    }
    /// Asking the machine each time would cost more than all the rest of a frontend.
    static CPUS: OnceLock<usize> = OnceLock::new();
    let Some(cell) = kernel.balance.cells.take() else { return TRAFFIC_SHARED };
    let cpus = *CPUS.get_or_init(|| aya::util::nr_cpus().unwrap_or(0));
    let cleared = PerCpuValues::try_from(vec![Raw(Traffic::default()); cpus]);
    let traffic = cleared.map(|values| kernel.maps.traffic.set(cell, values, 0));
    let failures = &mut kernel.maps.failures;
    let is_cleared = Failure::ALL.into_iter().all(|why| failures.set(failure_index(cell, why), 0u64, 0).is_ok());
    match traffic {
        Ok(Ok(())) if is_cleared => cell,
        _ => TRAFFIC_SHARED,
    }
}

/// Lists that are to be written: positions in LISTS, and who stands there.
#[derive(Default)]
struct Lists {
    positions: Vec<u32>,
    backends: Vec<u32>,
    /// The position and the length of the last list. The next port of a range shares it if it has the same backends.
    last: Option<(u32, usize)>,
}

impl Lists {
    fn write(self, kernel: &mut LbState) -> Result<(), KernelError> {
        let refused = batch::put(kernel.maps.lists.map().fd(), &self.positions, &self.backends);
        let what = |at: usize| format!("write element {} of a backend list", self.positions[at]);
        let results = kernel.balance.refusals.results(map::LISTS, self.positions.len(), refused, what);
        results.into_iter().collect()
    }
}

fn place_list(
    balance: &mut Balance,
    frontend: &Frontend,
    old: Option<FrontendValue>,
    is_in_range: bool,
    lists: &mut Lists,
) -> Result<(u32, u32), KernelError> {
    let is_same = balance.held.frontends().get(&frontend.key).is_some_and(|held| held.backends == frontend.backends);
    if let Some(old) = old.filter(|_| is_same) {
        return Ok((old.list_base, old.list_count));
    }
    let count = frontend.backends.len() as u32;
    if let Some((base, len)) = lists.last.filter(|_| is_in_range)
        && len == frontend.backends.len()
        && lists.backends.ends_with(&frontend.backends)
        && balance.lists.share(base)
    {
        return Ok((base, count));
    }
    let base = balance.lists.take(count, Instant::now());
    let base = base.ok_or_else(|| full(balance, frontend, map::LISTS))?;
    lists.positions.extend(base..base + count);
    lists.backends.extend(&frontend.backends);
    lists.last = (count > 0).then_some((base, frontend.backends.len()));
    Ok((base, count))
}

/// The fleet's ring, or one step from the ring that is in the map.
fn place_ring(
    kernel: &mut LbState,
    frontend: &Frontend,
    old: Option<FrontendValue>,
    latest: &mut Latest,
) -> Result<Table, KernelError> {
    let hash_seed = kernel.maps.host()?.hash_seed;
    let region = |value: FrontendValue| (value.ring_base, value.ring_slots);
    let before = old.filter(|old| old.id == frontend.id && old.ring_slots > 0).map(region);
    let Balance { held, rings, regions, ring_map, .. } = &mut *kernel.balance;
    let mut tables = Tables { hash_seed, held, rings, regions, map: ring_map };
    let table = tables.place(frontend, before, region(old.unwrap_or_default()), latest);
    table.ok_or_else(|| full(kernel.balance, frontend, map::RINGS))
}

/// Slots that are taken, and all there are.
pub(crate) fn ring_arena(balance: &Balance) -> (u32, u32) {
    (balance.regions.taken(), balance.ring_slots().max(balance.ring_slots_max))
}

fn full(balance: &mut Balance, frontend: &Frontend, map: &'static str) -> KernelError {
    let cause = std::io::Error::from_raw_os_error(libc::ENOSPC);
    let what = format!("write frontend {}", frontend.key);
    if map == map::RINGS && balance.ring_slots() < balance.ring_slots_max {
        // The caller enlarges the map and tries again.
        return KernelError::Refused { map, what, cause };
    }
    balance.refusals.note(map, what, cause)
}

/// Its regions may be used by others after their rest.
pub(super) fn release(balance: &mut Balance, old: &FrontendValue, now: Instant) {
    if old.list_count > 0 {
        balance.lists.release(old.list_base, now);
    }
    if old.ring_slots > 0 {
        balance.regions.release(old.ring_base, now);
    }
    balance.cells.release(old.traffic);
}

/// Hosts with a backend of a frontend may send replies in its name. Returns the frontends where that cannot be noted.
fn own(kernel: &mut LbState, frontends: &[&Frontend]) -> BTreeMap<u32, KernelError> {
    let held = &kernel.balance.held;
    let mut owners = BTreeSet::new();
    for frontend in frontends.iter().filter(|frontend| is_served_outside(frontend.key)) {
        let nodes = held.nodes_of(frontend.backends.iter().chain(&frontend.draining));
        let new = nodes.into_iter().filter(|node_id| !held.is_owner(frontend.id, *node_id));
        owners.extend(new.map(|node_id| (frontend.id, node_id)));
    }
    let keys: Vec<_> =
        owners.into_iter().map(|(frontend_id, node_id)| Raw(OwnerKey { frontend_id, node_id, pad: 0 })).collect();
    let refused = batch::put(kernel.maps.owners.map().fd(), &keys, &vec![1_u32; keys.len()]);
    let what = |at: usize| format!("add node {} as owner of frontend {}", keys[at].0.node_id, keys[at].0.frontend_id);
    let results = kernel.balance.refusals.results(map::OWNERS, keys.len(), refused, what);
    let mut unowned = BTreeMap::new();
    for (key, result) in keys.iter().zip(results) {
        match result {
            Ok(()) => kernel.balance.held.add_owner(key.0),
            Err(error) => drop(unowned.insert(key.0.frontend_id, error)),
        }
    }
    unowned
}

fn drop_former_owners(kernel: &mut LbState, frontend_ids: &BTreeSet<u32>) -> Result<(), KernelError> {
    let held = &mut kernel.balance.held;
    let keys: Vec<_> = frontend_ids.iter().flat_map(|id| held.former_owners(*id)).map(Raw).collect();
    let refused = batch::remove(kernel.maps.owners.map().fd(), &keys);
    keys.iter().for_each(|key| kernel.balance.held.remove_owner(key.0));
    let what =
        |at: usize| format!("remove node {} as owner of frontend {}", keys[at].0.node_id, keys[at].0.frontend_id);
    kernel.balance.refusals.results(map::OWNERS, keys.len(), refused, what).into_iter().collect()
}

/// Flows that were placed by an older ring are confirmed before they are believed.
fn raise_ring_generation(kernel: &mut LbState) -> Result<(), KernelError> {
    let mut host = kernel.maps.host()?;
    host.ring_generation = host.ring_generation.wrapping_add(1);
    kernel.maps.host.set(0, Raw(host), 0).attempt(|| "increment the ring generation")
}

/// Uplinks undo translations of host-network backends and of those outside the fleet only where there are any.
fn note_host_backends(kernel: &mut LbState) -> Result<(), KernelError> {
    let (host, has_any) = (kernel.maps.host()?, kernel.balance.held.has_host_backends());
    let flags = if has_any { host.flags | HOST_HAS_HOST_BACKENDS } else { host.flags & !HOST_HAS_HOST_BACKENDS };
    if flags == host.flags {
        return Ok(());
    }
    let host = Host { flags, ..host };
    kernel.maps.host.set(0, Raw(host), 0).attempt(|| "record host-network backends")
}

fn has_members(frontend: &Frontend) -> bool {
    !frontend.backends.is_empty() || !frontend.draining.is_empty()
}

/// Has a ring, and hosts that answer in its name.
pub(super) fn is_served_outside(key: FrontendKey) -> bool {
    !key.is_inside()
}

/// In this host's own namespace.
fn is_host_backend(flags: u32) -> bool {
    flags & BACKEND_LOCAL != 0 && flags & BACKEND_HOST_NETWORK != 0
}
