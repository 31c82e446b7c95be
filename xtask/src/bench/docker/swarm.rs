//! A Docker swarm on the hosts of a second lab.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use remuda_lab::Engine;

use super::plain::{self, IMAGE, PlainDocker};
use crate::bench::fleet::Place;

/// A VIP needs IPVS, which not every kernel has. Without one, Swarm has less to do.
const CREATE: [&str; 7] =
    ["service", "create", "--detach", "--no-resolve-image", "--network=app", "--endpoint-mode=dnsrr", "--name=web"];
const LIMIT: Duration = Duration::from_secs(120);
/// Listing containers costs the engines CPU time, so it is not done more often.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The first engine is the manager.
pub struct Swarm(PlainDocker);

impl Swarm {
    pub fn of(hosts: PlainDocker) -> Result<Swarm> {
        let engines = &hosts.engines;
        let (manager, address) = (&engines[0], &hosts.lab.state.hosts[0].underlay_ip);
        manager.docker(&["swarm", "init", "--advertise-addr", address])?;
        let token = manager.docker(&["swarm", "join-token", "--quiet", "worker"])?;
        for worker in &engines[1..] {
            worker.docker(&["swarm", "join", "--token", token.trim(), address])?;
        }
        manager.docker(&["network", "create", "--driver", "overlay", "app"])?;
        Ok(Swarm(hosts))
    }

    /// Starts one task on each host, in the overlay network.
    pub fn tasks(&self) -> Result<Vec<Place>> {
        let command = [&CREATE[..], &["--mode=global", IMAGE]].concat();
        self.time(&command, self.0.engines.len())?;
        self.0.engines.iter().map(|engine| plain::place(engine, "app")).collect()
    }

    /// The times to start `few` replicas and to scale them to `many`. The service is removed afterwards.
    pub(super) fn grow(&self, image: &str, few: usize, many: usize) -> Result<(Duration, Duration)> {
        let (replicas, scale) = (format!("--replicas={few}"), format!("web={many}"));
        let up = self.time(&[&CREATE[..], &[&replicas, image]].concat(), few)?;
        let grown = self.time(&["service", "scale", "--detach", &scale], many)?;
        self.time(&["service", "rm", "web"], 0)?;
        Ok((up, grown))
    }

    /// The time from the command until the engines have `count` containers, all of them running.
    fn time(&self, command: &[&str], count: usize) -> Result<Duration> {
        let begin = Instant::now();
        self.0.engines[0].docker(command)?;
        loop {
            let all = self.0.engines.iter().map(Engine::containers).collect::<Result<Vec<_>>>()?.concat();
            if all.len() == count && all.iter().all(|container| container["State"] == "running") {
                return Ok(begin.elapsed());
            }
            let tasks = || self.0.engines[0].docker(&["service", "ps", "--no-trunc", "web"]).unwrap_or_default();
            ensure!(begin.elapsed() < LIMIT, "Swarm did not reach {count} containers:\n{}", tasks());
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}
