//! The routes that change something. Each one ends in calls of the REST API.

pub(crate) mod lookup;
pub(crate) mod node;
pub(crate) mod registry;
pub(crate) mod service;
pub(crate) mod shared;
