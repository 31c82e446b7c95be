//! The control plane of the built-in HTTP ingress.
//!
//! [`Cache::table`] turns the services of an environment into routes, from three sources: `x-remuda.http`, Rancher's
//! `lb_config` and Traefik labels. [`service`] keeps the proxy's own service in line with the table, [`admit`] checks a
//! deployment against it, and [`delivery`] encodes it for agents. [`certificates`] and [`renewal`] manage certificate
//! records. [`view`] and [`trace`] answer the REST API.
//!
//! Only [`acme`] does I/O. Everything else takes the state and the time as arguments.

pub mod acme;
pub mod admit;
pub mod certificates;
mod compiler;
mod conflicts;
pub mod consent;
pub mod delivery;
mod entry;
mod entry_points;
pub mod exposure;
mod foreign_names;
pub mod import;
mod index;
mod native;
mod ordering;
mod outdated;
pub mod owners;
pub mod plan;
mod rancher;
pub mod renewal;
pub mod server_names;
pub mod service;
mod settings;
mod streams;
mod table;
pub mod trace;
mod traefik;
pub mod view;

pub use compiler::Cache;
pub use entry::{Entry, Source, Standing};
pub use table::Table;
