//! Forgetting flows whose time is over. Nothing waits for it: the programs believe no such entry.

use aya::maps::{IterableMap, MapData, MapError};
use remuda_abi::flow::{Conntrack, FlowKey, KEY_ORIGINAL, KEY_REPLY, Original, is_expired, tick};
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
    /// The conntrack table and its index.
    published4: [Place; 2],
    published6: [Place; 2],
    vipflows4: Place,
    vipflows6: Place,
}

/// Parts a table is looked through in, and the smallest part: the kernel gives whole buckets.
const REAP_PARTS: u32 = 64;
const REAP_MIN: u32 = 1024;

/// See [`crate::Kernel::reap_flows`].
pub(crate) fn reap(maps: &mut Maps, reaper: &mut Reaper) -> Result<usize, KernelError> {
    let now = tick(boot_ns());
    let published = take_published(&mut maps.conntrack4, &mut maps.originals4, &mut reaper.published4, now)?
        + take_published(&mut maps.conntrack6, &mut maps.originals6, &mut reaper.published6, now)?;
    let vips = take(&mut maps.vipflows4, &mut reaper.vipflows4, |key, entry| entry.is_removable(key.proto, now))?.len()
        + take(&mut maps.vipflows6, &mut reaper.vipflows6, |key, entry| entry.is_removable(key.proto, now))?.len();
    Ok(published + vips)
}

/// Removes expired conntrack entries and their index entries. The index has no other way to make room.
fn take_published<A: Copy>(
    conntrack: &mut Flows<A, Conntrack<A>>,
    originals: &mut Flows<A, Original<A>>,
    [in_conntrack, in_originals]: &mut [Place; 2],
    now: u32,
) -> Result<usize, KernelError>
where
    FlowKey<A>: Plain,
    Conntrack<A>: Plain,
    Original<A>: Plain,
{
    let has_expired =
        |key: &FlowKey<A>, entry: &Conntrack<A>| is_expired(key.proto, entry.state, entry.last_seen_tick, now);
    let expired = take(conntrack, in_conntrack, has_expired)?;
    for (reply, entry) in &expired {
        let key = Raw(FlowKey {
            src_be: reply.dst_be,
            dst_be: entry.dialled_ip_be,
            src_port_be: entry.client_port_be,
            dst_port_be: entry.dialled_port_be,
            direction: KEY_ORIGINAL,
            ..*reply
        });
        if originals.get(&key, 0).is_ok_and(|at| is_orphan(conntrack, &key.0, &at.0)) {
            gone(originals.remove(&key)).attempt(what)?;
        }
    }
    // A race between CPUs, or an older build's tables, can leave others.
    take(originals, in_originals, |key, at| is_orphan(conntrack, key, at))?;
    Ok(expired.len())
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

/// Removes what is over from the next part of a table, and returns it.
fn take<A, V: Plain>(
    table: &mut Flows<A, V>,
    place: &mut Place,
    is_over: impl Fn(&FlowKey<A>, &V) -> bool,
) -> Result<Vec<(FlowKey<A>, V)>, KernelError>
where
    FlowKey<A>: Plain,
{
    let map: &MapData = table.map();
    let count = (map.info().attempt(what)?.max_entries() / REAP_PARTS).max(REAP_MIN);
    let (entries, next) = bpf::read_batch::<Raw<FlowKey<A>>, Raw<V>>(map.fd(), *place, count).attempt(what)?;
    *place = next.unwrap_or_default();
    let mut over = Vec::new();
    for (key, entry) in entries {
        // The flow may have gone on since it was read.
        if is_over(&key.0, &entry.0) && table.get(&key, 0).is_ok_and(|entry| is_over(&key.0, &entry.0)) {
            gone(table.remove(&key)).attempt(what)?;
            over.push((key.0, entry.0));
        }
    }
    Ok(over)
}

fn what() -> &'static str {
    "scan for expired flows"
}
