//! The HTTP ingress proxy. `docs/internals/proxy.md` describes the design.
//!
//! [`run`] is the process. The agent configures it through a [`control::Client`]. A connection passes through
//! `listener`, `connection` and `serve`, and each of its requests through `handler`, `stack`, `forward` and `backend`.

mod activity;
mod backend;
mod batch;
mod blocks;
mod builder;
mod certificates;
mod connection;
pub mod control;
mod digest;
mod exchange;
mod forward;
mod handler;
mod headers;
mod listener;
mod lock;
mod log;
mod meter;
pub mod metrics;
mod middleware;
mod names;
mod options;
mod process;
mod proxy_protocol;
mod record;
mod relay;
mod response;
mod scan;
mod serve;
mod shared;
mod socket;
mod stack;
mod streams;
mod subscriber;
mod table;
mod timed;
mod upstream;

/// For the comparison with hyper's client.
#[doc(hidden)]
pub use backend::wire;
pub use options::{DEFAULT_SOCKET, Limits, Options};
pub use process::{Proxy, run};
