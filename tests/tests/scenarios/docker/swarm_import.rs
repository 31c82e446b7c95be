//! `remuda swarm import` against a real Swarm that shares the fleet's engines.
//!
//! Swarm's VIPs and routing mesh need IPVS, which not every kernel has. Only [`mesh`] uses them; the other stacks have
//! `dnsrr` and host-mode ports.

mod behind_traefik;
pub(super) mod cluster;
mod faults;
mod mesh;
mod round_trip;
mod traffic;
mod visitors;
mod wordpress;
