//! One folder per subject, one file per command.

pub mod account;
pub mod backup;
pub mod catalog;
pub mod compat;
pub mod deploy;
pub mod fleet;
pub mod image;
pub mod ingress;
#[cfg(feature = "host")]
pub mod local;
pub mod network;
pub mod observe;
pub mod project;
pub mod result;
#[cfg(feature = "host")]
pub mod setup;
pub mod storage;
pub mod tool;
