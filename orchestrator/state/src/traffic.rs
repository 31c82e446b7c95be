//! Decisions that depend on real traffic.
//!
//! [`Record`] sums what hosts count per backend. [`ejection`] takes failing backends out of service, [`analysis`] compares
//! the new containers of a rolling update with the old ones, and [`canary`] paces the update by weight.

pub mod analysis;
pub mod canary;
pub mod ejection;
mod record;
pub mod view;

pub use record::{Backend, Record};

use crate::state::{Rollout, Service};

/// Whether `rollout` introduces a revision. If it restores the one that the service had settled on, its old containers are
/// the unproven ones, so they must not get most of the traffic or be the baseline of a comparison.
fn is_release(service: &Service, rollout: &Rollout) -> bool {
    !rollout.goes_back && rollout.from != service.spec_revision
}
