//! The CLI's client of the REST API ([`client`]), its flags for Compose files ([`compose_file`]), and the error and
//! terminal helpers that both share with the commands ([`common`]).

pub mod client;
pub mod common;
pub mod compose_file;
