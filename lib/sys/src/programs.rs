//! Finds installed programs.

use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

/// Searched after `PATH`, which a service manager may leave empty.
const STANDARD_PATH: &str = "/usr/local/bin:/usr/bin:/bin";

/// The absolute path of the executable with this name.
pub fn find(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let directories = std::env::split_paths(&path).chain(std::env::split_paths(STANDARD_PATH));
    let mut candidates = directories.filter(|directory| directory.is_absolute()).map(|directory| directory.join(name));
    candidates
        .find(|file| file.metadata().is_ok_and(|found| found.is_file() && found.permissions().mode() & 0o111 != 0))
}
