//! Adds applications with volumes, routes and network policy to the fleet, and measures what they cost the leader.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use remuda_lab::{HollowFleet, process, wait_for};
use serde_json::{Map, Value, json};

use super::LIMIT;
use crate::bench::report::Report;

const STACKS: usize = 10;
/// Each site has a route, a database with a volume, and a rule in both directions.
const SITES_PER_STACK: usize = 50;
const WEB_REPLICAS: usize = 2;
const IDLE_WINDOW: Duration = Duration::from_secs(10);
const REQUESTS: usize = 5;

pub(super) fn measure(fleet: &HollowFleet, hosts: usize, report: &mut Report) -> Result<()> {
    idle(fleet, "plain services", report)?;
    fleet.remuda(&["ingress", "enable", "--no-acme", "--detach"])?;
    let begin = Instant::now();
    (1..=STACKS).try_for_each(|nth| fleet.deploy(&format!("sites{nth}"), &stack(nth).to_string()))?;
    wait_for("all sites run", LIMIT, || {
        std::thread::sleep(Duration::from_millis(200));
        let is_site = |stack: &&Value| stack["name"].as_str().is_some_and(|name| name.starts_with("sites"));
        let stacks = fleet.list(&["stacks"])?;
        let running: u64 = stacks.iter().filter(is_site).filter_map(|stack| stack["running"].as_u64()).sum();
        ensure!(running as usize == STACKS * SITES_PER_STACK * (WEB_REPLICAS + 1), "{running} containers run");
        Ok(Some(()))
    })?;
    report.sample("add 500 sites: all running", "s", begin.elapsed().as_secs_f64());
    fleet.wait_in_sync(hosts, 0, LIMIT)?;
    idle(fleet, "with 500 sites", report)
}

fn idle(fleet: &HollowFleet, fleet_kind: &str, report: &mut Report) -> Result<()> {
    let leader = fleet.leader()?;
    let pid = fleet.nth_server_pid(leader);
    let before = process::cpu_time(pid);
    std::thread::sleep(IDLE_WINDOW);
    let cores = (process::cpu_time(pid) - before).div_duration_f64(IDLE_WINDOW);
    report.sample(&format!("{fleet_kind}: idle leader's CPU"), "cores", cores);
    for _ in 0..REQUESTS {
        let begin = Instant::now();
        // The exit code only says whether the fleet has problems.
        let _ = fleet.remuda_at(leader, &["status"]);
        report.sample(&format!("{fleet_kind}: remuda status"), "s", begin.elapsed().as_secs_f64());
    }
    Ok(())
}

fn stack(nth: usize) -> Value {
    let (mut services, mut volumes) = (Map::new(), Map::new());
    for site in 1..=SITES_PER_STACK {
        let (web, db) = (format!("web{site}"), format!("db{site}"));
        let rule = |peer: &str| json!([{"service": peer, "ports": [5432]}]);
        let route = format!("site{site}.stack{nth}.test");
        let front = json!({
            "image": "example/app:1", "expose": ["80"], "deploy": {"replicas": WEB_REPLICAS},
            "x-remuda": {"http": route, "policy": {"egress": rule(&db)}},
        });
        let back = json!({
            "image": "example/db:1", "volumes": [format!("{db}:/data")], "x-remuda": {"policy": {"ingress": rule(&web)}},
        });
        volumes.insert(db.clone(), json!({}));
        services.extend([(web, front), (db, back)]);
    }
    json!({"services": services, "volumes": volumes})
}
