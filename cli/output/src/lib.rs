//! What the CLI prints: tables, plans and other formats ([`output`]), and the progress of a change ([`follow`]).

pub mod follow;
pub mod output;
pub mod report;

use remuda_client::client;
pub use remuda_client::common;
