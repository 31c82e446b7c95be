//! Blocked networks: maps BLOCKS4 and BLOCKS6, and the filter in front of them.
//!
//! A look-up in a large trie costs several times as much as forwarding a packet. Map BLOCK_FILTER therefore has a bit for
//! each blocked part of the address space, and the tries are searched only for a client whose bit is set.

use crate::{addr::Ip6, plain::plain};
use core::ops::RangeInclusive;

/// In [`crate::host::Host::flags`]: the tries have entries.
pub const HOST_BLOCKS: u16 = 1 << 7;
/// Size of each trie. While a list is replaced, it holds the old and the new networks.
pub const BLOCKS_MAX: usize = 1 << 19;
/// Size of map BLOCK_FILTER, in words of 64 bits.
pub const FILTER_WORDS: u32 = 1 << (FILTER_PREFIX_LEN - 6);
/// [`Block::until_tick`] of a block that does not expire.
pub const NEVER: u32 = u32::MAX;

/// One bit stands for so many leading bits of an address, in either family.
const FILTER_PREFIX_LEN: u32 = 24;
/// IPv6 networks of at least this length have a bit that is a hash of their site prefix.
const SITE_PREFIX_LEN: u32 = 48;
/// How many nested blocks [`find`] examines. Expired ones remain only while the agent is stopped.
const NESTED_MAX: u32 = 3;

/// Value of the tries. The agent writes it, and the programs count `hits`.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Block {
    /// Dropped packets.
    pub hits: u64,
    /// The first [`crate::flow::tick`] at which it no longer applies.
    pub until_tick: u32,
    /// That of its key, which a look-up does not return.
    pub prefix_len: u32,
}
plain!(Block = 16 / 8);

impl Block {
    pub const fn new(prefix_len: u32, until_tick: u32, hits: u64) -> Block {
        Block { hits, until_tick, prefix_len }
    }
}

/// The address in a key of map BLOCKS4. The kernel stores the value right after it, and `hits` must be aligned.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Padded {
    pub ip_be: u32,
    pad: u32,
}
plain!(Padded = 8 / 4);

impl Padded {
    #[inline(always)]
    pub const fn new(ip_be: u32) -> Padded {
        Padded { ip_be, pad: 0 }
    }
}

/// Key of the tries, aligned.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlockKey<A> {
    pub prefix_len: u32,
    pub net_be: A,
}
plain!(BlockKey<Padded> = 12 / 4, BlockKey<Ip6> = 20 / 4);

/// The most specific block that has not expired. `longest` searches a trie for the client, up to a prefix length.
#[inline(always)]
pub fn find<B: core::borrow::Borrow<Block>>(
    address_bits: u32,
    now_tick: u32,
    longest: impl Fn(u32) -> Option<B>,
) -> Option<B> {
    let mut prefix_len = address_bits;
    for _ in 0..NESTED_MAX {
        let block = longest(prefix_len)?;
        if now_tick < block.borrow().until_tick {
            return Some(block);
        }
        prefix_len = block.borrow().prefix_len.checked_sub(1)?;
    }
    None
}

/// The bit of the filter for an IPv4 address, or for the first word of an IPv6 address.
#[inline(always)]
pub const fn leading_bit(word_be: u32) -> u32 {
    u32::from_be(word_be) >> (32 - FILTER_PREFIX_LEN)
}

/// The second bit of an IPv6 address. Either one can mean a block.
#[inline(always)]
pub const fn site_bit(ip_be: Ip6) -> u32 {
    let site = u64::from_be(ip_be.high) >> (64 - SITE_PREFIX_LEN);
    (site.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> (64 - FILTER_PREFIX_LEN)) as u32
}

/// The bits that an IPv4 network sets.
pub fn bits4(net_be: u32, prefix_len: u32) -> RangeInclusive<u32> {
    let rest = (1 << FILTER_PREFIX_LEN.saturating_sub(prefix_len)) - 1;
    leading_bit(net_be) & !rest..=leading_bit(net_be) | rest
}

/// The bits that an IPv6 network sets.
pub fn bits6(net_be: Ip6, prefix_len: u32) -> RangeInclusive<u32> {
    let [first_be, ..] = net_be.words_be();
    if prefix_len < SITE_PREFIX_LEN { bits4(first_be, prefix_len) } else { site_bit(net_be)..=site_bit(net_be) }
}

/// The words of the filter that hold these bits, each with its mask.
pub fn words(bits: RangeInclusive<u32>) -> impl Iterator<Item = (u32, u64)> {
    let (first, last) = bits.into_inner();
    (first / 64..=last / 64).map(move |word| {
        let (from, to) = (first.max(word * 64) % 64, last.min(word * 64 + 63) % 64);
        (word, u64::MAX << from & u64::MAX >> (63 - to))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::addr::ip_be;

    #[test]
    fn a_network_sets_the_bits_of_its_addresses_and_no_others() {
        let bit = |ip| leading_bit(ip_be(ip));
        assert_eq!(bits4(ip_be([198, 51, 100, 7]), 32), bit([198, 51, 100, 0])..=bit([198, 51, 100, 255]));
        assert_eq!(bits4(ip_be([198, 18, 0, 0]), 15), bit([198, 18, 0, 0])..=bit([198, 19, 255, 255]));
        assert!(words(bits4(0, 0)).map(|(_, mask)| mask).eq((0..FILTER_WORDS).map(|_| u64::MAX)));
        assert!(words(62..=129).eq([(0, 3 << 62), (1, u64::MAX), (2, 3)]));
        let ip = Ip6::new([0x20, 1, 0xd, 0xb8, 0, 1, 0, 2, 0, 0, 0, 0, 0, 0, 0, 9]);
        let site = Ip6::new([0x20, 1, 0xd, 0xb8, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0]);
        assert!(bits6(site, 48).contains(&site_bit(ip)));
        assert!(bits6(site, 32).contains(&bit([0x20, 1, 0xd, 0xb8])));
    }

    #[test]
    fn an_expired_block_does_not_hide_a_wider_one() {
        let blocks = [Block::new(32, 10, 0), Block::new(24, 20, 0)];
        let found = |now| find(32, now, |len| blocks.iter().find(|b| b.prefix_len <= len)).map(|b| b.prefix_len);
        assert_eq!([9, 10, 19, 20].map(found), [Some(32), Some(24), Some(24), None]);
    }
}
