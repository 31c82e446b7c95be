//! Routes for hosts, environments, external addresses, keys, backups and the server itself.

pub(super) mod addresses;
pub(super) mod backup;
pub(super) mod encryption;
pub(super) mod environment;
pub(super) mod environments;
pub(super) mod hosts;
pub(super) mod keys;
pub(super) mod metrics;
pub(super) mod notifiers;
pub(super) mod peers;
pub(super) mod resync;
pub(super) mod rotation;
pub(super) mod servers;
pub(super) mod system;
