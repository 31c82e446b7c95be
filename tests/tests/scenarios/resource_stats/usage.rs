//! What `remuda stats` shows for workloads whose usage is known.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use remuda_lab::image::{ARCHITECTURE, single_layer};
use remuda_lab::process;
use remuda_tests::figure::figure;
use remuda_tests::image::busybox;
use remuda_tests::stack::{Fleet, text};
use remuda_tests::talk::{Mirror, ask_tcp};
use serde_json::{Value, json};

use super::{find, get, get_json, number, wait_for_json};

const MIB: f64 = 1024.0 * 1024.0;
/// `tail` keeps an endless line in memory, and `dd` keeps a block that is never read. The kernel kills the
/// largest process, so `survivor`'s limit is above the size of the process runtime's init.
const STACK: &str = "x-runtime: &runtime RUNTIME
services:
  busy:
    <<: *runtime
    command: [sh, -c, 'while :; do :; done']
    deploy: {resources: {limits: {cpus: '0.1'}}}
  large:
    <<: *runtime
    command: [sh, -c, 'dd if=/dev/zero bs=40M count=1 | sleep 86400']
  survivor:
    <<: *runtime
    command: [sh, -c, 'tail /dev/zero; exec sleep 86400']
    deploy: {resources: {limits: {memory: 96M}}}
  victim:
    <<: *runtime
    command: [tail, /dev/zero]
    restart: 'no'
    deploy: {resources: {limits: {memory: 16M}}}
";

fn usage<'a>(stats: &'a Value, name: &str) -> &'a Value {
    &find(&stats["rows"], &[("name", name)])["usage"]
}

fn check_usage(fleet: &Fleet, runtime: &str) -> Result<()> {
    let file = fleet.file("load.yml", &STACK.replace("RUNTIME", runtime))?;
    fleet.remuda(&["up", "-d", "-s", "load", "-f", &file.display().to_string()])?;
    wait_for_json(fleet, "the containers are measured", "/v1/stats", &|stats| stats["count"] == 4)?;
    let _server = Mirror::start(&fleet.netns("load-large-1")?, "large", "0.0.0.0:7000".parse()?)?;
    let address = format!("{}:7000", text(&fleet.list(&["ps", "load/large"])?[0], "ip"));
    let client = fleet.netns("load-busy-1")?;
    let stats = wait_for_json(fleet, "the usage is as expected", "/v1/stats", &|stats| {
        ask_tcp(&client, &address).is_ok()
            && (0.02..0.15).contains(&number(&usage(stats, "load-busy-1")["cpu_cores"]))
            && number(&usage(stats, "load-large-1")["cpu_cores"]) < 0.02
            && (40.0..60.0).contains(&(number(&usage(stats, "load-large-1")["memory_bytes"]) / MIB))
            && number(&usage(stats, "load-large-1")["rx_bytes_per_second"]) > 0.0
            // A sample can count the kill before the kernel has freed the memory.
            && number(&usage(stats, "load-survivor-1")["memory_bytes"]) < 40.0 * MIB
            && ["load-survivor-1", "load-victim-1"].iter().all(|name| usage(stats, name)["oom_kills"] == 1)
    })?;
    ensure!(number(&usage(&stats, "load-busy-1")["memory_bytes"]) < 20.0 * MIB, "{stats:#}");

    for by in ["container", "service", "host"] {
        println!("{}", fleet.remuda(&["stats", "--by", by, "-o", "wide"])?);
    }
    let largest = fleet.list(&["stats", "load", "--by", "service", "--sort", "memory", "--limit", "1"])?;
    ensure!(largest.len() == 1 && largest[0]["name"] == "load/large", "{largest:?}");
    ensure!(fleet.list(&["stats", "load-busy-1"])?[0]["cpu_limit_cores"] == 0.1);
    let metrics = get(fleet, "/v1/hosts/h1/metrics")?;
    let kills = "\nremuda_container_oom_kills_total{stack=\"load\",service=\"victim\",container=\"load-victim-1\"} 1\n";
    ensure!(metrics.contains(kills) && metrics.contains("\nremuda_host_cpu_seconds_total "), "{metrics}");

    let path = "/v1/stats/history?stack=load";
    wait_for_json(fleet, "the history has a point", path, &|history| history["points"][0].is_object())?;
    let map = wait_for_json(fleet, "the map has the edge", "/v1/map", &|map| map["edges"][0]["to"] == "load/large")?;
    let trace = get_json(fleet, &format!("/v1/trace?{}", text(&map["edges"][0]["ports"][0], "trace")))?;
    ensure!(trace["verdict"] == "delivered", "{trace:#}");
    Ok(())
}

#[test]
fn processes_are_measured() -> Result<()> {
    let fleet = Fleet::up("stats", 1)?;
    check_usage(&fleet, "{}")?;
    let pid = &fleet.list(&["ps", "load/large"])?[0]["pid"];
    let cgroups = std::fs::read_to_string(format!("/proc/{pid}/cgroup"))?;
    ensure!(cgroups.contains("/load-large-1\n"), "a container without limits has no cgroup: {cgroups}");
    Ok(())
}

#[test]
#[ignore = "needs --full"]
fn docker_containers_are_measured() -> Result<()> {
    let Some(fleet) = Fleet::with_docker("stats-docker", 1)? else { return Ok(()) };
    let image = single_layer(&["localhost/busybox:1"], ARCHITECTURE, &json!({"Env": ["PATH=/bin"]}), &busybox()?)?;
    fleet.lab.engine("h1")?.load(&image)?;
    check_usage(&fleet, "{image: 'localhost/busybox:1'}")
}

#[test]
#[ignore = "needs --full"]
fn fifty_containers_are_measured() -> Result<()> {
    let fleet = Fleet::up("stats-cost", 1)?;
    fleet.deploy("idle", "services: {app: {command: [sleep, '86400'], deploy: {replicas: 50}}}")?;
    wait_for_json(&fleet, "all are measured", "/v1/stats", &|stats| stats["count"] == 50)?;
    let agent = fleet.lab.pid("h1")?;
    let (started, before) = (Instant::now(), process::cpu_time(agent));
    std::thread::sleep(Duration::from_secs(30));
    let share = (process::cpu_time(agent) - before).as_secs_f64() / started.elapsed().as_secs_f64();
    figure("the whole agent with 50 containers", 100.0 * share, "% of a core");
    ensure!(get_json(&fleet, "/v1/stats")?["unmeasured"] == 0);
    Ok(())
}
