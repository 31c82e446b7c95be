//! Layouts of the load balancer: frontends, backends, policies, rate limits and traffic counters.

pub mod admission;
pub mod block;
pub mod clients;
pub mod frontend;
pub mod handover;
pub mod load;
pub mod outcome;
pub mod own;
pub mod policy;
pub mod port_ring;
pub mod port_rules;
pub mod rescue;
pub mod sources;
pub mod traffic;
