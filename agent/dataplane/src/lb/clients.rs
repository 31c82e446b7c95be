//! Clients of frontends: who may come (source ranges), and whom the programs remember with which backend.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv6Addr};
use std::os::fd::AsFd;
use std::sync::atomic::Ordering;

use aya::maps::{IterableMap, MapError, lpm_trie};
use ipnetwork::IpNetwork;
use remuda_abi::addr::Ip6;
use remuda_abi::clients::{CLIENT_SETS, ClientKey, ClientSet, Place};
use remuda_abi::frontend::Policy;
use remuda_abi::plain::Plain;
use remuda_abi::policy::{Affinity, AffinityKey, ROUTED_CLIENTS_ID, RangeKey, range_prefix_len};
use remuda_agent_model::action::{Frontend, FrontendKey};

use super::held::Held;
use super::stale_clients::StaleClients;
use super::state::LbState;
use crate::bpf::entries::{be, gone, ip_of};
use crate::bpf::mapped::Mapped;
use crate::bpf::maps::{Maps, Raw};
use crate::bpf::on_demand::Feature;
use crate::error::{Attempt, KernelError};

/// Whom each frontend serves, by its id, sorted; those that serve all are not in it.
pub(super) type Ranges = BTreeMap<u32, Vec<IpNetwork>>;

pub(crate) fn observed_ranges(maps: &Maps) -> Ranges {
    let mut found = all_ranges(maps);
    found.remove(&ROUTED_CLIENTS_ID);
    found
}

/// The clients that the uplinks let into the overlay, sorted.
pub(crate) fn routed(maps: &Maps) -> Vec<IpNetwork> {
    all_ranges(maps).remove(&ROUTED_CLIENTS_ID).unwrap_or_default()
}

/// Lets these clients into the overlay, and no others.
pub(crate) fn set_routed(maps: &mut Maps, wanted: &[IpNetwork]) -> Result<(), KernelError> {
    let (what, before) = (|| "write the ranges of routed clients", routed(maps));
    wanted.iter().try_for_each(|range| put(maps, ROUTED_CLIENTS_ID, *range)).attempt(what)?;
    let mut former = before.into_iter().filter(|range| !wanted.contains(range));
    former.try_for_each(|range| gone(remove(maps, ROUTED_CLIENTS_ID, range))).attempt(what)
}

fn all_ranges(maps: &Maps) -> Ranges {
    let of4 = maps.ranges4.keys().flatten().map(|key| {
        let RangeKey { frontend_id, client_ip_be } = key.data().0;
        (frontend_id, IpAddr::from(ip_of(client_ip_be)), key.prefix_len())
    });
    let of6 = maps.ranges6.keys().flatten().map(|key| {
        let RangeKey { frontend_id, client_ip_be } = key.data().0;
        (frontend_id, IpAddr::from(Ipv6Addr::from_octets(client_ip_be.octets())), key.prefix_len())
    });
    let mut found = Ranges::new();
    for (frontend_id, ip, prefix_len) in of4.chain(of6) {
        let bits = u8::try_from(prefix_len.saturating_sub(range_prefix_len(0))).ok();
        let range = bits.and_then(|bits| IpNetwork::new(ip, bits).ok());
        found.entry(frontend_id).or_default().extend(range);
    }
    found.values_mut().for_each(|ranges| ranges.sort_unstable());
    found
}

/// Whether the frontend serves whom it should. `ranges` are those of all.
pub(crate) fn are_those(ranges: &Ranges, frontend: &Frontend) -> bool {
    let wanted = &frontend.settings.ranges;
    wanted.is_empty() || ranges.get(&frontend.id) == Some(wanted)
}

/// Lets these clients in, before the frontend says that it asks.
pub(crate) fn allow(kernel: &mut LbState, frontend_id: u32, ranges: &[IpNetwork]) -> Result<(), KernelError> {
    for range in ranges {
        let what = || format!("allow {range} on frontend {frontend_id}");
        put(kernel.maps, frontend_id, *range).attempt(what)?;
        let held = kernel.balance.ranges.entry(frontend_id).or_default();
        if let Err(at) = held.binary_search(range) {
            held.insert(at, *range);
        }
    }
    Ok(())
}

