//! Finds the cgroup files that the pause of a container needs.

use std::path::PathBuf;

use crate::cgroup::{Mounts, Owner};

/// The v1 hierarchies by which Docker and systemd find the processes that they stop.
const SUPERVISING: [&str; 4] = ["freezer", "devices", "pids", "name=systemd"];

/// The directory of the cgroup that freezes a container.
#[derive(Clone, Debug)]
pub enum Freezer {
    V1(PathBuf),
    V2(PathBuf),
}

fn mounts() -> Mounts {
    Mounts::parse(&std::fs::read_to_string("/proc/self/mountinfo").unwrap_or_default())
}

/// The freezer of the Docker container that has this process.
pub fn of_container(pid: u32) -> Option<Freezer> {
    let (mounts, membership) = (mounts(), std::fs::read_to_string(format!("/proc/{pid}/cgroup")).ok()?);
    let v1 = mounts.directory(&membership, Owner::Docker, Some("freezer"), "freezer.state").map(Freezer::V1);
    v1.or_else(|| mounts.directory(&membership, Owner::Docker, None, "cgroup.freeze").map(Freezer::V2))
}

/// The root cgroups. A process in them outlives the service or container that started it.
pub fn root_cgroups() -> Vec<PathBuf> {
    mounts().points(&SUPERVISING)
}
