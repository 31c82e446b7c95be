//! The same tables in both worlds: the model's, written to the maps.

use crate::datapath::{Datapath, Raw};
use crate::raw;
use anyhow::{Context, Result};
use aya::{
    Ebpf,
    maps::{Array, HashMap, lpm_trie},
};
use remuda_abi::{
    block::{self, Block, Padded},
    frontend::{published_bit, published_word},
    names::map,
    own::own_near,
    plain::Plain,
    policy::range_prefix_len,
    port_ring::port_index,
    route::route_prefix_len,
};
use remuda_ebpf::tables::Ways as _;
use std::collections::BTreeMap;

impl Datapath {
    /// Copies the model's tables into the maps.
    pub fn write_tables(&mut self) -> Result<()> {
        let m = &self.model;
        Array::<_, Raw<_>>::try_from(self.ebpf.map_mut(map::HOST).context("HOST")?)?.set(0, Raw(m.host), 0)?;
        fill(&mut self.ebpf, map::ENDPOINTS, &m.endpoints)?;
        fill(&mut self.ebpf, map::LOCAL4, &m.local)?;
        fill(&mut self.ebpf, map::HOSTS6, &m.hosts6)?;
        fill(&mut self.ebpf, map::NODES, &m.nodes)?;
        fill(&mut self.ebpf, map::NATIVE_PEERS, &m.native_peers)?;
        fill(&mut self.ebpf, map::PEERS6, &m.peers6)?;
        fill(&mut self.ebpf, map::NODES6, &m.nodes6)?;
        fill(&mut self.ebpf, map::NODE_ADDRESSES, &m.node_addresses)?;
        fill(&mut self.ebpf, map::LOCAL_IDS, &m.local_ids)?;
        fill(&mut self.ebpf, map::OWN4, &m.own_addresses.iter().map(|ip| (*ip, 1u32)).collect())?;
        store(&mut self.ebpf, map::OWN_NEAR, m.own_addresses.iter().map(|ip| own_near(*ip)))?;
        store(&mut self.ebpf, map::NEXT_HOPS, m.next_hops.iter().map(|(slot, way)| (*slot, *way)))?;
        fill(&mut self.ebpf, map::FRONTENDS4, &m.frontends)?;
        fill(&mut self.ebpf, map::RESCUES4, &m.rescues)?;
        fill(&mut self.ebpf, map::DNS_ASKERS, &m.askers)?;
        fill(&mut self.ebpf, map::DNS_NAMES, &m.names)?;
        store(&mut self.ebpf, map::DNS_ZONE, [(0, m.zone)].into_iter())?;
        fill(&mut self.ebpf, map::OWNERS, &m.owners)?;
        fill(&mut self.ebpf, map::LOCALS, &m.locals)?;
        fill(&mut self.ebpf, map::OUTBOUND4, &m.outbound)?;
        fill(&mut self.ebpf, map::SERVED, &m.served)?;
        store(&mut self.ebpf, map::BACKENDS, m.backends.iter().map(|(id, b)| (*id, *b)))?;
        store(&mut self.ebpf, map::LISTS, (0..).zip(m.lists.iter().copied()))?;
        store(&mut self.ebpf, map::RINGS, (0..).zip(m.rings.iter().copied()))?;
        store(&mut self.ebpf, map::PUBLISHED, published(&m.published).into_iter())?;
        let port_rings = m
            .published
            .iter()
            .map(|(proto, port)| (port_index(*proto, *port).expect("TCP or UDP"), m.port_ring(*proto, *port)));
        store(&mut self.ebpf, map::PORT_RULES, m.rules())?;
        store(&mut self.ebpf, map::PORT_RINGS, port_rings)?;
        let mut routes: lpm_trie::LpmTrie<_, Raw<_>, Raw<_>> =
            self.ebpf.map_mut(map::ROUTES4).context("ROUTES4")?.try_into()?;
        for (len, key, route) in &m.routes {
            routes.insert(&lpm_trie::Key::new(route_prefix_len(*len), Raw(*key)), Raw(*route), 0)?;
        }
        let mut ranges: lpm_trie::LpmTrie<_, Raw<_>, u32> =
            self.ebpf.map_mut(map::RANGES4).context("RANGES4")?.try_into()?;
        for (len, key) in &m.ranges {
            ranges.insert(&lpm_trie::Key::new(range_prefix_len(*len), Raw(*key)), 1, 0)?;
        }
        let mut ranges: lpm_trie::LpmTrie<_, Raw<_>, u32> =
            self.ebpf.map_mut(map::RANGES6).context("RANGES6")?.try_into()?;
        for (len, key) in &m.ranges6 {
            ranges.insert(&lpm_trie::Key::new(range_prefix_len(*len), Raw(*key)), 1, 0)?;
        }
        let bits4 = m.blocks.iter().map(|(net_be, block)| block::bits4(*net_be, block.prefix_len));
        let bits6 = m.blocks6.iter().map(|(net_be, block)| block::bits6(*net_be, block.prefix_len));
        let mut filter = BTreeMap::<u32, u64>::new();
        for (word, mask) in bits4.chain(bits6).flat_map(block::words) {
            *filter.entry(word).or_default() |= mask;
        }
        store(&mut self.ebpf, map::BLOCK_FILTER, filter.into_iter())?;
        let blocks: Vec<_> = m.blocks.iter().map(|(net_be, block)| (Padded::new(*net_be), *block)).collect();
        add_blocks(&mut self.ebpf, map::BLOCKS4, &blocks)?;
        add_blocks(&mut self.ebpf, map::BLOCKS6, &m.blocks6)
    }