/// What a frontend that was held leaves behind of its clients when it is written anew or removed.
pub(super) struct Former {
    id: u32,
    key: FrontendKey,
    /// Clients may be remembered with a backend that is not its own any more.
    has_lost_keepers: bool,
}

impl Former {
    /// To be asked before `held` hears of what is `now`.
    pub(super) fn of(held: &Held, key: FrontendKey, now: Option<&Frontend>) -> Option<Former> {
        let was = held.frontends().get(&key)?;
        let stay = now.filter(|now| now.id == was.id).map_or(&[][..], keepers);
        Some(Former { id: was.id, key, has_lost_keepers: keepers(was).iter().any(|id| !stay.contains(id)) })
    }

    /// Its id, or those of its backends, may come to mean another one.
    /// The next [`remove_stale`] removes the clients.
    pub(super) fn mark_clients(&self, kernel: &mut LbState, now: Option<&Frontend>) {
        if self.has_lost_keepers {
            let stay = now.filter(|now| now.id == self.id).map_or(&[][..], keepers);
            kernel.balance.stale_clients.add(self.id, self.key, stay);
        }
    }
}

/// After a frontend was written or removed: nobody is let in or remembered but as it says `now`.
/// The batch must end with [`remove_stale`].
pub(super) fn forget(kernel: &mut LbState, was: Option<Former>, now: Option<&Frontend>) -> Result<(), KernelError> {
    if let Some(now) = now {
        // If it has moved to another key, its successor at the old one has just removed its ranges.
        if !are_those(&kernel.balance.ranges, now) {
            allow(kernel, now.id, &now.settings.ranges)?;
        }
        allow_only(kernel, now.id, &now.settings.ranges)?;
    }
    let Some(was) = was else { return Ok(()) };
    if now.is_none_or(|now| now.id != was.id) && kernel.balance.held.frontend_of_id(was.id).is_none() {
        allow_only(kernel, was.id, &[])?;
    }
    was.mark_clients(kernel, now);
    Ok(())
}

/// Forgets ranges that no frontend asks for, and outside clients that lead to no backend of their frontend: an agent that was
/// killed may have been here, or one that does not know map CLIENTS, and the ids may be another service's by now.
pub(crate) fn mend(kernel: &mut LbState) -> Result<(), KernelError> {
    let held = &kernel.balance.held;
    forget_allocated(kernel, |client, backend_id| {
        !held.frontend_of_id(client.frontend_id()).is_some_and(|frontend| keepers(frontend).contains(&backend_id))
    })?;
    let asking: BTreeSet<u32> =
        held.frontends().values().filter(|f| !f.settings.ranges.is_empty()).map(|f| f.id).collect();
    let nobodys: Vec<u32> = kernel.balance.ranges.keys().filter(|id| !asking.contains(id)).copied().collect();
    nobodys.into_iter().try_for_each(|id| allow_only(kernel, id, &[]))
}

/// The backends with which clients of this frontend may stay.
fn keepers(frontend: &Frontend) -> &[u32] {
    if frontend.settings.policy == Policy::Source { &frontend.backends } else { &[] }
}

/// [`forget_outside`], if the map is in use.
fn forget_allocated(kernel: &LbState, is_stale: impl Fn(ClientKey, u32) -> bool) -> Result<(), KernelError> {
    let is_allocated = kernel.allocated.contains(&Feature::Affinity);
    if is_allocated { forget_outside(kernel.maps.clients.map().fd(), is_stale) } else { Ok(()) }
}

/// Empties the places of map CLIENTS of whose client and backend this is true. Its memory is mapped only meanwhile: it would
/// count as this agent's.
pub(crate) fn forget_outside(map: impl AsFd, is_stale: impl Fn(ClientKey, u32) -> bool) -> Result<(), KernelError> {
    let memory = Mapped::open(map, CLIENT_SETS * (size_of::<ClientSet>() / size_of::<u64>()) as u32)?;
    for [key, held] in memory.words().as_chunks().0 {
        let found = held.load(Ordering::Relaxed);
        if found == 0 {
            continue;
        }
        let place = Place { key: ClientKey(key.load(Ordering::Relaxed)), held: found };
        if place.affinity().is_some_and(|affinity| is_stale(place.key, affinity.backend_id)) {
            held.store(0, Ordering::Relaxed);
        }
    }
    Ok(())
}

