//! How many flows the kernel maps hold.

use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};

use aya::maps::{IterableMap, MapData};
use remuda_abi::flow_table::chunks;
use remuda_abi::names::map;

use super::maps::Maps;
use super::on_demand::{Feature, IDLE};
use super::pins::{Pinned, Pins};
use crate::bpf;
use crate::error::{Attempt, KernelError};

/// Maps with an element per flow, or two. An entry and its index live and die together, so they are of one size.
pub(crate) const FLOW_MAPS: [&str; 3] = [map::CONNTRACK4, map::ORIGINALS4, map::VIPFLOWS4];
/// ... of IPv6: of [`IDLE`] size until the fleet has a prefix, because their buckets are allocated at once.
pub(crate) const FLOW_MAPS6: [&str; 3] = [map::CONNTRACK6, map::ORIGINALS6, map::VIPFLOWS6];

/// The conntrack tables and their slots, each with its size.
pub(crate) fn sizes(flows: u32, has_v6: bool) -> impl Iterator<Item = (&'static str, u32)> {
    let (flows6, chunks6) = if has_v6 { (flows, chunks(flows)) } else { (IDLE, IDLE) };
    let tables = [FLOW_MAPS.map(|name| (name, flows)), FLOW_MAPS6.map(|name| (name, flows6))];
    tables.into_iter().flatten().chain([(map::FLOW_SLOTS4, chunks(flows)), (map::FLOW_SLOTS6, chunks6)])
}

/// Puts maps for so many flows in the place of the idle ones. To be called before programs that use them are loaded.
pub(crate) fn make_room6(maps: &Maps, pins: &Pins, pinned: &mut Pinned, flows: u32) -> Result<(), KernelError> {
    let idle = [maps.conntrack6.map(), maps.originals6.map(), maps.vipflows6.map()];
    FLOW_MAPS6.into_iter().zip(idle).try_for_each(|(name, idle)| replace_idle(name, idle, pins, pinned, flows))
}

/// The same for one map.
pub(crate) fn replace_idle(
    name: &str,
    idle: &MapData,
    pins: &Pins,
    pinned: &mut Pinned,
    entries: u32,
) -> Result<(), KernelError> {
    let has_fixed_size = Feature::ALL.into_iter().flat_map(Feature::sizes).any(|(fixed, _)| fixed == name);
    let hint = if has_fixed_size { "" } else { " (set the size with `--conntrack-max`)" };
    let what = || format!("allocate map {name} with {entries} entries{hint}");
    let info = idle.info().attempt(what)?;
    if info.max_entries() != entries {
        let (kind, bytes) = (info.map_type().attempt(what)? as u32, (info.key_size(), info.value_size()));
        let new = bpf::create_map(name, kind, bytes, entries, info.map_flags()).attempt(what)?;
        let path = pins.map(name);
        pinned.remove(&path)?;
        bpf::pin(&new, &path).attempt(what)?;
        pinned.add(&path);
        redirect(idle, &new).attempt(what)?;
    }
    Ok(())
}

/// Makes the descriptor of `old` lead to `new`. The agent knows its maps by descriptor, as does a program until it is loaded.
pub(crate) fn redirect(old: &MapData, new: &OwnedFd) -> io::Result<()> {
    // SAFETY: both are open, and the old descriptor keeps its owner.
    if unsafe { libc::dup3(new.as_raw_fd(), old.fd().as_fd().as_raw_fd(), libc::O_CLOEXEC) } < 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(())
}

/// About what a flow needs in all of them, the kernel's own part included; one of IPv6 half as much again.
const FLOW_BYTES: u64 = 256;
/// Of a host's memory, so much at most goes to flows by default: 1 GiB makes 16,384, 64 GiB a million.
const MEMORY_SHARE: u64 = 256;
/// A small host keeps as many as one busy service has; a large one not more than any has needed.
const FLOWS_DEFAULT: std::ops::RangeInclusive<u64> = 16_384..=4_194_304;

/// How many flows a host with so much memory remembers, unless it was told: a power of two.
pub(crate) fn default_flows(memory_bytes: u64) -> u32 {
    let fits = (memory_bytes / MEMORY_SHARE / FLOW_BYTES).max(1);
    let rounded = 1u64 << fits.ilog2();
    rounded.clamp(*FLOWS_DEFAULT.start(), *FLOWS_DEFAULT.end()) as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_remembers_flows_by_its_memory() {
        const GIB: u64 = 1 << 30;
        for (memory, flows) in [
            (0, 16_384),
            (GIB, 16_384),
            (4 * GIB, 65_536),
            (7 * GIB, 65_536),
            (64 * GIB, 1 << 20),
            (4096 * GIB, 1 << 22),
        ] {
            assert_eq!(default_flows(memory), flows, "{memory}");
        }
    }
}
