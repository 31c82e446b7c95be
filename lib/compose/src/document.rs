//! The foundation of the loader: inputs, the YAML tree with positions, typed access to it, limits and diagnostics.

pub(crate) mod context;
pub(crate) mod entry;
pub(crate) mod field;
pub(crate) mod inputs;
pub(crate) mod limits;
pub(crate) mod path;
pub(crate) mod problem;
pub mod quantity;
pub(crate) mod report;
pub(crate) mod sources;
pub(crate) mod value;
