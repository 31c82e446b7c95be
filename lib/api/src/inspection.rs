//! What an agent finds when it inspects its host for the fleet's status.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// In [`crate::link::HostFacts::features`]: the agent sends an [`Inspection`] at this interval.
pub const FEATURE: &str = "inspection";
pub const INTERVAL_MS: u64 = 5_000;
/// The start of the [`Disk::role`] of one volume or bind source that has a file system of its own.
pub const VOLUME_ROLE_PREFIX: &str = "volume:";
/// The server keeps no more disks of a host.
pub const DISKS_MAX: usize = 64;

/// What must remain free: a percentage, and the amounts that are enough on a disk of any size.
struct Reserve {
    percent: u64,
    bytes: u64,
    inodes: u64,
}

const LOW: Reserve = Reserve { percent: 10, bytes: 20 << 30, inodes: 100_000 };
const FULL: Reserve = Reserve { percent: 2, bytes: 1 << 30, inodes: 10_000 };
/// A disk at the limit must not alternate between full and not full.
const STILL_FULL: Reserve = Reserve { percent: 4, bytes: 2 << 30, inodes: 20_000 };

/// It replaces the host's previous one.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Inspection {
    #[prost(message, repeated, tag = "1")]
    pub disks: Vec<Disk>,
    /// Without the containers whose sockets could not be listed.
    #[prost(message, repeated, tag = "2")]
    pub listeners: Vec<Listeners>,
}

/// The TCP ports on which one run of a container listens, apart from those on a loopback address.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Listeners {
    /// The container's [`crate::link::ContainerStatus::name`] and [`crate::link::ContainerStatus::started`].
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(string, tag = "2")]
    pub started: String,
    #[prost(uint32, repeated, tag = "3")]
    pub ports: Vec<u32>,
}

impl Inspection {
    /// Whether a disk that every new container needs is full.
    pub fn is_disk_full(&self) -> bool {
        self.disks.iter().any(|disk| disk.is_full && !disk.is_of_one_volume())
    }
}

/// The file system below a directory.
#[derive(Clone, PartialEq, Eq, prost::Message, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Disk {
    /// What the directory contains: `docker`, `volumes`, `containerd`, `volume:NAME`, `volume:/BIND_SOURCE`, `agent` or `server`.
    #[prost(string, tag = "1")]
    pub role: String,
    #[prost(string, tag = "2")]
    pub path: String,
    /// Directories of one host that have the same number share their space.
    #[prost(uint64, tag = "3")]
    pub device: u64,
    #[prost(uint64, tag = "4")]
    pub used_bytes: u64,
    /// Without the blocks that are reserved for root.
    #[prost(uint64, tag = "5")]
    pub available_bytes: u64,
    /// Both inode counts are 0 if the file system has no limit.
    #[prost(uint64, tag = "6")]
    pub used_inodes: u64,
    #[prost(uint64, tag = "7")]
    pub available_inodes: u64,
    #[prost(bool, tag = "8")]
    pub is_full: bool,
    /// Why it could not be measured. Otherwise empty.
    #[prost(string, tag = "9")]
    pub error: String,
}

impl Disk {
    /// `space` is the device number, the used and available bytes, and the used and available inodes.
    pub fn new(role: &str, path: &str, space: Result<[u64; 5], String>, was_full: bool) -> Disk {
        let [device, used_bytes, available_bytes, used_inodes, available_inodes] = space.clone().unwrap_or_default();
        let (role, path, error) = (role.to_owned(), path.to_owned(), space.err().unwrap_or_default());
        let disk = Disk {
            role,
            path,
            device,
            used_bytes,
            available_bytes,
            used_inodes,
            available_inodes,
            error,
            is_full: false,
        };
        Disk { is_full: disk.lacks(if was_full { &STILL_FULL } else { &FULL }).contains(&true), ..disk }
    }

    pub fn is_of_one_volume(&self) -> bool {
        self.role.starts_with(VOLUME_ROLE_PREFIX)
    }

    /// Whether it is low on space, and whether it is low on inodes.
    pub fn shortage(&self) -> [bool; 2] {
        self.lacks(&LOW)
    }

    /// As `df` shows it, for space and for inodes.
    pub fn used_percent(&self) -> [u64; 2] {
        let percent = |used: u64, available: u64| {
            (u128::from(used) * 100).div_ceil((u128::from(used) + u128::from(available)).max(1)) as u64
        };
        [percent(self.used_bytes, self.available_bytes), percent(self.used_inodes, self.available_inodes)]
    }

    fn lacks(&self, reserve: &Reserve) -> [bool; 2] {
        let [space, inodes] = self.used_percent().map(|used| used + reserve.percent > 100);
        [space && self.available_bytes < reserve.bytes, inodes && self.available_inodes < reserve.inodes]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    /// Whether it is low, and whether it is full.
    fn level(size_bytes: u64, available_bytes: u64, inodes: [u64; 2], was_full: bool) -> (bool, bool) {
        let space = [1, size_bytes - available_bytes, available_bytes, inodes[0], inodes[1]];
        let disk = Disk::new("docker", "/", Ok(space), was_full);
        (disk.shortage().contains(&true), disk.is_full)
    }

    #[test]
    fn the_limits_suit_small_and_large_disks() {
        let small = [11, 9, 3, 1].map(|percent| level(10 * GIB, 10 * GIB * percent / 100, [0, 0], false));
        assert_eq!(small, [(false, false), (true, false), (true, false), (true, true)]);
        let large = [30 * GIB, 10 * GIB, GIB / 2].map(|available| level(4000 * GIB, available, [0, 0], false));
        assert_eq!(large, [(false, false), (true, false), (true, true)]);
    }

    #[test]
    fn inodes_count_and_a_full_disk_needs_twice_the_reserve_to_recover() {
        assert_eq!(level(GIB, GIB, [1000, 0], false), (true, true));
        assert_eq!([3, 5].map(|percent| level(GIB, GIB * percent / 100, [0, 0], true).1), [true, false]);
        assert!(!Disk::new("docker", "/", Err("no response".into()), false).is_full);
    }
}
