//! Commands that run or change Remuda on the local host.

pub mod agent;
#[cfg(target_env = "gnu")]
mod allocator;
pub mod cni;
pub mod doctor;
pub mod hold;
pub mod logging;
pub mod membership;
pub mod proxy;
pub mod server;
pub mod shutdown;
pub mod supervisor;
