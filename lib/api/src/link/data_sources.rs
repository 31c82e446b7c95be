//! The bind sources and anonymous volumes that hosts inspect, so that the server knows which of them hold data.

use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::engine::Mount;

/// In [`super::HostFacts::features`]: the agent reports [`DataSource`]s.
pub const DATA_SOURCES_FEATURE: &str = "data-sources";
/// The list is stored in the host's record, which has to stay small.
const SOURCES_MAX: usize = 2_000;
const TEXT_MAX_BYTES: usize = 1_024;

/// Paths that belong to the host itself. A directory below one of them may belong to an application.
const SYSTEM_PATHS: &str = "/ /etc /etc/group /etc/hostname /etc/hosts /etc/localtime /etc/machine-id /etc/os-release \
    /etc/passwd /etc/resolv.conf /etc/timezone /tmp /usr /var /var/lib/docker /var/lib/docker/volumes /var/log /var/tmp";
/// The same, with everything below them.
const SYSTEM_TREES: &str = "/boot /dev /etc/ssl/certs /lib /proc /run /sys /usr/bin /usr/lib /usr/share/zoneinfo \
    /var/lib/containerd /var/lib/docker/containers /var/log/journal /var/run";

/// What a host has found at a bind source, or in an anonymous volume.
#[derive(Clone, PartialEq, Eq, prost::Message, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct DataSource {
    /// An absolute host path, or Docker's name for an anonymous volume.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Hosts that report the same ID for a path share its files. Empty if the source does not exist.
    #[prost(string, tag = "2")]
    pub id: String,
    /// It contains a regular file, or is one that is not empty.
    #[prost(bool, tag = "3")]
    pub has_data: bool,
}

/// The sources that a host inspects besides those of its own containers.
#[derive(Clone, PartialEq, Eq, prost::Message, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct WatchedSources {
    /// Paths that hold data on some host. This host reports those that it has.
    #[prost(string, repeated, tag = "1")]
    pub paths: Vec<String>,
    /// Sources that have held data on this host. It also reports those that no longer exist.
    #[prost(string, repeated, tag = "2")]
    pub recorded: Vec<String>,
}

impl WatchedSources {
    pub fn new(paths: Vec<String>, recorded: Vec<String>) -> Self {
        Self { paths, recorded }
    }
}

impl DataSource {
    /// The ID of every path on a network or cluster file system.
    pub const NETWORK_ID: &str = "network";

    pub fn new(name: impl Into<String>, id: impl Into<String>, has_data: bool) -> Self {
        Self { name: name.into(), id: id.into(), has_data }
    }

    /// Whether a container can store its own data through this mount of a host path.
    pub fn is_tracked(mount: &Mount) -> bool {
        let is_system = |path: &Path| {
            SYSTEM_PATHS.split(' ').any(|system| path == Path::new(system))
                || SYSTEM_TREES.split(' ').any(|tree| path.starts_with(tree))
        };
        mount.kind == "bind" && !mount.read_only && !is_system(Path::new(&mount.source))
    }

    /// Sorts a list by name, drops invalid entries and applies the size limit. Sources with data are dropped last.
    pub fn normalized(mut all: Vec<Self>) -> Vec<Self> {
        let is_text = |text: &str| text.len() <= TEXT_MAX_BYTES && !text.contains(char::is_control);
        all.retain(|source| is_text(&source.name) && is_text(&source.id));
        if all.len() > SOURCES_MAX {
            all.sort_by_key(|source| !source.has_data);
            all.truncate(SOURCES_MAX);
        }
        all.sort_by(|a, b| a.name.cmp(&b.name));
        all.dedup_by(|a, b| a.name == b.name);
        all
    }

    /// Finds a source in a normalized list.
    pub fn find<'a>(all: &'a [Self], name: &str) -> Option<&'a Self> {
        all.get(all.binary_search_by(|source| source.name.as_str().cmp(name)).ok()?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn system_paths_and_read_only_mounts_are_not_tracked() {
        let bind = |source: &str| Mount { kind: "bind".into(), source: source.into(), ..Mount::default() };
        for source in ["/", "/var/log/", "/var/run/docker.sock", "/dev/ttyUSB0", "/etc/localtime", "/sys/fs/cgroup"] {
            assert!(!DataSource::is_tracked(&bind(source)), "{source}");
        }
        for source in ["/srv/db", "/etc/letsencrypt", "/var/log/shop", "/library", "/var/lib/mysql"] {
            assert!(DataSource::is_tracked(&bind(source)), "{source}");
            assert!(!DataSource::is_tracked(&Mount { read_only: true, ..bind(source) }), "{source}");
        }
    }
}
