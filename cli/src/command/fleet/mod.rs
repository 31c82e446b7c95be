//! Commands that manage hosts, join tokens, API keys and environments.

pub mod drain;
pub mod env;
pub mod host;
pub mod key;
pub mod resync;
pub mod token;
