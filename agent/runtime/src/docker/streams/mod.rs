//! Streaming requests to the container engine: [`logs`] and [`exec`].
//!
//! Each has its own connection ([`wire`]) that multiplexes stdout and stderr ([`framing`]).

pub(super) mod exec;
mod framing;
mod lines;
pub(super) mod logs;
mod output;
mod processes;
pub(super) mod wire;
