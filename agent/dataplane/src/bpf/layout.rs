//! What maps are, and which of another build this one takes over ([`super::takeover`] does it).
//!
//! Builds differ in what their maps hold. What keeps an upgrade, and the way back, simple is a rule for all layouts: a value
//! grows at its end only, and zeroes there mean what was before. So a value of one build becomes one of another by being
//! filled up or cut ([`fit`]), whichever is older. What cannot be had that way has a new `ABI_VERSION`, and [`is_known`]
//! says who takes over whose maps.

use std::collections::BTreeMap;
use std::fmt;
use std::fs;
use std::path::Path;

use aya::maps::{MapInfo, MapType};
use aya_obj::Object;
use aya_obj::generated::bpf_map_type;
use remuda_abi::host::Host;
use remuda_abi::names::map;
use remuda_abi::{ABI_OLDEST, ABI_VERSION};
use remuda_ebpf::live::value_of;

use super::pins::Pins;
use super::trial;
use crate::bpf;
use crate::error::KernelError;

/// What a map is, but for what it holds.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Layout {
    pub(crate) kind: MapType,
    pub(crate) key_bytes: u32,
    pub(crate) value_bytes: u32,
    pub(crate) entries: u32,
    pub(crate) flags: u32,
}

impl Layout {
    pub(crate) fn of_pin(path: &Path) -> Option<Layout> {
        let info = MapInfo::from_pin(path).ok()?;
        Some(Layout {
            kind: info.map_type().ok()?,
            key_bytes: info.key_size(),
            value_bytes: info.value_size(),
            entries: info.max_entries(),
            flags: info.map_flags(),
        })
    }
}

impl fmt::Display for Layout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} of {}: {} -> {} bytes", self.kind, self.entries, self.key_bytes, self.value_bytes)
    }
}

/// The maps of this build.
pub(crate) type Layouts = BTreeMap<&'static str, Layout>;

/// As the kernel object describes them.
pub(crate) fn of_object(object: &Object) -> Layouts {
    let layout = |name: &&'static str| {
        let map = object.maps.get(*name)?;
        let kind = MapType::try_from(bpf_map_type::try_from(map.map_type()).ok()?).ok()?;
        // Its elements have no size to the kernel.
        let value_bytes = if kind == MapType::RingBuf { 0 } else { map.value_size() };
        let (key_bytes, entries, flags) = (map.key_size(), map.max_entries(), map.map_flags());
        Some((*name, Layout { kind, key_bytes, value_bytes, entries, flags }))
    };
    map::ALL.iter().filter_map(layout).collect()
}

/// What becomes of a pinned map.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    /// It is as this build has it.
    Kept,
    /// Another one takes its place, with its entries.
    Copied,
    /// Another one takes its place, and the programs fill it again as packets come.
    Emptied,
    /// Only the agent that wrote it knows what it says.
    Refused,
}

pub(crate) fn fate(found: Layout, wanted: Layout) -> Fate {
    // The flow tables were LRU maps before ABI 17.
    let is_same_kind = found.kind == wanted.kind || (found.kind, wanted.kind) == (MapType::LruHash, MapType::Hash);
    let is_same_key = is_same_kind && found.key_bytes == wanted.key_bytes;
    match wanted.kind {
        _ if found == wanted => Fate::Kept,
        MapType::Hash | MapType::LruHash | MapType::LpmTrie | MapType::Array if is_same_key => Fate::Copied,
        MapType::Hash | MapType::LpmTrie | MapType::Array => Fate::Refused,
        _ => Fate::Emptied,
    }
}

/// Whether this build (`own`) takes over maps of that one (`found`): each is its version, and the oldest it shares maps
/// with. The newer of the two says how far back it goes.
fn is_known(found: (u32, u32), own: (u32, u32)) -> bool {
    if found.0 <= own.0 { found.0 >= own.1 } else { (1..=own.0).contains(&found.1) }
}

/// A value of another build as this one reads it.
pub(crate) fn fit(value: &[u8], bytes: usize) -> Vec<u8> {
    let mut fitting = value.to_vec();
    fitting.resize(bytes, 0);
    fitting
}

/// Errors if maps are pinned that this build cannot take over. If no link of this node uses them they are dropped instead.
pub(crate) fn check(pins: &Pins, wanted: &Layouts) -> Result<(), KernelError> {
    let Some(error) = foreign(pins, wanted) else { return Ok(()) };
    let links = fs::read_dir(pins.links()).map(|dir| dir.count()).unwrap_or(0);
    if links > 0 {
        return Err(error);
    }
    tracing::warn!(%error, "replacing pinned maps that no attached program uses");
    pins.remove_all()?;
    pins.prepare()
}

