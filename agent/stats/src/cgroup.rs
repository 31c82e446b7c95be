//! Finds the cgroups of a container and reads their counters, on cgroup v1, v2 or a mix of both.

use std::fs;
use std::path::{Path, PathBuf};

use crate::procfs::field;

/// The length of a Docker container ID in hex.
const DOCKER_ID_LEN: usize = 64;

/// The runtime that made a container's cgroups.
#[derive(Clone, Copy)]
pub(crate) enum Owner<'a> {
    Docker,
    /// With the name of the container.
    Process(&'a str),
}

impl Owner<'_> {
    /// The part of `path` that is the container's own cgroup. A process can be in a child of that cgroup, or, if the
    /// container has none, in one that it shares with others.
    fn own_part(self, path: &str) -> Option<PathBuf> {
        let is_own = |dir: &&Path| {
            let name = dir.file_name().and_then(|name| name.to_str()).unwrap_or_default();
            match self {
                // `ID` with the cgroupfs driver, and `docker-ID.scope` with systemd.
                Owner::Docker => name.split(|c: char| !c.is_ascii_hexdigit()).any(|hex| hex.len() == DOCKER_ID_LEN),
                Owner::Process(container) => {
                    name == container && dir.ancestors().nth(2).is_some_and(|root| root.ends_with("remuda"))
                }
            }
        };
        // A path with `..` is outside this process's cgroup namespace.
        Path::new(path).ancestors().find(is_own).filter(|_| !path.starts_with("/..")).map(Path::to_owned)
    }
}

struct Mount {
    /// The cgroup that appears at `point`.
    root: PathBuf,
    point: PathBuf,
    /// The mount options of a v1 hierarchy, which include its controllers. `None` for v2.
    options: Option<String>,
}

pub(crate) struct Mounts(Vec<Mount>);

impl Mounts {
    /// Parses `/proc/self/mountinfo`.
    pub fn parse(mountinfo: &str) -> Mounts {
        let one = |line: &str| {
            let (head, tail) = line.split_once(" - ")?;
            let (mut head, mut tail) = (head.split(' ').skip(3), tail.split(' '));
            let options = match tail.next()? {
                "cgroup" => Some(tail.nth(1)?.to_owned()),
                "cgroup2" => None,
                _ => return None,
            };
            Some(Mount { root: head.next()?.into(), point: head.next()?.into(), options })
        };
        Mounts(mountinfo.lines().filter_map(one).collect())
    }

    /// `membership` is `/proc/PID/cgroup` of the container's process.
    pub fn locate(&self, membership: &str, owner: Owner) -> Cgroup {
        let either = |controller: &str, v1_file: &str, v2_file: &str| {
            let v1 = self.directory(membership, owner, Some(controller), v1_file).map(Directory::V1);
            v1.or_else(|| self.directory(membership, owner, None, v2_file).map(Directory::V2))
        };
        Cgroup {
            cpu: either("cpuacct", "cpuacct.usage", "cpu.stat"),
            memory: either("memory", "memory.usage_in_bytes", "memory.current"),
        }
    }

    /// The mount points of v2, and of the v1 hierarchies that have one of these options.
    pub fn points(&self, wanted: &[&str]) -> Vec<PathBuf> {
        let is_wanted = |options: &str| options.split(',').any(|option| wanted.contains(&option));
        let mounts = self.0.iter().filter(|mount| mount.options.as_deref().is_none_or(is_wanted));
        mounts.map(|mount| mount.point.clone()).collect()
    }

    /// The container's directory in the hierarchy of a v1 controller, or else in that of v2, if it has `file`.
    pub fn directory(&self, membership: &str, owner: Owner, controller: Option<&str>, file: &str) -> Option<PathBuf> {
        let is_listed = |list: &str| controller.is_some_and(|wanted| list.split(',').any(|name| name == wanted));
        let mut lines = membership.lines().filter_map(|line| line.split_once(':')?.1.split_once(':'));
        let (_, path) = lines.find(|(list, _)| if controller.is_some() { is_listed(list) } else { list.is_empty() })?;
        let own = owner.own_part(path)?;
        let mounts = self.0.iter().filter(|mount| mount.options.as_deref().map_or(controller.is_none(), is_listed));
        let mut candidates = mounts.filter_map(|mount| Some(mount.point.join(own.strip_prefix(&mount.root).ok()?)));
        candidates.find(|dir| dir.join(file).exists())
    }
}

enum Directory {
    V1(PathBuf),
    V2(PathBuf),
}

/// The cgroups of one container.
pub(crate) struct Cgroup {
    cpu: Option<Directory>,
    memory: Option<Directory>,
}

impl Cgroup {
    pub fn is_complete(&self) -> bool {
        self.cpu.is_some() && self.memory.is_some()
    }

    pub fn cpu_us(&self) -> Option<u64> {
        match self.cpu.as_ref()? {
            Directory::V1(dir) => Some(number(dir, "cpuacct.usage")? / 1000),
            Directory::V2(dir) => keyed(dir, "cpu.stat", "usage_usec"),
        }
    }

