//! `remuda init` and `remuda join`, which set up the server or the agent as a systemd service, and the
//! commands that recover or remove such a host: [`restore`], [`reconnect`], [`recover`] and [`leave`].
//!
//! `init` and `join` validate everything before they keep a change. They then store an incomplete [`record`], configure
//! and start the unit, and mark the record complete. An incomplete record allows the same command to run again.

mod changes;
mod decide;
mod env_file;
mod host;
pub mod init;
mod installed;
pub mod join;
pub mod leave;
pub mod promote;
mod readiness;
pub mod reconnect;
mod record;
pub mod recover;
pub mod restore;
mod systemd;
mod tunnel_port;
