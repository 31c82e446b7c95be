//! The agent's model: desired state, observed state, and the plan of actions that leads from one to the other.
//!
//! [`told`] holds the assignment, [`desired`] derives this host's objects from it, and [`plan`] compares them with
//! [`observed`] to produce [`action`]s. [`status`] and [`shown`] describe the result.
//!
//! This crate is pure: it has no clock, no randomness and no I/O.

pub mod action;
mod attached_names;
pub mod attachment;
pub mod blocks;
pub mod desired;
pub mod devices;
pub mod exits;
pub mod netpolicy;
pub mod observed;
pub mod options;
pub mod outcomes;
pub mod plan;
pub mod shelf;
pub mod shown;
pub mod status;
pub mod told;
