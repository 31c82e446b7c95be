//! A Docker swarm on the hosts of a second lab, as the peer of `remuda scale`.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use remuda_lab::{Engine, Lab, Options};

const LAB: &str = "bench-swarm";
const LIMIT: Duration = Duration::from_secs(120);
/// Listing containers costs the engines CPU time, so it is not done more often.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The first engine is the manager. No agent or server runs in the lab.
pub(super) struct Swarm {
    engines: Vec<Engine>,
    _lab: Lab,
}

impl Swarm {
    pub(super) fn up(hosts: usize, image: &str) -> Result<Swarm> {
        Lab::down(LAB)?;
        let mut lab = Lab::up(&Options::new(LAB, hosts).with_docker().from_files())?;
        lab.load_image(image, 80)?;
        let mut engines = Vec::new();
        for host in lab.state.hosts.clone() {
            let data_dir = host.data_dir.display().to_string();
            lab.output(&host.name, &[&host.argv[0], "leave", "--data-dir", &data_dir])?;
            lab.kill(&host.name)?;
            let engine = lab.engine(&host.name)?.without_live_restore();
            engine.stop()?;
            engine.start()?;
            engines.push(engine);
        }
        let (manager, address) = (&engines[0], &lab.state.hosts[0].underlay_ip);
        manager.docker(&["swarm", "init", "--advertise-addr", address])?;
        let token = manager.docker(&["swarm", "join-token", "--quiet", "worker"])?;
        for worker in &engines[1..] {
            worker.docker(&["swarm", "join", "--token", token.trim(), address])?;
        }
        manager.docker(&["network", "create", "--driver", "overlay", "app"])?;
        Ok(Swarm { engines, _lab: lab })
    }

    /// The times to start `few` replicas and to scale them to `many`. The service is removed afterwards.
    pub(super) fn grow(&self, image: &str, few: usize, many: usize) -> Result<(Duration, Duration)> {
        let (replicas, scale) = (format!("--replicas={few}"), format!("web={many}"));
        // A VIP needs IPVS, which not every kernel has. Without one, Swarm has less to do.
        let options = ["--detach", "--no-resolve-image", "--network=app", "--endpoint-mode=dnsrr", "--name=web"];
        let up = self.time(&[&["service", "create"], &options[..], &[&replicas, image]].concat(), few)?;
        let grown = self.time(&["service", "scale", "--detach", &scale], many)?;
        self.time(&["service", "rm", "web"], 0)?;
        Ok((up, grown))
    }

    /// The time from the command until the engines have `count` containers, all of them running.
    fn time(&self, command: &[&str], count: usize) -> Result<Duration> {
        let begin = Instant::now();
        self.engines[0].docker(command)?;
        loop {
            let all = self.engines.iter().map(Engine::containers).collect::<Result<Vec<_>>>()?.concat();
            if all.len() == count && all.iter().all(|container| container["State"] == "running") {
                return Ok(begin.elapsed());
            }
            let tasks = || self.engines[0].docker(&["service", "ps", "--no-trunc", "web"]).unwrap_or_default();
            ensure!(begin.elapsed() < LIMIT, "Swarm did not reach {count} containers:\n{}", tasks());
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}
