//! Keeps copies from filling the disk on which the volumes of running containers are.

use std::sync::Mutex;
use std::time::Duration;

use anyhow::{Result, ensure};

use crate::locks::lock;
use crate::tree::Directory;

/// A copy leaves this much free, or a twentieth of a small file system.
const RESERVE_BYTES: u64 = 512 << 20;
/// A fast disk writes less than the reserve in this time.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The size of the files that any job is cloning.
static CLONING_BYTES: Mutex<u64> = Mutex::new(0);

/// The free bytes of the directory's file system, and how many of them a copy must leave.
pub(crate) fn available_and_reserve(directory: &Directory) -> Result<(u64, u64)> {
    let found = rustix::fs::fstatvfs(directory)?;
    let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
    Ok((bytes(found.f_bavail), RESERVE_BYTES.min(bytes(found.f_blocks) / 20)))
}

/// How much of `needed_bytes` does not fit on the directory's file system. None if [`require`] would succeed.
pub(crate) fn lacking_bytes(directory: &Directory, needed_bytes: u64) -> Result<Option<u64>> {
    let (available_bytes, reserve_bytes) = available_and_reserve(directory)?;
    Ok(Some(needed_bytes.saturating_add(reserve_bytes).saturating_sub(available_bytes)).filter(|bytes| *bytes > 0))
}

/// Fails unless `needed_bytes` fit on the directory's file system.
pub(crate) fn require(directory: &Directory, needed_bytes: u64) -> Result<()> {
    require_with_credit(directory, needed_bytes, 0)
}

fn require_with_credit(directory: &Directory, needed_bytes: u64, credit_bytes: u64) -> Result<()> {
    let (available_bytes, reserve_bytes) = available_and_reserve(directory)?;
    let needed_bytes = needed_bytes.saturating_add(reserve_bytes);
    ensure!(
        needed_bytes <= available_bytes.saturating_add(credit_bytes),
        "not enough disk space for the copy: {} MiB are free and at least {} MiB are needed; free some space in \
         Docker's data directory",
        available_bytes >> 20,
        needed_bytes.div_ceil(1 << 20),
    );
    Ok(())
}

/// Runs `work`, which writes to the directory's file system, and cancels it when only the reserve is left.
pub(crate) async fn guard<T>(directory: &Directory, work: impl Future<Output = Result<T>>) -> Result<T> {
    run_while(|| require(directory, 0), work).await
}

/// As [`guard`], for work that makes reflinks. XFS reports an extent as used while it clones it, so the files that are
/// being cloned count as free. Work that writes data must not rely on that space.
pub(crate) async fn guard_reflinks<T>(directory: &Directory, work: impl Future<Output = Result<T>>) -> Result<T> {
    // The lock keeps a clone from starting or ending unnoticed during the measurement.
    run_while(|| require_with_credit(directory, 0, *lock(&CLONING_BYTES)), work).await
}

/// Runs `clone`, which makes a reflink of a file that occupies `size_bytes`.
pub(crate) fn while_cloning<T>(size_bytes: u64, clone: impl FnOnce() -> T) -> T {
    *lock(&CLONING_BYTES) += size_bytes;
    let outcome = clone();
    *lock(&CLONING_BYTES) -= size_bytes;
    outcome
}

async fn run_while<T>(check: impl Fn() -> Result<()>, work: impl Future<Output = Result<T>>) -> Result<T> {
    let mut work = std::pin::pin!(work);
    loop {
        check()?;
        if let Ok(outcome) = tokio::time::timeout(CHECK_INTERVAL, &mut work).await {
            return outcome;
        }
    }
}

#[test]
fn a_file_is_credited_only_during_its_clone_and_never_to_a_copy_of_data() {
    let directory = Directory::open(&std::env::temp_dir()).unwrap();
    let fits = || require_with_credit(&directory, 1 << 60, *lock(&CLONING_BYTES)).is_ok();
    assert_eq!([fits(), while_cloning(1 << 61, fits), fits()], [false, true, false]);
    assert!(while_cloning(1 << 61, || require(&directory, 1 << 60)).is_err());
}
