//! Turns the response times of a service's backends into weights. It is pure, and runs in every agent and in the leader.
//!
//! A [`Pool`] takes [`Samples`] and gives each backend an [`Assessment`]. [`weights`] combines that with canary groups
//! and zones. See docs/internals/adaptive-balancing.md.

mod backend;
mod history;
mod pool;
mod samples;
mod spill;
mod weights;

pub use remuda_abi::load as kernel;

pub use self::backend::{Assessment, Pace, Verdict};
pub use self::pool::Pool;
pub use self::samples::Samples;
pub use self::spill::Spill;
pub use self::weights::{COARSE_FULL, Member, coarse, weights};
