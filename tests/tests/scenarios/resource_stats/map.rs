//! The service map in Chromium, while a fleet has working, failing and denied connections and a rollout.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use remuda_tests::stack::Fleet;

use super::{find, number, wait_for_json};

/// Each client connects ten times per second. `tool` shares no network with `api`, and nothing listens on port 81.
const STACK: &str = "services:
  api:
    command: [busybox, httpd, -f, -p, '80', -h, /usr/share/doc]
    environment: {VERSION: 'NUMBER'}
    ports: ['8080:80']
    networks: [front]
    deploy: {replicas: 2, update_config: {parallelism: 1, delay: 30s, order: start-first}}
  web: {command: [sh, -c, 'while sleep 0.1; do busybox nc -w 1 api 80 </dev/null; done'], networks: [front]}
  worker: {command: [sh, -c, 'while sleep 0.1; do busybox nc -w 1 web 81 </dev/null; done'], networks: [front]}
networks: {front: {}}
";
const TOOL: &str =
    "services: {tool: {command: [sh, -c, 'while sleep 0.1; do busybox nc -w 1 VIP 80 </dev/null; done']}}";

#[test]
#[ignore = "needs --full"]
fn the_map_shows_failures_denials_traces_and_a_rollout() -> Result<()> {
    let fleet = Fleet::up("stats-map", 2)?;
    fleet.deploy("shop", &STACK.replace("NUMBER", "1"))?;
    let services = fleet.list(&["services", "shop"])?.into();
    fleet
        .deploy("ops", &TOOL.replace("VIP", find(&services, &[("name", "api")])["vip"].as_str().unwrap_or_default()))?;
    let expected = [
        ("shop/web", "shop/api", "allowed"),
        ("shop/worker", "shop/web", "failed"),
        ("ops/tool", "shop/api", "denied"),
    ];
    let map = wait_for_json(&fleet, "all edges have rates", "/v1/map", &|map| {
        let rate = |(from, to, count): &(&str, &str, &str)| {
            number(&find(&map["edges"], &[("from", from), ("to", to)])["per_second"][count])
        };
        expected.iter().all(|edge| rate(edge) > 0.0)
    })?;
    println!("{map}");

    let file = fleet.file("next.yml", &STACK.replace("NUMBER", "2"))?;
    fleet.remuda(&["up", "-d", "-s", "shop", "-f", &file.display().to_string()])?;
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../ui/e2e/map.js");
    let status = Command::new("node").arg(script).arg(fleet.remuda(&["ui", "--print-url"])?.trim()).status()?;
    ensure!(status.success(), "map.js failed: {status}");
    Ok(())
}
