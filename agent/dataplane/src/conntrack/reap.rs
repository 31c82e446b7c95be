//! Forgetting flows whose time is over. Nothing waits for it: the programs believe no such entry.

use aya::maps::{IterableMap, MapData, MapError};
use remuda_abi::flow::{Conntrack, FlowKey, KEY_REPLY, Original, is_expired, tick};
use remuda_abi::plain::Plain;
use remuda_sys::clock::boot_ns;

use super::flows::Flows;
use crate::bpf::entries::gone;
use crate::bpf::maps::Maps;
use crate::bpf::maps::Raw;
use crate::bpf::{self, Place};
use crate::error::{Attempt, KernelError};

/// How far each table has been looked through.
#[derive(Debug, Default)]
pub(crate) struct Reaper {
    conntrack4: Place,
    conntrack6: Place,
    originals4: Place,
    originals6: Place,
    vipflows4: Place,
    vipflows6: Place,
}

/// Parts a table is looked through in, and the smallest part: the kernel gives whole buckets.
const REAP_PARTS: u32 = 64;
const REAP_MIN: u32 = 1024;

/// See [`crate::Kernel::reap_flows`].
pub(crate) fn reap(maps: &mut Maps, reaper: &mut Reaper) -> Result<usize, KernelError> {
    let now = tick(boot_ns());
    let count = take(&mut maps.conntrack4, &mut reaper.conntrack4, |key, entry| has_expired(key, entry, now))?
        + take(&mut maps.conntrack6, &mut reaper.conntrack6, |key, entry| has_expired(key, entry, now))?
        + take(&mut maps.vipflows4, &mut reaper.vipflows4, |key, entry| entry.is_removable(key.proto, now))?
        + take(&mut maps.vipflows6, &mut reaper.vipflows6, |key, entry| entry.is_removable(key.proto, now))?;
    take(&mut maps.originals4, &mut reaper.originals4, |key, at| is_orphan(&maps.conntrack4, key, at))?;
    take(&mut maps.originals6, &mut reaper.originals6, |key, at| is_orphan(&maps.conntrack6, key, at))?;
    Ok(count)
}

fn has_expired<A>(key: &FlowKey<A>, entry: &Conntrack<A>, now: u32) -> bool {
    is_expired(key.proto, entry.state, entry.last_seen_tick, now)
}

/// Whether an entry of the index leads to no conntrack entry.
fn is_orphan<A: Copy>(conntrack: &Flows<A, Conntrack<A>>, key: &FlowKey<A>, at: &Original<A>) -> bool
where
    FlowKey<A>: Plain,
    Conntrack<A>: Plain,
{
    let reply = FlowKey {
        src_be: at.backend_ip_be,
        dst_be: key.src_be,
        src_port_be: at.backend_port_be,
        dst_port_be: at.client_port_be,
        direction: KEY_REPLY,
        ..*key
    };
    matches!(conntrack.get(&Raw(reply), 0), Err(MapError::KeyNotFound))
}

/// Removes what is over from the next part of a table.
fn take<A, V: Plain>(
    table: &mut Flows<A, V>,
    place: &mut Place,
    is_over: impl Fn(&FlowKey<A>, &V) -> bool,
) -> Result<usize, KernelError>
where
    FlowKey<A>: Plain,
{
    let map: &MapData = table.map();
    let count = (map.info().attempt(what)?.max_entries() / REAP_PARTS).max(REAP_MIN);
    let (entries, next) = bpf::read_batch::<Raw<FlowKey<A>>, Raw<V>>(map.fd(), *place, count).attempt(what)?;
    *place = next.unwrap_or_default();
    let mut over = 0;
    for (key, entry) in entries {
        // The flow may have gone on since it was read.
        if is_over(&key.0, &entry.0) && table.get(&key, 0).is_ok_and(|entry| is_over(&key.0, &entry.0)) {
            gone(table.remove(&key)).attempt(what)?;
            over += 1;
        }
    }
    Ok(over)
}

fn what() -> &'static str {
    "scan for expired flows"
}
