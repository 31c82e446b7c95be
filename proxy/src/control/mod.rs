//! The control socket, through which the agent configures a proxy and reads its state.
//!
//! Each request and each reply is one line of JSON. Private keys travel only here, and are never written to a file.

mod client;
mod message;
mod server;

pub use client::{Client, connect};
pub use message::{Applied, Status};
pub(crate) use server::Controller;

pub use crate::blocks::{BlockHits, BlockUpdate};
pub use crate::metrics::Stats;
