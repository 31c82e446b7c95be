//! The bookkeeping with which the programs choose the entry that a full conntrack table evicts.
//!
//! A program cannot iterate over a hash map. Each entry therefore has a numbered *slot* that holds its key, and a program
//! samples the slots. They are allocated in chunks, as the table grows.
//!
//! An entry of ORIGINALS4 or ORIGINALS6 has no slot. It is deleted with the conntrack entry that it leads to.

use crate::flow::FlowKey;
use crate::plain::{Plain, plain};

/// The size of each table unless the loader sets [`crate::names::global::FLOW_CAPACITY`].
pub const DEFAULT_CAPACITY: u32 = 65_536;

/// The numbers of the tables of one address family, to which IPv6 adds [`FIRST_OF_IPV6`].
pub const CONNTRACK: u32 = 0;
pub const VIPFLOWS: u32 = 1;
pub const POLICY_FLOWS: u32 = 2;
pub const FIRST_OF_IPV6: u32 = 3;
/// The size of map FLOW_USAGE.
pub const TABLES: u32 = 2 * FIRST_OF_IPV6;

pub const CHUNK_SLOTS: u32 = 32;

/// The value of maps FLOW_SLOTS4 and FLOW_SLOTS6. A slot is free if its key is not in the table. A shorter
/// key lies at its start.
pub type Chunk<A> = [FlowKey<A>; CHUNK_SLOTS as usize];

// SAFETY: an array has no padding between its elements.
unsafe impl<A> Plain for Chunk<A> where FlowKey<A>: Plain {}

/// The key of the chunk that contains a slot.
#[inline(always)]
pub const fn chunk_key(table: u32, slot: u32) -> u32 {
    table << 28 | (slot / CHUNK_SLOTS)
}

/// The size of maps FLOW_SLOTS4 and FLOW_SLOTS6, for tables of `capacity` entries.
pub const fn chunks(capacity: u32) -> u32 {
    FIRST_OF_IPV6 * capacity.div_ceil(CHUNK_SLOTS)
}

/// The value of map FLOW_USAGE. The programs write it, and the agent does when it migrates the table.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Usage {
    /// How many slots have ever been used.
    pub slots: u64,
    /// The [`crate::flow::tick`] at which the table last had no room for a flow, or 0.
    pub full_tick: u32,
    /// In CONNTRACK4 and CONNTRACK6, that flow's published port. In other tables, a hash of its client's address.
    pub full_owner: u32,
}
plain!(Usage = 16 / 8);
