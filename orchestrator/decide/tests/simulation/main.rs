//! Fleets played from seeds against what decides: [`detector`] which hosts live, [`fleet`] everything else.

mod autoscaling_tests;
mod bad_edits;
mod detector;
mod fleet;
mod random;
mod seeds;
