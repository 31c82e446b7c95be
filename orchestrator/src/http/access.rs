//! Routes for the audit log, quotas and deploy hooks.

pub(super) mod audit;
pub(super) mod hooks;
pub(super) mod quotas;
