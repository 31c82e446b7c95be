//! Mounts, volumes, secrets and configs.

pub(crate) mod blobs;
pub(crate) mod mounts;
pub(crate) mod protection;
pub(crate) mod shipping;
pub(crate) mod volumes;
pub(crate) mod volumes_from;
