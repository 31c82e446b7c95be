//! The per-host daemon. It makes the kernel and the container runtimes match the assignment, and reports the result.
//!
//! [`agent`] starts the [`tasks`] under one [`runner`]. Assignments arrive from a [`source`], over the server connection ([`link`]) or from a
//! file. The [`reconcile`] loop compares [`desired`] with [`observed`] state, and applies the resulting [`plan`]
//! through the [`dataplane`], [`runtime`] and [`names`]. [`report`] sends the [`status`] of containers to the server, with
//! the results of [`health`] checks and of gossip with [`peers`].
//!
//! Operators reach the agent through [`orders`] from the server, the [`admin`] socket and [`telemetry`]. [`see`]
//! answers their questions about packets. [`hollow`] simulates many hosts in one process.
//!
//! The model, dataplane, runtimes, gossip, health checks and host checks are separate crates, re-exported here.

pub mod admin;
pub mod agent;
mod attached;
mod cni;
mod connections;
mod dataplane;
mod encryption;
mod external_dns;
pub mod facts;
mod forwarders;
pub mod freshness;
mod handles;
pub mod hollow;
mod images;
mod ingress;
mod inspection;
mod keeper_process;
pub mod kubernetes;
pub mod leftovers;
pub mod link;
pub mod names;
mod orders;
pub mod peers;
pub mod permits;
pub mod reconcile;
mod report;
mod runner;
mod see;
mod shutdown;
pub mod source;
mod tasks;
pub mod telemetry;
mod upkeep;

pub use agent::{enroll, enroll_with_warnings, run, run_with_extra};
pub use forwarders::run_relay;
pub use ingress::run_proxy;
pub use keeper_process::run_keeper;
pub use names::keeper;
pub use options::{AgentOptions, AssignmentSource, FlowRates, Xdp};
pub use remuda_agent_dataplane as kernel;
pub use remuda_agent_doctor::{self as doctor, preflight};
pub use remuda_agent_health as health;
pub use remuda_agent_model::{action, desired, netpolicy, observed, options, plan, shelf, status, told};
pub use remuda_agent_runtime as runtime;
pub use remuda_agent_volumes as volumes;
pub use remuda_sys::problems;
pub use runtime::process::hold::hold;
