//! Evidence that a container belongs to this host: the dataplane that it is connected to, and its data directory.

use std::path::{Path, PathBuf};

/// What a network namespace is connected to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Attachment {
    /// The node ids of this host's dataplanes that know the namespace.
    pub node_ids: Vec<u16>,
    /// It has a container interface, which may lead to another agent on the same machine.
    pub has_interface: bool,
}

/// Examines the network namespace at a path such as `/proc/PID/ns/net`.
pub type Probe<'a> = &'a (dyn Fn(&Path) -> Attachment + Sync);

/// The canonical form of a path whose end may no longer exist.
pub(crate) fn resolve(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let resolved = path.ancestors().find_map(|base| {
        let rest = path.strip_prefix(base).ok()?;
        Some(base.canonicalize().ok()?.components().chain(rest.components()).collect())
    });
    resolved.unwrap_or(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deleted_directory_is_resolved_through_the_links_above_it() {
        let dir = tempfile::tempdir().expect("a directory");
        let real = dir.path().canonicalize().expect("it exists").join("real");
        std::fs::create_dir(&real).expect("created");
        std::os::unix::fs::symlink(&real, dir.path().join("link")).expect("created");
        assert_eq!(resolve(&dir.path().join("link/agent")), real.join("agent"));
        assert_eq!(resolve(&dir.path().join("link")).as_os_str(), real.as_os_str());
    }
}