/// Lets nobody in but these: an empty list leaves nothing behind.
fn allow_only(kernel: &mut LbState, frontend_id: u32, ranges: &[IpNetwork]) -> Result<(), KernelError> {
    let Some(held) = kernel.balance.ranges.get(&frontend_id) else { return Ok(()) };
    for range in held.iter().filter(|range| !ranges.contains(range)) {
        let what = || format!("remove allowed range {range} from frontend {frontend_id}");
        gone(remove(kernel.maps, frontend_id, *range)).attempt(what)?;
    }
    kernel.balance.ranges.remove(&frontend_id);
    kernel.balance.ranges.extend((!ranges.is_empty()).then(|| (frontend_id, ranges.to_vec())));
    Ok(())
}

fn put(maps: &mut Maps, frontend_id: u32, range: IpNetwork) -> Result<(), MapError> {
    match range.ip() {
        IpAddr::V4(ip) => maps.ranges4.insert(&key(frontend_id, be(ip), range.prefix()), 1, 0),
        IpAddr::V6(ip) => maps.ranges6.insert(&key(frontend_id, Ip6::new(ip.octets()), range.prefix()), 1, 0),
    }
}

fn remove(maps: &mut Maps, frontend_id: u32, range: IpNetwork) -> Result<(), MapError> {
    match range.ip() {
        IpAddr::V4(ip) => maps.ranges4.remove(&key(frontend_id, be(ip), range.prefix())),
        IpAddr::V6(ip) => maps.ranges6.remove(&key(frontend_id, Ip6::new(ip.octets()), range.prefix())),
    }
}

/// Of a range whose host bits are 0, as all that reach the kernel are.
fn key<A>(frontend_id: u32, client_ip_be: A, bits: u8) -> lpm_trie::Key<Raw<RangeKey<A>>>
where
    RangeKey<A>: Plain,
{
    lpm_trie::Key::new(range_prefix_len(bits.into()), Raw(RangeKey { frontend_id, client_ip_be }))
}

/// Removes the clients that were marked as stale, in one scan of each map. After an error they stay marked.
pub(super) fn remove_stale(kernel: &mut LbState) -> Result<(), KernelError> {
    let stale = &kernel.balance.stale_clients;
    if stale.is_empty() {
        return Ok(());
    }
    if stale.has_outside() {
        let is_stale = |client: ClientKey, backend_id: u32| stale.contains(client.frontend_id(), None, backend_id);
        forget_allocated(kernel, is_stale)?;
    }
    let entries = kernel.maps.affinity.iter().flatten();
    let is_stale =
        |key: &AffinityKey, held: &Affinity| stale.contains(key.frontend_id, Some(key.port_be), held.backend_id);
    let keys: Vec<_> = entries.filter(|(key, held)| is_stale(&key.0, &held.0)).map(|(key, _)| key).collect();
    for key in keys {
        let what = || format!("remove a client entry of frontend {}", key.0.frontend_id);
        gone(kernel.maps.affinity.remove(&key)).attempt(what)?;
    }
    kernel.balance.stale_clients = StaleClients::default();
    Ok(())
}

/// Forgets how many connections these backends have.
pub(crate) fn forget_open_flows(kernel: &mut LbState, backend_ids: &[u32]) -> Result<(), KernelError> {
    let leaving: BTreeSet<&u32> = backend_ids.iter().collect();
    let counted: Vec<u32> = kernel.maps.open_flows.keys().flatten().filter(|id| leaving.contains(id)).collect();
    for id in counted {
        gone(kernel.maps.open_flows.remove(&id)).attempt(|| format!("remove the connections of backend {id}"))?;
    }
    Ok(())
}
