//! Limits a process to a tenth of a core, with the CPU controller of either cgroup version.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

const ROOT_V1: &str = "/sys/fs/cgroup/cpu";
const ROOT_V2: &str = "/sys/fs/cgroup";

/// The limit ends when this is dropped.
pub(super) struct Throttle {
    root: &'static Path,
    group: PathBuf,
    pid: u32,
}

impl Throttle {
    /// Children of the process are not limited.
    pub(super) fn new(pid: u32) -> Result<Throttle> {
        let is_v1 = Path::new(ROOT_V1).join("cpu.cfs_quota_us").exists();
        let (root, file) = if is_v1 { (ROOT_V1, "cpu.cfs_quota_us") } else { (ROOT_V2, "cpu.max") };
        let throttle = Throttle { root: Path::new(root), group: Path::new(root).join("remuda-bench-scale"), pid };
        fs::create_dir_all(&throttle.group)?;
        // Microseconds in each period of 100 ms.
        fs::write(throttle.group.join(file), "10000").context("set a CPU quota")?;
        fs::write(throttle.group.join("cgroup.procs"), pid.to_string())?;
        Ok(throttle)
    }
}

impl Drop for Throttle {
    fn drop(&mut self) {
        let _ = fs::write(self.root.join("cgroup.procs"), self.pid.to_string());
        let _ = fs::remove_dir(&self.group);
    }
}
