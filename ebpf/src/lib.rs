//! The packet pipeline: pure over [`hook::Hook`] (packet access) and [`tables::Tables`] (look-ups).
//! Builds for BPF and, unchanged, for the host, where tests, fuzzing and simulation run it.
//!
//! Each module imports only those above it:
//! - [`packet`]: packet access, headers, parsing, NAT and verdicts
//! - `parsed`: the boundaries between parsing, deciding and forwarding
//! - [`tables`]: the map look-ups, as traits
//! - [`conntrack`]: per-flow state, fragments and connection rate limits
//! - [`lb`]: frontends, backends and load-balancing algorithms
//! - [`overlay`]: routing, the tunnel, ARP, neighbour discovery and local delivery
//! - `icmp`, `dns`: responses that the dataplane writes itself
//! - `netpolicy`: the stages that enforce network policy
//! - [`pipeline`]: one function per hook and per tail call; all branching is here
//! - [`userspace`]: packets and maps outside the kernel
//!
//! The maps (`bpf/`) and the entry points (`main.rs`) belong to the binary.
//!
//! Rules the verifier and LLVM taught, each paid for (`shared/prototypes/pipeline/NOTES.md`):
//! 1. Headers have alignment 1 and are read through accessors; they never travel by value.
//! 2. `inline(always)` on every function here, but only for BPF: on the host it yields megabytes of code.
//!    Only the boundaries of `parsed` are function calls.
//! 3. No slices of the packet, no panics, no `dyn`; checked or wrapping arithmetic on what a packet says.
//! 4. Enums used as errors are `repr(u32)`.
//! 5. One map per address width.
//! 6. After anything that takes `&mut hook`, views are taken anew; the borrow checker insists.
#![no_std]
#[cfg(not(target_arch = "bpf"))]
extern crate std;

pub mod conntrack;
pub(crate) mod dns;
pub(crate) mod icmp;
pub mod lb;
pub(crate) mod netpolicy;
pub mod overlay;
pub mod packet;
#[doc(hidden)]
pub mod parsed;
pub mod pipeline;
pub mod tables;
#[cfg(not(target_arch = "bpf"))]
pub mod userspace;

pub use conntrack::{admission, client, place, sockets, state};
pub use lb::{policy, socket, source, vip};
pub use overlay::{arp, nd, route, tunnel};
pub use packet::{hook, ipv6, nat, parse, verdict, width};
pub use pipeline::{stages, xdp};
#[cfg(not(target_arch = "bpf"))]
pub use userspace::{explain, host, live, model};
#[doc(hidden)]
pub use {netpolicy::decide::Undecided, pipeline::published::Arrival};
