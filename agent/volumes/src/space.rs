//! Keeps copies from filling the disk on which the volumes of running containers are.

use std::time::Duration;

use anyhow::{Result, ensure};

use crate::tree::Directory;

/// A copy leaves this much free, or a twentieth of a small file system.
const RESERVE_BYTES: u64 = 512 << 20;
/// A fast disk writes less than the reserve in this time.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The free bytes of the directory's file system, and how many of them a copy must leave.
pub(crate) fn available_and_reserve(directory: &Directory) -> Result<(u64, u64)> {
    let found = rustix::fs::fstatvfs(directory)?;
    let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
    Ok((bytes(found.f_bavail), RESERVE_BYTES.min(bytes(found.f_blocks) / 20)))
}

/// Fails unless `needed_bytes` fit on the directory's file system.
pub(crate) fn require(directory: &Directory, needed_bytes: u64) -> Result<()> {
    let (available_bytes, reserve_bytes) = available_and_reserve(directory)?;
    let needed_bytes = needed_bytes.saturating_add(reserve_bytes);
    ensure!(
        needed_bytes <= available_bytes,
        "not enough disk space for the copy: {} MiB are free and at least {} MiB are needed; free some space in \
         Docker's data directory",
        available_bytes >> 20,
        needed_bytes.div_ceil(1 << 20),
    );
    Ok(())
}

/// Runs `work`, which writes to the directory's file system, and cancels it when only the reserve is left.
pub(crate) async fn guard<T>(directory: &Directory, work: impl Future<Output = Result<T>>) -> Result<T> {
    let mut work = std::pin::pin!(work);
    loop {
        require(directory, 0)?;
        if let Ok(outcome) = tokio::time::timeout(CHECK_INTERVAL, &mut work).await {
            return outcome;
        }
    }
}
