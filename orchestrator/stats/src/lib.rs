//! Resource statistics on the server, and the views that are built from them and from the connection record.
//!
//! [`Statistics`] holds the latest sample of each host and a short [`history`], in memory only. [`rows`] answers
//! `remuda stats`, [`metrics`] and [`discovery`] serve Prometheus, and [`map`] builds the service map.

pub mod backend_metrics;
pub mod discovery;
pub mod history;
pub mod map;
pub mod metrics;
pub mod rows;
mod store;

pub use store::{Reading, Statistics};
