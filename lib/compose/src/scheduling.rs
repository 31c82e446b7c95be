//! Service keys that control replicas, placement, start order and updates.

pub(crate) mod depends_on;
pub(crate) mod deploy;
pub(crate) mod partition;
pub(crate) mod placement;
pub(crate) mod scaling;
pub(crate) mod schedule;
pub(crate) mod sidekicks;
pub(crate) mod update;
