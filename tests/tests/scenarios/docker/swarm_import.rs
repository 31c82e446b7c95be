//! `remuda swarm import` against a real Swarm that shares the fleet's engines.
//!
//! Swarm's VIPs and routing mesh need IPVS, which not every kernel has. The stacks use `dnsrr` and host-mode ports.

mod cluster;
mod faults;
mod round_trip;
mod traffic;
mod wordpress;
