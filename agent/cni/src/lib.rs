//! The Container Network Interface (CNI) plugin, its messages to the agent, and the agent's address allocator.
//!
//! A container runtime runs `remuda` or `remuda-cni` as the [`plugin`]. It parses its [`config`], sends one
//! [`message`] to the agent and prints the result or the [`error`]. It keeps no state: the agent allocates addresses in
//! the [`store`] and sets up interfaces. [`install`] puts the plugin where runtimes look for it.
//!
//! See the CNI specification, version 1.1.0.

pub mod config;
pub mod error;
pub mod install;
pub mod message;
pub mod plugin;
mod result;
pub mod store;
