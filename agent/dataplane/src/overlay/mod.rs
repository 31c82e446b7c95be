//! The path to other hosts: nodes and routes ([`peers`]), XDP on the uplinks ([`xdp`]) and its next hops ([`ways`]).

pub(crate) mod own;
pub(crate) mod peers;
pub(crate) mod peers6;
pub(crate) mod state;
pub mod ways;
pub mod xdp;
