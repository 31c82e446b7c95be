//! The packet pipeline: pure over [`hook::Hook`] (packet access) and [`tables::Tables`] (look-ups).
//! Builds for BPF and, unchanged, for the host, where tests, fuzzing and simulation run it.
//!
//! Reading order: [`hook`], [`packet`], [`width`], [`ipv6`], [`parse`], [`tables`], [`verdict`], then
//! [`pipeline`], `uplink` and `published` (all branching), [`stages`] (programs reached by tail call) with `rare`, `control`, `dns` and `refuse`, [`xdp`] (what leaves before all that) with their leaves [`arp`], [`nd`], [`route`], [`tunnel`], [`lb`], [`policy`], [`source`], [`conntrack`],
//! [`nat`], [`vip`]; and [`socket`], the decision of the socket hooks. [`host`] and [`model`] are packet and
//! maps on the host, [`live`] asks a host's real maps. The kernel half (maps, entry points) belongs to the binary.
//!
//! Rules the verifier and LLVM taught, each paid for (`shared/prototypes/pipeline/NOTES.md`):
//! 1. Headers have alignment 1 and are read through accessors; they never travel by value.
//! 2. `#[inline(always)]` on every function here. An out-of-line seam takes `&mut hook` and returns a scalar.
//! 3. No slices of the packet, no panics, no `dyn`; checked or wrapping arithmetic on what a packet says.
//! 4. Enums used as errors are `repr(u32)`.
//! 5. One map per address width.
//! 6. After anything that takes `&mut hook`, views are taken anew; the borrow checker insists.
#![no_std]
#[cfg(not(target_arch = "bpf"))]
extern crate std;

pub mod admission;
pub mod arp;
pub(crate) mod chance;
pub mod client;
pub mod conntrack;
pub(crate) mod control;
pub(crate) mod dns;
pub(crate) mod fragment;
pub mod hook;
pub(crate) mod icmp;
pub mod ipv6;
pub mod lb;
pub(crate) mod message;
pub mod nat;
pub mod nd;
pub(crate) mod options;
pub mod packet;
pub mod parse;
pub mod pipeline;
pub mod place;
pub mod policy;
pub(crate) mod published;
pub(crate) mod rare;
pub(crate) mod refuse;
pub mod route;
pub mod socket;
pub mod sockets;
pub mod source;
pub mod stages;
pub mod state;
pub(crate) mod sum;
pub mod tables;
pub mod tunnel;
pub(crate) mod uplink;
pub mod verdict;
pub mod vip;
pub mod width;
pub mod xdp;

#[cfg(not(target_arch = "bpf"))]
pub mod explain;
#[cfg(not(target_arch = "bpf"))]
pub mod host;
#[cfg(not(target_arch = "bpf"))]
pub mod live;
#[cfg(not(target_arch = "bpf"))]
pub mod model;
#[cfg(not(target_arch = "bpf"))]
mod model6;
