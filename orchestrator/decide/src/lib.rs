//! Everything the orchestrator decides: state, time and seeds come in as arguments, data goes out.
//!
//! Reading order:
//! - [`state`]: everything known of one environment, as data; [`persist`]: the same as records of a store; [`resume`]: read again
//! - [`change`]: an edit of the state and all that follows
//! - [`accept`]: whether a wish may be; [`declare`]: the wish written into the state; [`difference`]: what that changed, field by field
//! - [`reconcile`]: what follows from it, with [`place`] (what decides on hosts is told) and [`alloc`] (which numbers and addresses)
//! - [`rollout`]: how containers give way to those of a new spec; [`revisions`]: the specs a service had
//! - [`rebalance`]: who moves to hosts that came; [`sidekicks`]: who stands beside whom
//! - [`runtime`]: what runs a service's containers; [`volumes`]: which host has the data they mount; [`blobs`]: secrets and configs
//! - [`balancer`]: where the ports of a service without containers lead, and how it fares
//! - [`health`]: who checks whom, who is healthy, who is replaced
//! - [`rings`]: who owns which slot of what is published
//! - [`publish`]: what each host is told; [`report`]: what each host says; [`join`], [`facts`]: who becomes one
//! - [`detector`]: which hosts live; [`permits`]: who may run what must not run twice
//! - [`environments`]: other fleets of the same server; [`pools`]: which addresses one may have
//! - [`view`]: what people see, [`why`]: and why it is so
//!
//! This crate never opens a socket or a file, reads a clock or draws a number. So `tests/simulation` can play thousands of
//! fleets against it.
//!
//! The source is grouped by subject. Each module imports only from those before it: the crate `remuda-state`, `health`,
//! `publish`, `stack`, `view`, `reconcile`, `fleet`, `scheduling`, `storage`.

mod fleet;
pub mod health;
pub mod publish;
pub mod reconcile;
mod scheduling;
mod stack;
mod storage;
pub mod view;

use remuda_state::{network, text, workload};

pub use fleet::{detector, environments, facts, join, permits, report};
pub use network::{alloc, balancer, floating, pools};
pub use publish::rings;
pub use reconcile::revisions;
pub use remuda_state::encryption;
pub use remuda_state::ownership;
pub use remuda_state::traffic;
pub use remuda_state::{persist, restore, state, table};
pub use scheduling::{rebalance, why};
pub use stack::{accept, declare, difference, policy};
pub use storage::{change, resume};
pub use workload::{blobs, docker_socket, drain, place, rollout, runtime, sidekicks, volumes};
