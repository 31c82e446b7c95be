//! One pass of rsync from a volume to a copy.
//!
//! rsync compares sizes and modification times, which misses some changes. So the [`plan`] of a pass first lists every
//! file that may have changed since the previous one, whose [`history`] is in memory, and [`rsync`] transfers those
//! unconditionally. Without that history, it compares checksums.

pub(crate) mod history;
mod mapped;
pub(crate) mod plan;
pub(crate) mod rsync;
