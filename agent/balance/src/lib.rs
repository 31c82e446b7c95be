//! Watches the connections to backends for ejection and rollout analysis, weights backends by their load, and decides
//! which host announces a floating address.

pub mod backends;
pub mod floating;
pub mod load;