    /// Every outside client's last packet was so many seconds earlier.
    pub fn age_clients(&mut self, seconds: u64) -> Result<()> {
        let ticks = ((seconds * 1_000_000_000) >> 30) as u32;
        let mut sets = self.model.clients.borrow_mut();
        for set in sets.values_mut() {
            for (key, mut held) in set.0.into_iter().filter_map(|place| Some((place.key, place.affinity()?))) {
                held.last_seen_tick = held.last_seen_tick.wrapping_sub(ticks);
                set.put(key, &held);
            }
        }
        store(&mut self.ebpf, map::CLIENTS, sets.iter().map(|(at, set)| (*at, *set)))
    }
}

fn fill<K: Plain, V: Plain>(ebpf: &mut Ebpf, name: &str, table: &std::collections::HashMap<K, V>) -> Result<()> {
    let mut m: HashMap<_, Raw<K>, Raw<V>> = ebpf.map_mut(name).with_context(|| name.to_string())?.try_into()?;
    for (k, v) in table {
        m.insert(Raw(*k), Raw(*v), 0)?;
    }
    Ok(())
}

fn add_blocks<A: Plain>(ebpf: &mut Ebpf, name: &str, blocks: &[(A, Block)]) -> Result<()> {
    let mut trie: lpm_trie::LpmTrie<_, Raw<A>, Raw<Block>> = ebpf.map_mut(name).context("blocks")?.try_into()?;
    for (net_be, block) in blocks {
        trie.insert(&lpm_trie::Key::new(block.prefix_len, Raw(*net_be)), Raw(*block), 0)?;
    }
    Ok(())
}

fn store<V: Plain>(ebpf: &mut Ebpf, name: &str, values: impl Iterator<Item = (u32, V)>) -> Result<()> {
    raw::store(ebpf.map(name).with_context(|| name.to_string())?, values);
    Ok(())
}

/// The bitmap of published ports, its words that are not 0.
fn published(ports: &std::collections::HashSet<(u8, u16)>) -> BTreeMap<u32, u64> {
    let mut words = BTreeMap::new();
    for (proto, port) in ports {
        let word = published_word(*proto, *port).expect("TCP or UDP");
        *words.entry(word).or_default() |= published_bit(*port);
    }
    words
}
