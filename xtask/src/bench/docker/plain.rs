//! The hosts of a second lab, which run Docker and no agent.

use anyhow::{Context, Result};
use remuda_lab::{Engine, Lab, Options, Xdp, engine, image};

use crate::bench::fleet::Place;
use crate::{cargo, setup};

const LAB: &str = "bench-swarm";
/// Every engine has this image. Its port is one that the benchmarks' own servers do not use.
pub const IMAGE: &str = "localhost/web";
const PORT: u16 = 8088;

pub struct PlainDocker {
    pub engines: Vec<Engine>,
    pub lab: Lab,
}

impl PlainDocker {
    /// `configure` sets the options of each engine.
    pub fn up(hosts: usize, configure: fn(Engine) -> Engine) -> Result<PlainDocker> {
        setup::engine()?;
        engine::check().map_err(anyhow::Error::msg)?;
        if !image::whoami().exists() {
            cargo::build_whoami()?;
        }
        Lab::down(LAB)?;
        // The links are those of `fleet::lab`.
        let mut lab = Lab::up(&Options::new(LAB, hosts).with_docker().from_files().with_xdp(Xdp::Off))?;
        lab.load_image(IMAGE, PORT)?;
        let mut engines = Vec::new();
        for host in lab.state.hosts.clone() {
            let data_dir = host.data_dir.display().to_string();
            lab.output(&host.name, &[&host.argv[0], "leave", "--data-dir", &data_dir])?;
            lab.kill(&host.name)?;
            let engine = configure(lab.engine(&host.name)?.without_live_restore());
            engine.stop()?;
            engine.start()?;
            engines.push(engine);
        }
        Ok(PlainDocker { engines, lab })
    }
}

/// The namespace of an engine's only container, and its address in `network`.
pub fn place(engine: &Engine, network: &str) -> Result<Place> {
    let containers = engine.containers()?;
    let id = containers.first().and_then(|container| container["Id"].as_str()).context("no container runs")?;
    let container = engine.ask(&format!("/containers/{id}/json"))?;
    let ip = container["NetworkSettings"]["Networks"][network]["IPAddress"].as_str();
    let ip = ip.with_context(|| format!("the container is not in network {network}"))?.to_owned();
    Ok(Place { netns: format!("/proc/{}/ns/net", container["State"]["Pid"]), vip: ip.clone(), ip })
}
