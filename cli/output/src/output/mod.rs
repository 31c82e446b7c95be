//! Terminal and file output: tables, JSON, YAML, plans and packet captures.

mod access;
pub mod age;
pub mod catalog;
pub mod compose_diff;
pub mod confirm;
pub mod docker;
pub mod drain_plan;
mod ingress;
pub mod listing;
mod login;
pub mod merged;
pub mod pcap;
pub mod plan;
pub mod policy;
pub mod problems;
pub mod rows;
pub mod scaling;
pub mod servers;
pub mod status;
pub mod swarm_rows;
pub mod tables;
pub mod volume_rows;
pub mod yaml;

pub use crate::common::terminal;
