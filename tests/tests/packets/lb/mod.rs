//! Load balancing: VIPs, published ports, policies, conntrack, socket hooks and XDP.

mod admission;
mod autoscaling_tests;
mod backend;
mod blocks;
mod chance;
mod chance6;
mod crowd;
mod datagram;
mod dedicated;
mod eviction;
mod guarded;
mod outbound;
mod place;
mod policy;
mod published;
mod socket;
mod traffic;
mod vip;
pub mod xdp;
mod xdp6;
