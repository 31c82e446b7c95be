//! Commands that run or change Remuda on the local host.

pub mod agent;
pub mod cni;
pub mod doctor;
pub mod hold;
pub mod logging;
pub mod membership;
pub mod proxy;
pub mod server;
pub mod supervisor;
