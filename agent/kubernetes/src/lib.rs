//! An assignment source that follows a Kubernetes API server instead of a Remuda server.
//!
//! [`objects`] parses the fields that matter, [`translate`] turns them into an assignment and deltas without any I/O,
//! and [`run`] connects both to the API server. `docs/internals/kubernetes.md` has the design.

mod client;
mod health;
pub mod objects;
mod options;
pub mod rollout;
mod source;
pub mod translate;

pub use options::Options;
pub use source::{Host, run, run_with, run_with_extra};
pub use translate::Update;
