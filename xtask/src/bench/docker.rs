//! Stacks of containers from images, beside Swarm and `docker run`.

pub mod plain;
pub mod swarm;

use self::plain::IMAGE as PEERS_IMAGE;
use super::report::Report;
use crate::{cargo, setup};
use anyhow::{Context, Result, bail, ensure};
use remuda_lab::{Engine, Lab, Options, engine, wait_for};
use serde_json::Value;
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

/// Name of the bench's own lab, beside a default one that may run.
const LAB: &str = "bench-docker";
const HOSTS: usize = 3;
const ROUNDS: usize = 7;
const FEW: usize = 6;
const MANY: usize = 30;
/// After this it is stuck.
const LIMIT: Duration = Duration::from_secs(120);
const WEB: &str = "services:\n  web:\n    image: localhost/web\n    ports: ['8081:80']\n    deploy: {replicas: 6}\n";

const HMS_IMAGE: &str = "localhost/hms";
const HMS_UP: &str = "remuda up -d of the HMS stack: time until the command returns";
const HMS_HEALTHY: &str = "remuda up -d of the HMS stack: time until web and lb are healthy";
const HMS_ANSWERS: &str = "remuda up -d of the HMS stack: time until every host returns HTTP 200";
const UP: &str = "remuda up of 6 containers";
const SCALE: &str = "remuda scale from 6 to 30 containers";
const SWARM_UP: &str = "docker service create of 6 containers";
const SWARM_SCALE: &str = "docker service scale from 6 to 30 containers";
const PEER_UP: &str = "docker run -d of 6 containers, no network";
const PEER_SCALE: &str = "docker run -d of 24 more containers, no network";

pub fn run() -> Result<()> {
    setup::engine()?;
    engine::check().map_err(anyhow::Error::msg)?;
    cargo::build_whoami()?;
    // What an interrupted one left.
    Lab::down(LAB)?;
    let lab = Lab::up(&Options::new(LAB, HOSTS).with_docker())?;
    lab.load_image(HMS_IMAGE, 8080)?;
    lab.load_image(PEERS_IMAGE, 80)?;
    let swarm = swarm::Swarm::of(plain::PlainDocker::up(HOSTS, |engine| engine)?)?;
    let mut report = Report::new("docker");
    for round in 0..ROUNDS {
        println!("round {} of {ROUNDS}", round + 1);
        hms(&lab, &mut report)?;
        grow(&lab, &mut report)?;
        let (up, scale) = swarm.grow(PEERS_IMAGE, FEW, MANY)?;
        report.sample(SWARM_UP, "s", up.as_secs_f64());
        report.sample(SWARM_SCALE, "s", scale.as_secs_f64());
        peers(&lab, &mut report)?;
    }
    report.ratio("time for 6 containers: remuda / Swarm", UP, SWARM_UP);
    report.ratio("time for 24 more containers: remuda / Swarm", SCALE, SWARM_SCALE);
    report.ratio("time for 6 containers: remuda / docker run", UP, PEER_UP);
    report.ratio("time for 24 more containers: remuda / docker run", SCALE, PEER_SCALE);
    report.print();
    report.save()
}

/// From the command to a page at every host. The image is local, so that no engine waits for a public registry.
fn hms(lab: &Lab, report: &mut Report) -> Result<()> {
    let folder = lab.dir().join("hms");
    fs::create_dir_all(&folder)?;
    for name in ["docker-compose.yml", "rancher-compose.yml"] {
        let file = fs::read_to_string(cargo::at("tests/corpus/hms").join(name))?;
        fs::write(folder.join(name), file.replace("rawmind/hms", HMS_IMAGE))?;
    }
    let begin = Instant::now();
    remuda(lab, &folder, &["up", "-d", "-s", "HMS"])?;
    report.sample(HMS_UP, "s", begin.elapsed().as_secs_f64());
    wait_for("web and lb are healthy", LIMIT, || {
        let services = list(lab, "services")?;
        let is_well = |name: &str| services.iter().any(|s| s["name"] == name && s["healthy"] == 1);
        Ok((is_well("web") && is_well("lb")).then_some(()))
    })?;
    report.sample(HMS_HEALTHY, "s", begin.elapsed().as_secs_f64());
    for host in &lab.state.hosts {
        let url = format!("http://{}:8080/", host.underlay_ip);
        let curl = ["curl", "--silent", "--fail", "--max-time", "5", &url];
        wait_for(&format!("{url} answers"), LIMIT, || lab.output("client", &curl).map(Some))?;
    }
    report.sample(HMS_ANSWERS, "s", begin.elapsed().as_secs_f64());
    remuda(lab, cargo::root(), &["down", "HMS"]).map(drop)
}

