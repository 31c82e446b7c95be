//! End-to-end tests of the `remuda` binary that need no privileges. They share one test binary to save link time.

#[path = "../common/mod.rs"]
mod common;
mod config;
mod context;
mod removal;
mod scripted;
mod swarm;
mod usage;
mod volumes;
mod with_server;
