//! Forgetting flows whose time is over. Nothing waits for it: the programs believe no such entry.

use aya::maps::{HashMap, IterableMap, Map, MapData, MapError};
use remuda_abi::addr::Ip6;
use remuda_abi::flow::{Conntrack, FlowKey, KEY_ORIGINAL, KEY_REPLY, Original, is_expired, tick};
use remuda_abi::names::map;
use remuda_abi::netpolicy::{HOST_POLICY, PolicyFlow, PolicyFlowKey};
use remuda_abi::plain::Plain;
use remuda_sys::clock::{boot_ns, monotonic_ns};

use super::flows::Flows;
use crate::bpf::entries::gone;
use crate::bpf::maps::Maps;
use crate::bpf::maps::Raw;
use crate::bpf::pins::Pins;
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
    policy4: Place,
    policy6: Place,
}

/// Parts a table is looked through in, and the smallest part: the kernel gives whole buckets.
const REAP_PARTS: u32 = 64;
const REAP_MIN: u32 = 1024;

/// See [`crate::Kernel::reap_flows`].
pub(crate) fn reap(maps: &mut Maps, pins: &Pins, reaper: &mut Reaper) -> Result<usize, KernelError> {
    let now = tick(boot_ns());
    let published = take_published(&mut maps.conntrack4, &mut maps.originals4, &mut reaper.published4, now)?
        + take_published(&mut maps.conntrack6, &mut maps.originals6, &mut reaper.published6, now)?;
    let vips = take(&mut maps.vipflows4, &mut reaper.vipflows4, |key, entry| entry.is_removable(key.proto, now))?.len()
        + take(&mut maps.vipflows6, &mut reaper.vipflows6, |key, entry| entry.is_removable(key.proto, now))?.len();
    let mut allowed = 0;
    if maps.host()?.flags & HOST_POLICY != 0 {
        allowed += take_allowed::<u32>(pins, map::POLICY_FLOWS4, &mut reaper.policy4)?;
        allowed += take_allowed::<Ip6>(pins, map::POLICY_FLOWS6, &mut reaper.policy6)?;
    }
    Ok(published + vips + allowed)
}

/// Removes the ended flows of network policy. Their map is opened each time, because it is replaced when it is first needed.
fn take_allowed<A>(pins: &Pins, name: &str, place: &mut Place) -> Result<usize, KernelError>
where
    PolicyFlowKey<A>: Plain,
{
    let mut table = Map::HashMap(MapData::from_pin(pins.map(name)).attempt(what)?).try_into().attempt(what)?;
    let now = tick(monotonic_ns());
    Ok(take(&mut table, place, |key: &PolicyFlowKey<A>, flow: &PolicyFlow| flow.is_removable(key.proto, now))?.len())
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
fn take<K: Plain, V: Plain>(
    table: &mut HashMap<MapData, Raw<K>, Raw<V>>,
    place: &mut Place,
    is_over: impl Fn(&K, &V) -> bool,
) -> Result<Vec<(K, V)>, KernelError> {
    let map: &MapData = table.map();
    let count = (map.info().attempt(what)?.max_entries() / REAP_PARTS).max(REAP_MIN);
    let (entries, next) = bpf::read_batch::<Raw<K>, Raw<V>>(map.fd(), *place, count).attempt(what)?;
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