/// `up` and `scale` return when as many run.
fn grow(lab: &Lab, report: &mut Report) -> Result<()> {
    let file = lab.dir().join("web.yml");
    fs::write(&file, WEB).with_context(|| format!("writing {}", file.display()))?;
    let begin = Instant::now();
    remuda(lab, cargo::root(), &["up", "-f", &file.display().to_string(), "-s", "app"])?;
    report.sample(UP, "s", begin.elapsed().as_secs_f64());
    ensure!(running(lab)? == FEW, "`up` returned before {FEW} containers were running");
    let begin = Instant::now();
    remuda(lab, cargo::root(), &["scale", &format!("app/web={MANY}")])?;
    report.sample(SCALE, "s", begin.elapsed().as_secs_f64());
    ensure!(running(lab)? == MANY, "`scale` returned before {MANY} containers were running");
    remuda(lab, cargo::root(), &["down", "app"]).map(drop)
}

/// The same numbers by `docker run -d`, spread over the same engines, all engines at once.
fn peers(lab: &Lab, report: &mut Report) -> Result<()> {
    let engines: Vec<Engine> = lab.host_names().iter().map(|host| lab.engine(host)).collect::<Result<_>>()?;
    report.sample(PEER_UP, "s", docker_run(&engines, FEW)?.as_secs_f64());
    report.sample(PEER_SCALE, "s", docker_run(&engines, MANY - FEW)?.as_secs_f64());
    engines.iter().try_for_each(remove_peers)
}

fn docker_run(engines: &[Engine], count: usize) -> Result<Duration> {
    let begin = Instant::now();
    let run = |engine: &Engine| {
        let args = ["run", "--detach", "--network=none", "--label=bench.peer=1", PEERS_IMAGE];
        (0..count / engines.len()).try_for_each(|_| engine.docker(&args).map(drop))
    };
    let done: Result<()> = std::thread::scope(|scope| {
        let threads: Vec<_> = engines.iter().map(|engine| scope.spawn(move || run(engine))).collect();
        threads.into_iter().try_for_each(|thread| thread.join().unwrap_or_else(|e| std::panic::resume_unwind(e)))
    });
    done.map(|()| begin.elapsed())
}

fn remove_peers(engine: &Engine) -> Result<()> {
    let ids = engine.docker(&["ps", "--quiet", "--filter", "label=bench.peer=1"])?;
    let ids: Vec<&str> = ids.split_whitespace().collect();
    engine.docker(&[&["rm", "--force"], ids.as_slice()].concat()).map(drop)
}

fn running(lab: &Lab) -> Result<usize> {
    Ok(list(lab, "ps")?.iter().filter(|container| container["state"] == "running").count())
}

fn list(lab: &Lab, what: &str) -> Result<Vec<Value>> {
    let text = remuda(lab, cargo::root(), &[what, "-o", "json"])?;
    serde_json::from_str(&text).with_context(|| format!("remuda {what} -o json did not print an array"))
}

/// `remuda ARGS` in a folder, which must succeed.
fn remuda(lab: &Lab, folder: &Path, args: &[&str]) -> Result<String> {
    let out = lab.command(args)?.current_dir(folder).output()?;
    if !out.status.success() {
        bail!("remuda {}: {}", args.join(" "), String::from_utf8_lossy(&out.stderr).trim());
    }
    Ok(String::from_utf8_lossy(&out.stdout).into_owned())
}
