//! The list of the server's controllers, and the [`Runner`] that runs them in each change of the state.
//!
//! A [`Controller`] gets the state, the [`Inputs`] and the time. It changes the state, and returns [`Effect`]s and its next
//! deadline. This crate reads no clock and does no I/O, so the simulation runs the same code as the server.

mod blocks;
mod controller;
mod gossip;
mod identities;
mod ingress;
mod load;
mod memory;
mod runner;
mod scaling;
mod traffic;

use remuda_decide::reconcile::RULES;

pub use controller::{Controller, Effect, Inputs, Server, Step};
pub use memory::Memory;
pub use runner::{Outcome, Runner};

/// These change the desired state. The rules then bring the containers in line, in the same change.
static BEFORE_RULES: &[&dyn Controller] = &[&scaling::Scaling, &ingress::Proxy, &traffic::Traffic, &load::Load];
static AFTER_RULES: &[&dyn Controller] =
    &[&ingress::Acme, &identities::Identities, &gossip::GossipKey, &blocks::BlockExpiry];

/// Every controller, in the order in which they run.
pub fn controllers() -> impl Iterator<Item = &'static dyn Controller> {
    let rules = RULES.iter().map(|rule| rule as &dyn Controller);
    BEFORE_RULES.iter().copied().chain(rules).chain(AFTER_RULES.iter().copied())
}
