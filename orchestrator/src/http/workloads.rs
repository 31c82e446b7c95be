//! Routes for stacks, services and containers.

pub(super) mod catalog;
pub(super) mod compose;
pub(super) mod containers;
pub(super) mod placement;
mod plan;
pub(super) mod port_handover;
pub(super) mod rebalance;
pub(super) mod rollout;
pub(super) mod scaling;
pub(super) mod service_patch;
pub(super) mod services;
pub(super) mod source;
pub(super) mod stacks;
