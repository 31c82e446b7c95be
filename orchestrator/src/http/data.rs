//! Routes for volumes, secrets, configs, images, networks and registry credentials.

pub(super) mod blob_update;
pub(super) mod blob_value;
mod blobs;
pub(super) mod configs;
pub(super) mod images;
pub(super) mod networks;
pub(super) mod policy;
pub(super) mod policy_rules;
pub(super) mod registries;
pub(super) mod secrets;
pub(super) mod swarm;
pub(super) mod unnamed;
pub(super) mod volumes;
