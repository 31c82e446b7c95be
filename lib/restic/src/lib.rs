//! What agents and servers share to run restic. It starts no process.
//!
//! [`location`] checks where a repository is, [`settings`] has restic's environment and the options of ssh, and [`errors`]
//! explains failures. [`listing`] reads the list of snapshots, and [`forget`] plans their deletion.

pub mod errors;
pub mod forget;
pub mod listing;
pub mod location;
pub mod settings;
