//! Routes that observe a running fleet: events, logs, exec, port forwarding and packet diagnostics.

pub(super) mod backends;
pub(super) mod doctor;
pub(super) mod events;
pub(super) mod exec;
pub(super) mod forward;
pub(super) mod logs;
pub(super) mod prometheus;
pub(super) mod see;
pub(super) mod stats;
pub(super) mod status;
