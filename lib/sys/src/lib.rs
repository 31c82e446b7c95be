//! Operating-system helpers that the agent's crates and the server share.

pub mod activation;
pub mod clock;
pub mod descriptor;
pub mod directory;
pub mod durable;
pub mod machine;
pub mod metrics;
pub mod priority;
pub mod problems;
pub mod programs;
pub mod supervise;
pub mod watchdog;
