//! Commands that show the state of workloads or connect to containers.

pub mod events;
pub mod exec;
pub mod inspect;
pub mod logs;
pub mod port_forward;
pub mod ps;
pub mod services;
pub mod stats;
pub mod status;
pub mod support_bundle;
pub mod ui;
pub mod why;
