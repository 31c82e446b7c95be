//! Backups of a whole server: [`capture`] writes one, [`snapshots`] does so on a schedule, and [`restore`] installs one.
//!
//! `uploads` stores them in backup targets, and `pruning` deletes snapshots from append-only ones. The archive format is defined by [`remuda_backup`].

pub mod capture;
pub(crate) mod pruning;
mod records;
mod restic;
pub mod restore;
pub mod snapshots;
pub mod status;
pub(crate) mod uploads;
