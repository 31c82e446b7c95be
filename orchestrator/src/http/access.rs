//! Routes for the audit log, quotas, deploy hooks and former names.

pub(super) mod audit;
pub(super) mod former_names;
pub(super) mod hooks;
pub(super) mod quotas;
