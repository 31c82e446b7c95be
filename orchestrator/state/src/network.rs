//! Addresses and ports: allocation from pools, and the backends of load balancers.

pub mod alloc;
pub mod balancer;
pub mod floating;
pub mod pools;
