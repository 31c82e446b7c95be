//! The thin middle: hears people and hosts, lets [`remuda_decide`] say what follows, stores that and tells it. It never forwards a
//! packet and is never asked by one.
//!
//! Reading order:
//! - [`server`]: all of it as `remuda server`
//! - [`environments`]: its fleets, which know nothing of each other
//! - [`fleet`]: the one place where state changes, by the time of [`clock`]; [`store`]: where it is kept; [`vault`]: what seals secrets
//! - [`pki`]: who may talk to whom; [`listen`]: the port; [`link`]: agents, told when [`publisher`] says; [`http`]: people
//! - [`liveness`]: what the failure detector is fed with, and its verdicts written; [`streams`]: reports' streams
//! - [`orders`]: logs, exec, look-ups; [`audit`]: the audit log; [`status`]: the list of problems
//! - [`images`]: digests of tags, and pushed images; [`passwords`]: registry credentials
//! - [`data_dir`]: the layout and lock of the data directory; [`backup`]: archives, snapshots and restore; [`recover`]: local repairs
//!
//! This crate never touches the kernel, a container or a packet.

pub mod audit;
pub mod backup;
mod connections;
pub mod environments;
pub mod fleet;
pub mod http;
pub mod images;
mod ingress;
pub mod link;
pub mod listen;
pub mod liveness;
pub use remuda_pki as pki;
pub mod prefix6;
pub mod replicated;
pub mod rotation;
pub mod server;
pub mod servers;
mod status;

pub use prefix6::Ipv6Prefix;
pub use remuda_cluster::member as members;
use remuda_dispatch::publisher;
pub use remuda_dispatch::{orders, streams};
use remuda_storage::passwords;
pub use remuda_storage::{clock, data_dir, recover, store, vault};
pub use server::{Ready, Server, ServerOptions, run, start};
