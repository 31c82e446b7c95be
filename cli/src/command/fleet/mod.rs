//! Commands that manage hosts, join tokens, API keys and environments.

pub mod audit;
pub mod ca;
pub mod drain;
pub mod encryption;
pub mod env;
pub mod hook;
pub mod host;
pub mod key;
pub mod notify;
pub mod quota;
pub mod resync;
pub mod servers;
pub mod token;
