//! The counters of a host and of a container, and the kernel as their source.

use std::collections::HashMap;
use std::fs;

use crate::cgroup::{Cgroup, Mounts, Owner};
use crate::procfs;

/// A container to measure.
#[derive(Clone, Debug, Default)]
pub(crate) struct Target {
    pub name: String,
    pub stack: String,
    pub service: String,
    pub spec_revision: u64,
    pub is_docker: bool,
    /// False if it uses the network namespace of the host or of another container, where its traffic is counted.
    pub has_own_network: bool,
    /// 0 means no limit.
    pub limit_cpu_milli: u64,
    pub limit_memory_bytes: u64,
    /// Absent while it has no process.
    pub run: Option<Run>,
    pub oom_exits: OomExits,
    pub restarts: u32,
}

/// One start of a container.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Run {
    pub pid: u32,
    pub started_ms: u64,
}

/// The runs of a container that ended in an OOM kill.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct OomExits {
    pub count: u64,
    pub last_started_ms: u64,
}

/// One reading. CPU time, bytes and kills are totals.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counters {
    pub cpu_us: u64,
    pub memory_bytes: u64,
    pub rx_bytes: u64,
    pub tx_bytes: u64,
    pub oom_kills: u64,
}

/// The size of a machine.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Capacity {
    pub cores: u64,
    pub memory_bytes: u64,
}

pub(crate) trait Source {
    fn host(&mut self) -> Option<(Counters, Capacity)>;
    /// `None` if the process has ended.
    fn container(&mut self, target: &Target, run: Run) -> Option<Counters>;
    /// Releases what is cached for all other runs.
    fn retain(&mut self, _runs: &[Run]) {}
}

pub(crate) struct Kernel {
    uplinks: Vec<String>,
    mounts: Mounts,
    cgroups: HashMap<Run, Cgroup>,
}

impl Kernel {
    pub fn new(uplinks: Vec<String>) -> Kernel {
        let mounts = Mounts::parse(&fs::read_to_string("/proc/self/mountinfo").unwrap_or_default());
        Kernel { uplinks, mounts, cgroups: HashMap::new() }
    }

    fn cgroup(&mut self, target: &Target, run: Run) -> Option<&Cgroup> {
        if !self.cgroups.contains_key(&run) {
            let membership = fs::read_to_string(format!("/proc/{}/cgroup", run.pid)).ok()?;
            let owner = if target.is_docker { Owner::Docker } else { Owner::Process(&target.name) };
            self.cgroups.insert(run, self.mounts.locate(&membership, owner));
        }
        self.cgroups.get(&run)
    }
}

impl Source for Kernel {
    fn host(&mut self) -> Option<(Counters, Capacity)> {
        let read = |name: &str| fs::read_to_string(format!("/proc/{name}")).ok();
        let (cpu_us, cores) = procfs::host_cpu(&read("stat")?)?;
        let (memory_bytes, total_bytes) = procfs::host_memory(&read("meminfo")?)?;
        let (rx_bytes, tx_bytes) =
            procfs::traffic(&read("net/dev")?, &|name| self.uplinks.iter().any(|one| one == name));
        let oom_kills = read("vmstat").and_then(|text| procfs::field(&text, "oom_kill")).unwrap_or(0);
        let counters = Counters { cpu_us, memory_bytes, rx_bytes, tx_bytes, oom_kills };
        Some((counters, Capacity { cores, memory_bytes: total_bytes }))
    }

    fn container(&mut self, target: &Target, run: Run) -> Option<Counters> {
        let cgroup = self.cgroup(target, run)?;
        // A container that an older release started has no cgroup of its own.
        let tree = (!cgroup.is_complete()).then(|| procfs::process_tree(run.pid)).flatten();
        let cpu_us = cgroup.cpu_us().or(tree.map(|(cpu_us, _)| cpu_us))?;
        let (memory_bytes, oom_kills) = cgroup.memory().or(tree.map(|(_, resident_bytes)| (resident_bytes, 0)))?;
        let mut counters = Counters { cpu_us, memory_bytes, oom_kills, ..Counters::default() };
        if target.has_own_network {
            let dev = fs::read_to_string(format!("/proc/{}/net/dev", run.pid)).ok()?;
            (counters.rx_bytes, counters.tx_bytes) = procfs::traffic(&dev, &|name| name != "lo");
        }
        Some(counters)
    }

    fn retain(&mut self, runs: &[Run]) {
        self.cgroups.retain(|run, _| runs.contains(run));
    }
}

#[cfg(test)]
mod resource_stats {
    use std::time::Instant;

    use super::*;

    fn own_process() -> (Target, Run) {
        (Target { name: "shop-web-1".into(), ..Target::default() }, Run { pid: std::process::id(), started_ms: 1 })
    }

    #[test]
    fn a_process_without_a_cgroup_is_measured_through_procfs() {
        let (mut kernel, (target, run)) = (Kernel::new(Vec::new()), own_process());
        let before = kernel.container(&target, run).unwrap();
        let held = std::hint::black_box(vec![1_u8; 32 << 20]);
        let is_counted = |_: &u32| kernel.container(&target, run).unwrap().cpu_us > before.cpu_us;
        assert!((0..1_000_000).find(is_counted).is_some(), "the CPU time never grew");
        assert!(kernel.container(&target, run).unwrap().memory_bytes >= held.len() as u64);
        assert_eq!(kernel.container(&target, Run { pid: u32::MAX, ..run }), None);
    }

    #[test]
    fn the_host_is_measured() {
        let started = Instant::now();
        let (counters, capacity) = Kernel::new(vec!["lo".into()]).host().unwrap();
        println!("reading the host took {:?}", started.elapsed());
        assert!(counters.cpu_us > 0 && capacity.cores > 0);
        assert!((1..capacity.memory_bytes).contains(&counters.memory_bytes));
    }
}