    /// The bytes in use and the number of OOM kills. Like `docker stats`, it does not count the inactive page cache.
    pub fn memory(&self) -> Option<(u64, u64)> {
        let (dir, usage, inactive, events) = match self.memory.as_ref()? {
            Directory::V1(dir) => (dir, "memory.usage_in_bytes", "total_inactive_file", "memory.oom_control"),
            Directory::V2(dir) => (dir, "memory.current", "inactive_file", "memory.events"),
        };
        let used_bytes = number(dir, usage)?.saturating_sub(keyed(dir, "memory.stat", inactive)?);
        Some((used_bytes, keyed(dir, events, "oom_kill").unwrap_or(0)))
    }
}

fn number(dir: &Path, file: &str) -> Option<u64> {
    fs::read_to_string(dir.join(file)).ok()?.trim().parse().ok()
}

fn keyed(dir: &Path, file: &str, name: &str) -> Option<u64> {
    field(&fs::read_to_string(dir.join(file)).ok()?, name)
}

#[cfg(test)]
mod resource_stats {
    use super::*;

    const V1_MEMORY: [(&str, &str); 3] = [
        ("memory.usage_in_bytes", "5000\n"),
        ("memory.stat", "inactive_file 1\ntotal_inactive_file 1000\n"),
        ("memory.oom_control", "oom_kill_disable 0\noom_kill 2\n"),
    ];
    const V2_CPU: [(&str, &str); 1] = [("cpu.stat", "usage_usec 77\nuser_usec 70\n")];

    fn write(dir: &Path, files: &[(&str, &str)]) {
        fs::create_dir_all(dir).unwrap();
        files.iter().for_each(|(name, text)| fs::write(dir.join(name), text).unwrap());
    }

    fn hybrid(base: &Path, root: &str) -> Mounts {
        let base = base.display();
        Mounts::parse(&format!(
            "1 0 0:1 / /proc rw - proc proc rw\n\
             2 0 0:2 {root} {base}/cpu rw shared:9 - cgroup cgroup rw,cpu,cpuacct\n\
             3 0 0:3 {root} {base}/memory rw - cgroup cgroup rw,memory\n\
             4 0 0:4 {root} {base}/unified rw - cgroup2 cgroup2 rw\n"
        ))
    }

    fn read(cgroup: &Cgroup) -> (Option<u64>, Option<(u64, u64)>) {
        (cgroup.cpu_us(), cgroup.memory())
    }

    #[test]
    fn docker_on_v1_is_read_below_the_root_of_the_mount() {
        let (base, id) = (tempfile::tempdir().unwrap(), "ab".repeat(32));
        write(&base.path().join(format!("cpu/docker/{id}")), &[("cpuacct.usage", "9000000\n")]);
        write(&base.path().join(format!("memory/docker/{id}")), &V1_MEMORY);
        let membership = format!("4:memory:/outer/docker/{id}\n2:cpu,cpuacct:/outer/docker/{id}\n0::/outer\n");
        let cgroup = hybrid(base.path(), "/outer").locate(&membership, Owner::Docker);
        assert_eq!(read(&cgroup), (Some(9000), Some((4000, 2))));
    }

    #[test]
    fn docker_on_v2_is_read_at_its_scope_although_its_process_has_moved_to_a_child() {
        let (base, scope) = (tempfile::tempdir().unwrap(), format!("system.slice/docker-{}.scope", "0f".repeat(32)));
        let dir = base.path().join("unified").join(&scope);
        write(&dir, &V2_CPU);
        write(
            &dir,
            &[
                ("memory.current", "900\n"),
                ("memory.stat", "inactive_file 100\n"),
                ("memory.events", "oom 4\noom_kill 1\n"),
            ],
        );
        let cgroup = hybrid(base.path(), "/").locate(&format!("0::/{scope}/init.scope\n"), Owner::Docker);
        assert_eq!(read(&cgroup), (Some(77), Some((800, 1))));
    }

    #[test]
    fn a_process_uses_both_versions_on_a_hybrid_host() {
        let (base, own) = (tempfile::tempdir().unwrap(), "remuda/00ff/shop-web-1");
        write(&base.path().join("cpu"), &[("cpuacct.usage", "1\n")]);
        write(&base.path().join("unified").join(own), &V2_CPU);
        write(&base.path().join("memory").join(own), &V1_MEMORY);
        let membership = format!("4:memory:/{own}\n2:cpu,cpuacct:/\n0::/{own}\n");
        let cgroup = hybrid(base.path(), "/").locate(&membership, Owner::Process("shop-web-1"));
        assert_eq!(read(&cgroup), (Some(77), Some((4000, 2))));
    }

    #[test]
    fn a_cgroup_that_is_shared_with_others_is_not_used() {
        let base = tempfile::tempdir().unwrap();
        write(&base.path().join("unified/remuda/00ff/holders"), &V2_CPU);
        let cgroup = hybrid(base.path(), "/").locate("0::/remuda/00ff/holders\n", Owner::Process("shop-web-1"));
        assert_eq!((cgroup.is_complete(), read(&cgroup)), (false, (None, None)));
    }
}
