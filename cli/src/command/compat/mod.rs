//! The Docker Swarm and Rancher spellings of commands.

pub mod docker_api;
pub mod node;
pub mod refused;
pub mod rm;
pub mod service;
pub mod stack;
pub mod swarm;
mod swarm_import;
mod tasks;
pub mod update;
