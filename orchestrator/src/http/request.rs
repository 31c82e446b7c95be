//! Request handling that all routes share: authentication, queries, pagination, idempotency, ETags and errors.

pub(super) mod auth;
pub(super) mod guard;
pub(super) mod lease;
pub(super) mod once;
pub(super) mod page;
pub(super) mod problem;
pub(super) mod query;
pub(super) mod tag;
