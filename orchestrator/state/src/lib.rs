//! The state of one environment as data, and the rules that depend on nothing else. `remuda-decide` builds on it.
//!
//! Each module imports only from those before it: [`text`], [`state`], [`network`], [`workload`], [`restore`]. This crate
//! does no I/O and reads no clock.

pub mod encryption;
pub mod native;
pub mod network;
pub mod ownership;
pub mod persist;
pub mod restore;
pub mod state;
pub mod table;
pub mod text;
pub mod traffic;
pub mod workload;
