//! Hosts as network namespaces on this machine, an underlay between them, and fleets of the real binaries.
//!
//! Reading order: [`lab`] (up, down, cut, stop: what people came for), [`state`] (`lab.json`), [`underlay`]
//! (namespaces and links), [`fleet`] (which processes run where; [`member`]: hosts that go and come), [`assignment`] (what hosts are told in file
//! mode), [`supervised`] (the agent beside the server), [`engine`] (a dockerd per host) and [`image`] (what runs in it),
//! [`fault`] (what breaks on purpose), [`hollow`] (a thousand hosts without any of this), [`clean`] and [`mod@residue`] (nothing stays behind), then the tools: [`netns`],
//! [`process`], [`wait`].
//!
//! Used by xtask, tests and benches; never imported by a product crate, and it never fakes a part of the product.

pub mod assignment;
pub mod cgroup;
mod clean;
pub mod conda;
pub mod debian;
pub mod engine;
mod external;
pub mod fault;
mod fleet;
mod hollow;
pub mod image;
pub mod kubernetes;
mod lab;
pub mod lookup;
mod member;
pub mod memory;
pub mod netns;
pub mod newer_nft;
pub mod offload;
mod options;
mod plain;
pub mod process;
pub mod queueing;
mod residue;
mod servers;
mod skip;
mod state;
mod supervised;
pub mod underlay;
pub mod virtio;
mod wait;
mod xdp;

pub use engine::Engine;
pub use hollow::HollowFleet;
pub use lab::{Lab, built};
pub use offload::be_a_wire;
pub use options::{Families, Options, Runtime, Source};
pub use plain::PlainHost;
pub use residue::{namespaces_named, residue};
pub use skip::{MARK as SKIP_MARK, skip};
pub use state::{Client, Host, Server, State};
pub use wait::{extended, is_in_guest, wait_for, wait_until};
pub use xdp::Xdp;
