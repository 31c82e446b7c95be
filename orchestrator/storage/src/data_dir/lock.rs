//! The lock that lets only one server, restore or repair use a data directory.

use std::fs::File;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, bail};
use nix::errno::Errno;
use nix::fcntl::{Flock, FlockArg};

use crate::store::STORE_FILE;

/// A server that fails to start and is restarted by systemd holds the lock for a moment each time.
const ATTEMPTS: u32 = 10;
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// A lock on the directory itself. It leaves no file behind, and ends when it is dropped or the process dies.
pub struct Lock {
    _directory: Flock<File>,
}

impl Lock {
    /// Returns `None` if another process uses the directory.
    pub fn try_acquire(data_dir: &Path) -> anyhow::Result<Option<Lock>> {
        let context = || format!("cannot lock {}", data_dir.display());
        let directory = match Flock::lock(File::open(data_dir).with_context(context)?, FlockArg::LockExclusiveNonblock)
        {
            Ok(directory) => directory,
            Err((_, Errno::EWOULDBLOCK)) => return Ok(None),
            Err((_, error)) => return Err(error).with_context(context),
        };
        // A server of release 0.1.0 locks only its store.
        let store = File::open(data_dir.join(STORE_FILE)).map(|file| Flock::lock(file, FlockArg::LockSharedNonblock));
        let is_store_open = matches!(store, Ok(Err((_, Errno::EWOULDBLOCK))));
        Ok((!is_store_open).then_some(Lock { _directory: directory }))
    }

    /// For commands that need the server to be stopped. Blocks for up to a second.
    pub fn acquire(data_dir: &Path) -> anyhow::Result<Lock> {
        for _ in 0..ATTEMPTS {
            if let Some(lock) = Lock::try_acquire(data_dir)? {
                return Ok(lock);
            }
            std::thread::sleep(RETRY_PAUSE);
        }
        bail!(
            "a server or another restore is running on {}: stop it first, for example with `systemctl stop \
             remuda-server`; containers keep running",
            data_dir.display()
        )
    }
}
