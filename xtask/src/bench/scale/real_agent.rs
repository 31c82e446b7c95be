//! Measures one real agent among the simulated hosts, which skip decoding and have no dataplane.

use std::time::Duration;

use anyhow::Result;
use remuda_lab::memory::Memory;
use remuda_lab::{HollowFleet, Lab, Options, netns, process};

use super::{LIMIT, PLAYERS, STACKS, deploy};
use crate::bench::report::Report;

const HOST: &str = "h2";
const IDLE_WINDOW: Duration = Duration::from_secs(20);

pub(super) fn measure(hosts: usize, report: &mut Report) -> Result<()> {
    let mut lab = Lab::up(&Options::new("bench-agent", 2))?;
    lab.leave(HOST)?;
    lab.stop("server")?;
    // The simulated fleet listens on loopback addresses, so it runs in the namespace of the real host.
    netns::inside(&lab.netns(HOST)?, || in_fleet(&mut lab, hosts + 1, report))?
}

fn in_fleet(lab: &mut Lab, hosts: usize, report: &mut Report) -> Result<()> {
    let mut fleet = HollowFleet::up("bench-scale", &PLAYERS)?;
    lab.join(HOST, &fleet.remuda(&["token", "create"])?, &[])?;
    fleet.remuda(&["host", "pause", HOST])?;
    fleet.wait_in_sync(hosts, 0, LIMIT)?;
    let pid = lab.pid(HOST)?;
    let mut before = process::cpu_time(pid);
    let mut used = || {
        let now = process::cpu_time(pid);
        now - std::mem::replace(&mut before, now)
    };

    deploy(&fleet, STACKS)?;
    let generation = fleet.wait_in_sync(hosts, 0, LIMIT)?;
    report.sample("real agent: CPU time for the deployment", "s", used().as_secs_f64());
    std::thread::sleep(IDLE_WINDOW);
    report.sample("real agent: idle CPU", "cores", used().div_duration_f64(IDLE_WINDOW));
    let memory = Memory::of(pid)?;
    report.sample("real agent: private memory", "MB", memory.private_bytes as f64 / 1e6);
    report.sample("real agent: BPF maps", "MB", memory.map_bytes() as f64 / 1e6);

    fleet.kill_server();
    fleet.start_server()?;
    fleet.wait_in_sync(hosts, generation, LIMIT)?;
    report.sample("real agent: CPU time for a reconnection", "s", used().as_secs_f64());
    report.sample("real agent: RSS, peak", "MB", process::peak_rss_bytes(pid) as f64 / 1e6);
    Ok(())
}
