//! Image tags. [`pin`] decides which content each service gets, and [`resolve`] asks the registries through the hosts.

pub mod pin;
pub mod resolve;
