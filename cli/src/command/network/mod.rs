//! Commands that manage networks, external addresses and blocks, and diagnose the network.

pub mod address;
pub mod block;
pub mod dns;
pub mod doctor;
pub mod drops;
pub mod flows;
pub mod named;
pub mod policy;
pub mod top;
pub mod trace;