fn foreign(pins: &Pins, wanted: &Layouts) -> Option<KernelError> {
    let own = (ABI_VERSION, ABI_OLDEST);
    let version = version(pins).unwrap_or(own);
    let refuse = |name: &str, found: &str, expected: &str| KernelError::ForeignLayout {
        path: pins.map(name).display().to_string(),
        found: format!("of map layout {}{found}", version.0),
        expected: format!("{ABI_OLDEST} to {ABI_VERSION}{expected}"),
    };
    if !is_known(version, own) {
        return Some(refuse(map::HOST, "", ""));
    }
    wanted.iter().find_map(|(name, wanted)| {
        let found = Layout::of_pin(&pins.map(name))?;
        let is_refused = fate(found, *wanted) == Fate::Refused;
        is_refused.then(|| refuse(name, &format!(" ({found})"), &format!(" ({wanted})")))
    })
}

/// Of the agent that wrote the host's settings, and the oldest it shares maps with; None if nobody has written any yet.
fn version(pins: &Pins) -> Option<(u32, u32)> {
    pinned_host(pins).map(|host| (host.abi_version, host.abi_oldest))
}

/// The map ABI of the dataplane that an earlier agent has left running on this host.
pub fn running_abi(node_id: u16) -> Option<u32> {
    pinned_host(&Pins::of_node(node_id)).map(|host| host.abi_version)
}

/// The settings that an earlier agent of any build has left.
pub(crate) fn pinned_host(pins: &Pins) -> Option<Host> {
    let path = pins.map(map::HOST);
    let bytes = Layout::of_pin(&path)?.value_bytes as usize;
    let value = trial::look_up(&bpf::open_pinned(&path).ok()?, &[0; 4], bytes).ok()?;
    let host: Host = value_of(&fit(&value, size_of::<Host>()))?;
    (host.abi_version != 0).then_some(host)
}

#[cfg(test)]
mod tests {
    use super::*;

    const FLOWS: Layout = Layout { kind: MapType::LruHash, key_bytes: 16, value_bytes: 24, entries: 1024, flags: 0 };
    const HOSTS: Layout = Layout { kind: MapType::Hash, ..FLOWS };

    #[test]
    fn a_value_that_grew_is_read_by_both_builds() {
        assert_eq!(fit(&[1, 2], 4), [1, 2, 0, 0], "an older build's");
        assert_eq!(fit(&[1, 2, 3, 4], 2), [1, 2], "a newer build's");
        assert_eq!(fit(&fit(&[1, 2], 4), 2), [1, 2], "there and back");
    }

    #[test]
    fn entries_go_on_in_a_map_of_another_size_and_what_only_its_agent_can_read_is_refused() {
        for kind in [FLOWS, HOSTS, Layout { kind: MapType::Array, ..FLOWS }, Layout { kind: MapType::LpmTrie, ..FLOWS }]
        {
            assert_eq!(fate(kind, kind), Fate::Kept);
            assert_eq!(fate(kind, Layout { value_bytes: 32, ..kind }), Fate::Copied);
            assert_eq!(fate(kind, Layout { entries: 4096, ..kind }), Fate::Copied);
        }
        assert_eq!(fate(FLOWS, Layout { key_bytes: 40, ..FLOWS }), Fate::Emptied, "sockets prove flows");
        assert_eq!(fate(HOSTS, Layout { key_bytes: 40, ..HOSTS }), Fate::Refused);
        assert_eq!(fate(FLOWS, HOSTS), Fate::Copied, "the conntrack tables of ABI 16");
        assert_eq!(fate(Layout { kind: MapType::Array, ..HOSTS }, HOSTS), Fate::Refused, "another kind");
        let counters = Layout { kind: MapType::PerCpuArray, ..FLOWS };
        assert_eq!(fate(counters, Layout { entries: 4096, ..counters }), Fate::Emptied, "counters begin anew");
    }

    #[test]
    fn the_newer_of_two_builds_says_how_far_back_it_shares_maps() {
        let (three, four, five) = ((3, 3), (4, 3), (5, 5));
        assert!(is_known(three, four) && is_known(four, three), "an upgrade and back");
        assert!(!is_known(four, five) && !is_known(five, four), "5 gave something another meaning");
        assert!(!is_known((4, 0), three), "a build that did not say so yet");
    }
}
