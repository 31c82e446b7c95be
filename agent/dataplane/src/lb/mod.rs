//! The load balancer's maps: frontends, backends, Maglev tables and client affinity.
//!
//! [`balance`] writes them, [`held`] mirrors them in memory, [`adopt`] reads what a previous agent left, and
//! [`audit`] finds changes made by others.

mod adopt;
mod arena;
pub(crate) mod audit;
pub(crate) mod balance;
mod cells;
pub(crate) mod clients;
mod held;
mod keys;
pub(crate) mod loads;
pub(crate) mod locals;
pub(crate) mod nft;
pub(crate) mod outbound;
pub(crate) mod outcomes;
mod port_handover;
mod ports;
pub mod refusals;
pub(crate) mod rescues;
mod rings;
mod stale_clients;
pub(crate) mod state;
mod tables;
mod values;
