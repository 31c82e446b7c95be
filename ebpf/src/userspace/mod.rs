//! The user-space build of the pipeline: packets and maps for tests, fuzzing and `remuda trace`.

pub mod explain;
mod handover;
pub mod host;
pub mod live;
pub mod model;
mod model6;
mod native;
pub mod netpolicy;
mod outcomes;
mod tunnel6;
