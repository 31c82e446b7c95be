//! The overlay network: routing, the tunnel, neighbour resolution and local delivery.

pub mod arp;
pub(crate) mod delivery;
pub(crate) mod ecn;
pub(crate) mod mss;
pub(crate) mod native;
pub mod nd;
pub mod route;
pub mod tunnel;
pub(crate) mod tunnel6;
