//! Writes and reads the maps of blocked networks; see [`remuda_abi::block`].

use std::io;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::sync::atomic::Ordering;

use aya::maps::lpm_trie::Key;
use aya::maps::{IterableMap, LpmTrie, MapData, MapError};
use ipnetwork::IpNetwork;
use remuda_abi::addr::Ip6;
use remuda_abi::block::{self, Block, BlockKey, FILTER_WORDS, HOST_BLOCKS, NEVER, Padded};
use remuda_abi::flow::tick;
use remuda_abi::names::map;
use remuda_abi::plain::Plain;
use remuda_sys::clock::{boot_ns, now_ms};

use crate::Kernel;
use crate::bpf::batch;
use crate::bpf::entries::{be, ip_of};
use crate::bpf::mapped::Mapped;
use crate::bpf::maps::{Maps, Raw};
use crate::error::{Attempt, KernelError};
use crate::live::LiveMaps;

/// A removal leaves its bits in the filter, because other networks may share them. The filter is rebuilt when so many
/// are left, which cost one client in a thousand a search of the trie, or as many as there are networks to read.
const STALE_BITS_MAX: usize = 16_384;

type Trie<A> = LpmTrie<MapData, Raw<A>, Raw<Block>>;

/// What the maps hold, since the filter was last rebuilt.
#[derive(Clone, Copy)]
pub(crate) struct Usage {
    networks: usize,
    stale_bits: usize,
}

impl Kernel {
    /// Blocks each network until the given Unix time in ms (0 = for good), or unblocks it (`None`). A network that
    /// stays keeps its hit count. After an error, some of the changes are applied, and they can all be repeated.
    pub fn change_blocks(&mut self, changes: &[(IpNetwork, Option<u64>)]) -> Result<(), KernelError> {
        // After an error it stays unknown, so that the next call counts again.
        let mut usage = match self.block_usage.take() {
            Some(usage) => usage,
            None => rebuild(&self.maps)?,
        };
        // The entries that precede an error must apply too.
        self.maps.set_flag_early(HOST_BLOCKS, true)?;
        let filter = Mapped::open(self.maps.block_filter.map().fd(), FILTER_WORDS)?;
        for (network, expires_ms) in changes {
            let (prefix_len, until_tick) = (u32::from(network.prefix()), expires_ms.map(until_tick));
            if until_tick.is_some() {
                for (word, mask) in block::words(bits(*network)) {
                    filter.words()[word as usize].fetch_or(mask, Ordering::Release);
                }
            }
            let existed = match network.network() {
                IpAddr::V4(ip) => write(&mut self.maps.blocks4, Padded::new(be(ip)), prefix_len, until_tick),
                IpAddr::V6(ip) => write(&mut self.maps.blocks6, Ip6::new(ip.octets()), prefix_len, until_tick),
            };
            let existed = existed.attempt(|| format!("write the block of {network}"))?;
            usage.networks = (usage.networks + usize::from(until_tick.is_some())).saturating_sub(existed.into());
            usage.stale_bits += if existed && until_tick.is_none() { bits(*network).size_hint().0 } else { 0 };
        }
        if usage.stale_bits > STALE_BITS_MAX.max(usage.networks) {
            usage = rebuild(&self.maps)?;
        }
        self.maps.set_flag_early(HOST_BLOCKS, usage.networks != 0)?;
        self.block_usage = Some(usage);
        Ok(())
    }

    /// The networks in the maps, including expired ones.
    pub fn blocked_networks(&mut self) -> Result<Vec<IpNetwork>, KernelError> {
        read(&self.maps)
    }
}

impl LiveMaps {
    /// The dropped packets of each network that has any. A packet counts for the most specific network.
    pub fn block_hits(&self) -> io::Result<Vec<(IpNetwork, u64)>> {
        Ok(networks(self.entries(map::BLOCKS4)?, self.entries(map::BLOCKS6)?).filter(|(_, hits)| *hits != 0).collect())
    }
}

/// Returns whether the network had an entry.
fn write<A: Plain>(trie: &mut Trie<A>, net_be: A, prefix_len: u32, until_tick: Option<u32>) -> Result<bool, MapError> {
    let key = Key::new(prefix_len, Raw(net_be));
    let old = match trie.get(&key, 0) {
        Ok(Raw(longest)) => Some(longest).filter(|block| block.prefix_len == prefix_len),
        Err(MapError::KeyNotFound) => None,
        Err(error) => return Err(error),
    };
    match (old, until_tick) {
        (None, None) => {}
        (Some(_), None) => trie.remove(&key)?,
        (Some(old), Some(until_tick)) if old.until_tick == until_tick => {}
        (_, Some(until_tick)) => {
            trie.insert(&key, Raw(Block::new(prefix_len, until_tick, old.map_or(0, |old| old.hits))), 0)?;
        }
    }
    Ok(old.is_some())
}

type Entries<A> = Vec<(BlockKey<A>, Block)>;

/// Every network with its hits.
fn networks(entries4: Entries<Padded>, entries6: Entries<Ip6>) -> impl Iterator<Item = (IpNetwork, u64)> {
    let v4 = entries4.into_iter().map(|(key, block)| (IpAddr::from(ip_of(key.net_be.ip_be)), block));
    let v6 = entries6.into_iter().map(|(key, block)| (IpAddr::from(key.net_be.octets()), block));
    v4.chain(v6).filter_map(|(ip, block)| Some((IpNetwork::new(ip, block.prefix_len as u8).ok()?, block.hits)))
}

fn read(maps: &Maps) -> Result<Vec<IpNetwork>, KernelError> {
    fn entries<A: Plain>(trie: &Trie<A>) -> Result<Entries<A>, KernelError>
    where
        BlockKey<A>: Plain,
    {
        let all = batch::all(trie.map().fd()).attempt(|| "read the blocked networks")?;
        Ok(all.into_iter().map(|(Raw(key), Raw(block))| (key, block)).collect())
    }
    Ok(networks(entries(&maps.blocks4)?, entries(&maps.blocks6)?).map(|(network, _)| network).collect())
}

/// Derives the filter from the tries. The bits of a network are never clear in between.
fn rebuild(maps: &Maps) -> Result<Usage, KernelError> {
    let entries = read(maps)?;
    let mut words = vec![0; FILTER_WORDS as usize];
    for (word, mask) in entries.iter().flat_map(|network| block::words(bits(*network))) {
        words[word as usize] |= mask;
    }
    Mapped::open(maps.block_filter.map().fd(), FILTER_WORDS)?.write(0, &words);
    Ok(Usage { networks: entries.len(), stale_bits: 0 })
}

fn bits(network: IpNetwork) -> RangeInclusive<u32> {
    match network.network() {
        IpAddr::V4(ip) => block::bits4(be(ip), network.prefix().into()),
        IpAddr::V6(ip) => block::bits6(Ip6::new(ip.octets()), network.prefix().into()),
    }
}

/// Rounds up, so that the kernel never ends a block early.
fn until_tick(expires_ms: u64) -> u32 {
    match expires_ms.saturating_sub(now_ms()) {
        _ if expires_ms == 0 => NEVER,
        0 => 0,
        left_ms if left_ms > u64::from(NEVER / 2) * 1000 => NEVER,
        left_ms => tick(boot_ns() + left_ms * 1_000_000) + 1,
    }
}
