//! Watches the connections to backends for ejection and rollout analysis, and decides which host announces a floating
//! address.

pub mod backends;
pub mod floating;
