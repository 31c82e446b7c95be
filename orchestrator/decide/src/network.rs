//! Addresses and ports: allocation from pools, and the backends of load balancers.

pub(crate) mod addresses;
pub mod alloc;
pub mod balancer;
pub(crate) mod cni;
pub mod floating;
pub(crate) mod heir;
pub mod native;
pub mod pools;
pub mod routed;

#[cfg(test)]
pub(crate) mod tests {
    pub(crate) mod heir;
    pub(crate) mod published;
}
