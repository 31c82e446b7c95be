//! Service keys that configure the container and its process.

pub(crate) mod build;
pub(crate) mod command;
pub(crate) mod engine;
pub(crate) mod resources;
pub(crate) mod signal;
