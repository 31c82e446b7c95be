//! The local volumes that a host reports, with the IDs that identify their data.

use serde::{Deserialize, Serialize};

/// The ID of a volume that Remuda did not create. Any number of volumes have it, so it proves nothing.
pub const UNLABELLED_VOLUME_ID: &str = "unlabelled";
/// Starts the ID of a volume that release 0.1.0 created. That ID is derived from its fleet and node labels.
pub const LEGACY_VOLUME_ID_PREFIX: &str = "node-";
/// How long a host protects an anonymous volume from pruning after its service was removed or its replica moved to another
/// host. Remuda never deletes the volume, as Docker Compose does not.
pub const RETIRED_VOLUME_DAYS: u64 = 7;
/// The list is stored in the host's record, which has to stay small.
const VOLUMES_MAX: usize = 1_000;
/// The longest name that a file system accepts.
const TEXT_MAX_BYTES: usize = 255;

/// The named volumes of the `local` driver on one host.
#[derive(Clone, PartialEq, Eq, prost::Message, Serialize, Deserialize)]
#[serde(default)]
pub struct VolumeInventory {
    /// Sorted by name.
    #[prost(message, repeated, tag = "1")]
    pub volumes: Vec<HostVolume>,
    /// The host has more volumes than are listed.
    #[prost(bool, tag = "2")]
    pub is_partial: bool,
}

/// One volume on a host.
#[derive(Clone, PartialEq, Eq, prost::Message, Serialize, Deserialize)]
#[serde(default)]
pub struct HostVolume {
    #[prost(string, tag = "1")]
    pub name: String,
    /// Stored with the volume, and never changed.
    #[prost(string, tag = "2")]
    pub id: String,
    /// The node ID of the host that created it. 0 if no host of this fleet did.
    #[prost(uint32, tag = "3")]
    pub creator_node_id: u32,
}

/// A volume that Docker created for a mount without a source, or for an image's `VOLUME`.
#[derive(Clone, PartialEq, Eq, prost::Message, Serialize, Deserialize)]
#[serde(default)]
pub struct AnonymousVolume {
    /// Docker's name for it.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The replica whose containers mount it, such as `shop-db-1`.
    #[prost(string, tag = "2")]
    pub replica: String,
    /// Its path in those containers.
    #[prost(string, tag = "3")]
    pub target: String,
    /// The replica's newest container does not mount it. A rollback would.
    #[prost(bool, tag = "4")]
    pub is_unused: bool,
}

/// The server's decisions about the volumes that a host reports.
#[derive(Clone, PartialEq, Eq, prost::Message, Serialize, Deserialize)]
#[serde(default)]
pub struct KeptVolumes {
    /// The named volumes that the host protects from `docker volume prune`.
    #[prost(string, repeated, tag = "1")]
    pub named: Vec<String>,
    /// The anonymous volumes that no new container may get. The host protects them for [`RETIRED_VOLUME_DAYS`].
    #[prost(string, repeated, tag = "2")]
    pub retired: Vec<String>,
}

impl AnonymousVolume {
    /// Sorts a list by replica, drops invalid entries and applies the size limit.
    pub fn normalized(mut all: Vec<Self>) -> Vec<Self> {
        let is_text = |text: &str| text.len() <= TEXT_MAX_BYTES && !text.contains(char::is_control);
        all.retain(|volume| is_text(&volume.name) && is_text(&volume.replica) && is_text(&volume.target));
        all.sort_by(|a, b| (&a.replica, &a.target).cmp(&(&b.replica, &b.target)));
        all.truncate(VOLUMES_MAX);
        all
    }

    /// One warning for each of a service's anonymous volumes, given by their paths, that only its image declares.
    pub fn image_warnings(service: &str, engine: &crate::engine::EngineSpec, targets: &[String]) -> Vec<String> {
        let uncovered = targets.iter().filter(|target| engine.mount_at(target).is_none());
        let warning = |target| {
            format!(
                "service {service}: no mount covers the image's VOLUME {target}, so its data is in an anonymous volume, \
                 which does not follow a container to another host. Mount a named volume there, or a tmpfs if the data \
                 is temporary"
            )
        };
        uncovered.map(warning).collect()
    }
}

impl VolumeInventory {
    /// Sorts the list, drops invalid entries and applies the size limit. Volumes of this fleet are dropped last.
    pub fn normalized(mut self) -> Self {
        let is_word =
            |text: &str| (1..=TEXT_MAX_BYTES).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic());
        self.volumes.retain(|volume| is_word(&volume.name) && is_word(&volume.id));
        if self.volumes.len() > VOLUMES_MAX {
            self.volumes.sort_by(|a, b| (a.creator_node_id == 0, &a.name).cmp(&(b.creator_node_id == 0, &b.name)));
            self.volumes.truncate(VOLUMES_MAX);
            self.is_partial = true;
        }
        self.volumes.sort_by(|a, b| a.name.cmp(&b.name));
        self.volumes.dedup_by(|a, b| a.name == b.name);
        self
    }

    /// Finds a volume in a normalized list.
    pub fn get(&self, name: &str) -> Option<&HostVolume> {
        let index = self.volumes.binary_search_by(|volume| volume.name.as_str().cmp(name)).ok()?;
        self.volumes.get(index)
    }

    /// Whether the host certainly has no volume of this name.
    pub fn lacks(&self, name: &str) -> bool {
        !self.is_partial && self.get(name).is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn volume(name: &str, creator_node_id: u32) -> HostVolume {
        HostVolume { name: name.into(), id: "a1".into(), creator_node_id }
    }

    #[test]
    fn a_long_list_keeps_the_fleets_volumes_and_proves_no_absence() {
        let foreign = (0..VOLUMES_MAX).map(|n| volume(&format!("a{n}"), 0));
        let volumes = foreign.chain([volume("z", 7)]).collect();
        let inventory = VolumeInventory { volumes, is_partial: false }.normalized();
        assert_eq!(inventory.volumes.len(), VOLUMES_MAX);
        assert!(inventory.get("z").is_some() && !inventory.lacks("other"));
    }

    #[test]
    fn entries_with_control_characters_are_dropped() {
        let volumes = vec![volume("b", 1), volume("\x1b[2J", 1), volume("a", 1), volume("b", 1)];
        let inventory = VolumeInventory { volumes, is_partial: false }.normalized();
        assert_eq!(inventory.volumes, [volume("a", 1), volume("b", 1)]);
        assert!(inventory.lacks("c"));
    }
}
