//! What the translations of pods, services and policies share: their inputs, IDs and output.

pub(crate) mod claims;
pub(crate) mod departures;
pub(crate) mod ids;
pub(crate) mod nodes;
pub(crate) mod output;
pub(crate) mod prefix;
mod ranges;
pub(crate) mod store;

use crate::options::Options;

/// The inputs of the translation of one object.
#[derive(Clone, Copy)]
pub(crate) struct Context<'a> {
    pub(crate) options: &'a Options,
    pub(crate) store: &'a store::Store,
    pub(crate) topology: &'a nodes::Topology,
}
