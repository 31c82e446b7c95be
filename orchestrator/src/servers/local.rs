//! Changes of membership that need the server of this data directory to be stopped. They may block.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use anyhow::Context;
use remuda_cluster::member::survivor::Survivor;
use remuda_cluster::member::{self, Identity, Options, removed};

use crate::data_dir::lock::Lock;
use crate::data_dir::replace::{self, Staging};

/// Redeems a server token. The server completes the join at its next start.
pub async fn admit(
    data_dir: &Path,
    options: &Options,
    advertise: impl Into<IpAddr>,
    listen: SocketAddr,
) -> anyhow::Result<()> {
    crate::data_dir::create_private(data_dir).with_context(|| format!("cannot create {}", data_dir.display()))?;
    put_away(data_dir)?;
    let _lock = Lock::acquire(data_dir)?;
    member::admit(data_dir, options, &Identity::with_address(options, advertise.into(), listen)).await
}

/// If the server has been removed from its fleet, moves its files aside and returns their new directory.
pub fn put_away(data_dir: &Path) -> anyhow::Result<Option<PathBuf>> {
    if !removed::is_noted(data_dir) {
        return Ok(None);
    }
    let lock = Lock::acquire(data_dir)?;
    removed::mark(data_dir)?;
    match replace::finish(data_dir, &lock)? {
        None => Staging::create(data_dir, &lock)?.commit(),
        finished => Ok(finished),
    }
}

/// Makes this server the only one of its fleet. `confirm` sees the addresses of the others before anything is changed.
pub async fn recover_quorum(
    data_dir: &Path,
    confirm: impl FnOnce(&[String]) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let _lock = Lock::acquire(data_dir)?;
    let survivor = Survivor::inspect(data_dir).await?;
    confirm(&survivor.others)?;
    survivor.recover().await
}
