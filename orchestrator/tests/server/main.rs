//! The orchestrator from outside: its port, its data directory, its store. One binary, because linking is what costs.

mod api;
mod common;
mod compat;
mod engine;
mod environments;
mod fleet;
mod health;
mod images;
mod join;
mod liveness;
mod logs;
mod metrics;
mod openapi;
mod recovery;
mod reference;
mod requests;
mod rights;
mod secrets;
mod session;
mod start;
mod store;
mod tls;
mod unreachable;
mod version;
