//! Finds out whether a directory is on the same disk as a volume.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use rustix::fs::{AtFlags, Mode, OFlags, StatxFlags};

use crate::job::Job;
use crate::tree::Directory;

/// More layers than encryption, LVM and RAID have together.
const LAYERS_MAX: usize = 8;

/// Whether the disk of `directory`, which was opened in Docker's mount namespace, has one of these volumes.
pub(crate) async fn has_volume(job: &Job, directory: &Directory, volumes: &[String]) -> Result<bool> {
    let mut data = Vec::new();
    for name in volumes {
        data.push(match job.host.storage.volume(name).await?.and_then(|found| found.path) {
            Some(path) => job.open(path).await?,
            None => job.volumes_directory().await?,
        });
    }
    // Docker's own /proc may belong to another PID namespace.
    let proc = Directory::open(Path::new("/proc"))?;
    let read = move || {
        let file = rustix::fs::openat(&proc, "thread-self/mountinfo", OFlags::CLOEXEC, Mode::empty())?;
        let mut table = Vec::new();
        std::io::Read::read_to_end(&mut File::from(file), &mut table)?;
        Ok(String::from_utf8_lossy(&table).into_owned())
    };
    let mounts = job.in_docker(read).await.context("read Docker's mounts")?;
    let own = disks(&mounts, directory)?;
    for volume in &data {
        if !own.is_disjoint(&disks(&mounts, volume)?) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Names for the file system of a directory and for the devices below it.
fn disks(mounts: &str, directory: &Directory) -> Result<BTreeSet<PathBuf>> {
    let found = rustix::fs::statx(directory, c"", AtFlags::EMPTY_PATH, StatxFlags::MNT_ID)?;
    let device = format!("{}:{}", found.stx_dev_major, found.stx_dev_minor);
    let mut disks = BTreeSet::new();
    for name in file_system(mounts, found.stx_mnt_id).into_iter().flatten().chain([device]) {
        add_devices(&Path::new("/sys/dev/block").join(&name), LAYERS_MAX, &mut disks);
        disks.insert(name.into());
    }
    Ok(disks)
}

/// The device number of a mount in proc_pid_mountinfo(5), and its ZFS pool. Unlike that of a file, the number is the
/// same for all subvolumes of a btrfs file system.
fn file_system(mounts: &str, mount_id: u64) -> Option<Vec<String>> {
    let line = mounts.lines().find(|line| line.split(' ').next().and_then(|id| id.parse().ok()) == Some(mount_id))?;
    let pool = line.split_once(" - zfs ").and_then(|(_, source)| source.split(['/', ' ']).next());
    Some([line.split(' ').nth(2)?.to_owned()].into_iter().chain(pool.map(|pool| format!("zfs:{pool}"))).collect())
}

/// Adds a block device in sysfs, the disk that it is a partition of, and the devices that it is made of.
fn add_devices(link: &Path, layers: usize, disks: &mut BTreeSet<PathBuf>) {
    let (Ok(mut device), Some(layers)) = (link.canonicalize(), layers.checked_sub(1)) else { return };
    if device.join("partition").exists() {
        device.pop();
    }
    for lower in fs::read_dir(device.join("slaves")).into_iter().flatten().flatten() {
        add_devices(&lower.path(), layers, disks);
    }
    disks.insert(device);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subvolumes_share_a_device_and_datasets_a_pool() {
        let mounts = "3 1 0:31 /@a /a rw - btrfs /dev/sda rw\n30 1 0:31 /@b /b rw shared:2 - btrfs /dev/sda rw\n\
                      31 1 0:40 / /c rw - zfs tank/docker rw\n";
        assert_eq!(file_system(mounts, 3), file_system(mounts, 30));
        assert_eq!(file_system(mounts, 31).unwrap(), ["0:40", "zfs:tank"]);
        assert_eq!(file_system(mounts, 1), None);
    }

    #[test]
    fn a_logical_volume_is_on_the_disk_of_its_partition() {
        let sys = tempfile::tempdir().unwrap();
        let at = |path: &str| sys.path().canonicalize().unwrap().join(path);
        for directory in ["sda/sda2/partition", "dm-0/slaves"] {
            fs::create_dir_all(at(directory)).unwrap();
        }
        std::os::unix::fs::symlink(at("sda/sda2"), at("dm-0/slaves/sda2")).unwrap();
        let mut disks = BTreeSet::new();
        add_devices(&at("dm-0"), LAYERS_MAX, &mut disks);
        assert_eq!(disks, [at("dm-0"), at("sda")].into());
    }
}
