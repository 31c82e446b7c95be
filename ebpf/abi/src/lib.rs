//! What the kernel programs and user space must agree on, to the byte, and nothing else.
//!
//! Core only: no I/O, no allocation, no dependency. Reading order:
//! - [`names`]: maps, programs and where they are pinned
//! - [`plain`]: the layout promise of every type here, and how user space hands them to aya
//! - [`addr`]: MAC addresses, well-known addresses and ports
//! - [`host`]: what a program knows of the host it runs on
//! - [`endpoint`]: who may enter where, and how to deliver
//! - [`route`]: what an address is; which hosts are peers
//! - [`next_hop`]: the way to a peer, looked up beforehand
//! - [`counter`]: what is counted, and the named reason of every drop
//! - [`admission`]: how many new flows are let in
//! - [`block`], [`sources`]: blocked networks; the heaviest outside clients
//! - [`tunnel`]: wire format 1
//! - [`tunnel6`]: peers that are reached over IPv6
//! - [`native`]: peers that are reached without the tunnel
//! - [`frontend`]: frontends, backends, lists, rings, owners
//! - [`port_ring`], [`port_rules`], [`own`]: what XDP knows of a published port, its clients and its addresses
//! - [`handover`]: the owners of connections to a port that another program also serves
//! - [`flow`]: conntrack entries and per-packet VIP translations
//! - `flow_table`: the slots from which a full conntrack table chooses what to evict
//! - [`policy`]: clients' last backends, whom a frontend serves, open connections
//! - [`clients`]: where those of outside clients are kept
//! - [`socket`]: what the socket hooks know and remember
//! - [`outcome`]: accepted and failed connections per backend
//! - [`load`]: weights and response times for adaptive balancing
//! - [`rescue`]: addresses of dead members that clients kept
//! - [`netpolicy`], [`connection`]: network policy, and the record of connections
//! - [`stage`]: programs reached by tail call
//! - [`traffic`], [`event`]: how much goes through each frontend; what is told of single packets and flows
//! - [`log`]: the decision log
//! - [`dns`]: fleet names, answered on the interface of who asks
//! - [`hash`], [`checksum`]: the flow hash and the Internet checksum
//!
//! Byte order: names that end in `_be` hold network order, "as it lies in memory"
//! (`u32::from_ne_bytes(ip.octets())`, `port.to_be()`); everything else is host order.
#![no_std]
#![forbid(clippy::indexing_slicing)]

pub mod addr;
pub mod checksum;
pub mod connection;
pub mod counter;
pub mod dns;
pub mod endpoint;
pub mod event;
pub mod flow;
#[doc(hidden)]
pub mod flow_table;
pub mod hash;
pub mod host;
pub mod lb;
pub mod log;
pub mod names;
pub mod native;
pub mod netpolicy;
pub mod next_hop;
pub mod plain;
pub mod route;
pub mod socket;
pub mod stage;
pub mod tunnel;
pub mod tunnel6;

pub use lb::{
    admission, block, clients, frontend, handover, load, outcome, own, policy, port_ring, port_rules, rescue, sources,
    traffic,
};

/// The version of everything in this crate. Raised when a layout, a number or a meaning changes. Agents take over what
/// another build pinned if they know it ([`ABI_OLDEST`]), and refuse it otherwise: nothing is reinterpreted.
///
/// A value grows at its end only, and zeroes there mean what was before: then agents of either build fill up or cut what
/// they find, and `ABI_OLDEST` stays. Stages keep their numbers, too. A new map is empty when programs first ask it.
pub const ABI_VERSION: u32 = 19;
/// The oldest version that shares maps with this one: either takes over what the other pinned. Raised to
/// [`ABI_VERSION`] when something gets another meaning.
pub const ABI_OLDEST: u32 = 3;
