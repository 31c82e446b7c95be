//! Backups of a whole server: [`capture`] writes one, [`snapshots`] does so on a schedule, and [`restore`] installs one.
//!
//! The archive format is defined by [`remuda_backup`].

pub mod capture;
mod records;
pub mod restore;
pub mod snapshots;
pub mod status;
