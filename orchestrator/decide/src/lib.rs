//! Everything the orchestrator decides: state, time and seeds come in as arguments, data goes out.
//!
//! Each subject has one module, with its rules and their tests:
//! - [`stack`]: validates a stack and writes it into the [`state`]; [`access`]: what it may refer to
//! - [`imported`]: what is special about the services of an imported Swarm
//! - [`hosts`], [`network`], [`encryption`]: the fleet and its addresses
//! - [`replicas`], [`placement`], [`volumes`], [`blobs`], [`health`]: which containers exist, where, and with which data
//! - [`rollouts`], [`jobs`], [`scaling`], [`traffic`]: how they change with specs, time and load
//! - [`publish`]: the assignments of hosts; [`view`]: the resources of the API
//! - [`restore`], [`resume`]: how a server continues from a backup or from its store
//!
//! [`reconcile`] lists the rules in the order in which they run, and [`change`] applies them after an edit.
//!
//! This crate never opens a socket, reads a clock or draws a number. So `tests/simulation` can play thousands of
//! fleets against it.

pub mod access;
pub mod blobs;
pub mod change;
pub mod encryption;
pub mod health;
pub mod hosts;
pub mod imported;
pub mod jobs;
pub mod network;
pub mod placement;
pub mod publish;
pub mod reconcile;
pub mod replicas;
pub mod restore;
pub mod resume;
pub mod rollouts;
pub mod scaling;
pub mod stack;
mod standing;
pub mod traffic;
pub mod view;
pub mod volumes;

use remuda_records::text;

pub use access::{docker_socket, ownership};
pub use hosts::{detector, drain, environments, facts, join, permits, report};
pub use network::{alloc, balancer, floating, pools};
pub use placement::{place, rebalance, runtime, why};
pub use publish::rings;
pub use remuda_records::{persist, state, table};
pub use replicas::sidekicks;
pub use rollouts::{revisions, rollout};
pub use stack::{accept, declare, difference, policy};
