//! Read-only reports about an environment. Most are pure functions of its state.
//!
//! - [`overview`]: its health, and its problems with their next steps
//! - [`inspections`]: what the agents have measured; [`tracker`]: when each problem began; [`metrics`]: the problems for Prometheus
//! - [`shared`]: one recent status for all requests
//! - [`notify`]: which problems to send to a notifier, and how
//! - [`impact`]: what the failure of a host would do
//! - [`events`]: which events concern a stack, a service or a host
//! - [`compose`]: stacks as Compose text, for the editor of the web UI

pub mod compose;
pub mod events;
pub mod impact;
pub mod inspections;
pub mod metrics;
pub mod notify;
pub mod overview;
mod protection;
pub mod shared;
pub mod source;
pub mod tracker;
