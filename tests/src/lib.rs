//! What the root tests share: fleets told by files, and sockets inside other namespaces.
//!
//! Nothing here replaces a part of the product: hosts run the real agent, containers are real ones.

pub mod agent_loop;
pub mod build;
pub mod capture;
pub mod counters;
pub mod crowd;
pub mod datagrams;
pub mod engine;
pub mod figure;
pub mod fleet;
pub mod flood;
pub mod http_load;
pub mod image;
pub mod inner;
pub mod lasting;
pub use remuda_lab::lookup;
pub mod pins;
pub mod probe;
pub mod registry;
pub mod ring;
pub mod share;
pub mod shared;
pub mod size;
pub mod stack;
pub mod talk;
pub mod unit;
pub mod wire;
