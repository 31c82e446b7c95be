//! What agents and servers share to run restic. It starts no process.
//!
//! [`location`] checks where a repository is, [`settings`] has restic's environment and the options of ssh, and [`errors`]
//! explains failures.

pub mod errors;
pub mod location;
pub mod settings;
