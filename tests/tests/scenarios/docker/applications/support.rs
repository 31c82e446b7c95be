//! Images and faults that the application tests share.

use std::time::Duration;

use anyhow::{Result, ensure};
use remuda_lab::debian::{self, Tree};
use remuda_lab::image::{self, ARCHITECTURE};
use remuda_lab::wait_for;
use remuda_tests::stack::Fleet;
use serde_json::{Value, json};

/// A database that recovers on a busy machine is slow, but after this it is stuck.
pub const LIMIT: Duration = Duration::from_secs(180);

/// Loads `tree` on `hosts` as `localhost/NAME:1` and `localhost/NAME:2`.
pub fn load(fleet: &Fleet, tree: &Tree, name: &str, hosts: &[&str]) -> Result<()> {
    let unused = ["./usr/share/doc", "./usr/share/locale", "./usr/share/man", "./var/cache/apt", "./var/lib/apt"];
    let layer = debian::archive(&tree.cached()?, &unused)?;
    for version in ["1", "2"] {
        let config = json!({"Env": ["PATH=/usr/sbin:/usr/bin:/sbin:/bin", format!("IMAGE_VERSION={version}")]});
        let archive = image::single_layer(&[&format!("localhost/{name}:{version}")], ARCHITECTURE, &config, &layer)?;
        for host in hosts {
            fleet.lab.engine(host)?.load(&archive)?;
        }
    }
    Ok(())
}

/// Deploys `file` with this image version, and waits for the rollout. That can take longer than the default timeout.
pub fn deploy(fleet: &Fleet, stack: &str, file: &str, version: &str) -> Result<()> {
    let path = fleet.file(&format!("{stack}.yml"), &file.replace("VERSION", version))?;
    fleet.remuda(&["up", "--timeout", "5m", "-f", &path.display().to_string(), "-s", stack]).map(drop)
}

/// The output of a shell script in a container.
pub fn shell(fleet: &Fleet, container: &str, script: &str) -> Result<String> {
    Ok(fleet.remuda(&["exec", container, "--", "sh", "-c", script])?.trim().to_owned())
}

/// Waits until the fleet has exactly `count` containers and all of them are healthy.
pub fn wait_healthy(fleet: &Fleet, count: usize) -> Result<Vec<Value>> {
    wait_for(&format!("{count} containers are healthy"), LIMIT, || {
        let all = fleet.containers()?;
        let is_healthy = |container: &Value| container["state"] == "running" && container["health"] == "healthy";
        ensure!(all.len() == count && all.iter().all(is_healthy), "{all:?}");
        Ok(Some(all))
    })
}

/// Runs `during` while `host` is dead, and then brings the host back. As in a power cut, the host is unreachable and its
/// agent and containers are killed.
pub fn without_host(fleet: &mut Fleet, host: &str, during: impl FnOnce(&Fleet) -> Result<()>) -> Result<()> {
    let cut = fleet.lab.cut_off(&[host])?;
    fleet.lab.kill(host)?;
    let engine = fleet.lab.engine(host)?;
    for id in engine.docker(&["ps", "--quiet"])?.lines() {
        engine.docker(&["kill", id])?;
    }
    wait_for(&format!("{host} is dead"), LIMIT, || {
        Ok(fleet.list(&["hosts"])?.iter().any(|it| it["name"] == host && it["state"] == "dead").then_some(()))
    })?;
    during(fleet)?;
    cut.heal()?;
    fleet.lab.start(host)
}
