//! Routes that observe a running fleet: events, logs, exec, port forwarding and packet diagnostics.

pub(super) mod doctor;
pub(super) mod events;
pub(super) mod exec;
pub(super) mod forward;
pub(super) mod logs;
pub(super) mod see;
