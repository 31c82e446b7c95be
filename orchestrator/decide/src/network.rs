//! Addresses and ports: allocation from pools, and the backends of load balancers.

pub(crate) mod addresses;
pub mod alloc;
pub mod balancer;
pub mod blocks;
pub(crate) mod cni;
pub mod floating;
pub(crate) mod heir;
pub(crate) mod host_address;
pub mod native;
pub mod pools;
pub(crate) mod port_backends;
pub mod routed;
pub mod targets;

#[cfg(test)]
pub(crate) mod tests {
    pub(crate) mod heir;
    pub(crate) mod published;
}
