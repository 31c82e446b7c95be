//! The CLI's client of the REST API ([`client`]), and the error and terminal helpers that it shares with the commands
//! ([`common`]).

pub mod client;
pub mod common;
