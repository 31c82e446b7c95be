//! A real Prometheus with the example configuration, on a fleet with three servers.

use std::fs;
use std::path::Path;
use std::process::{Child, Command};

use anyhow::{Context, Result, ensure};
use remuda_lab::{Options, wait_for};
use remuda_tests::stack::{Fleet, text};
use serde_json::Value;

use super::LIMIT;

/// The test has a network namespace of its own.
const LISTEN: &str = "127.0.0.1:9090";
const STACK: &str = "services:
  web:
    command: [sleep, '86400']
    ports: ['8080:80']
    deploy: {mode: global, resources: {limits: {cpus: '0.5', memory: 64M}}}
";

struct Prometheus(Child);

impl Drop for Prometheus {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn example(name: &str) -> Result<String> {
    Ok(fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/monitoring").join(name))?)
}

fn start(fleet: &Fleet, api: &str) -> Result<Prometheus> {
    let key = fleet.file("prometheus.key", &fleet.remuda(&["key", "create", "prometheus", "--role", "read-only"])?)?;
    let config = example("prometheus.yml")?
        .replace("15s", "2s")
        .replace("https://192.0.2.1:8443", api)
        .replace("/etc/prometheus/remuda.key", &key.display().to_string())
        .replace("/etc/prometheus/remuda-ca.pem", &fleet.lab.state.ca.as_ref().context("no CA")?.display().to_string());
    fleet.file("alerts.yml", &example("alerts.yml")?)?;
    let mut command = Command::new("prometheus");
    command.arg("--config.file").arg(fleet.file("prometheus.yml", &config)?).args(["--web.listen-address", LISTEN]);
    Ok(Prometheus(command.arg("--storage.tsdb.path").arg(fleet.lab.dir().join("tsdb")).spawn()?))
}

fn read(path: &str, parameter: &str) -> Result<Value> {
    let url = format!("http://{LISTEN}/api/v1/{path}");
    let output = Command::new("curl").args(["-sG", "--noproxy", "*", "--data-urlencode", parameter, &url]).output()?;
    Ok(serde_json::from_slice(&output.stdout)?)
}

fn wait_for_result(query: &str) -> Result<()> {
    let has_result = || Ok(read("query", &format!("query={query}"))?["data"]["result"].get(0).map(drop));
    wait_for(query, LIMIT, has_result).with_context(|| format!("{:?}", read("targets", "state=active")))
}

#[test]
#[ignore = "needs --full"]
fn prometheus_fills_the_dashboard_through_a_follower_and_statistics_survive_the_leader() -> Result<()> {
    let options = Options { servers: 3, ..Options::new("stats-servers", 3) };
    let mut fleet = Fleet::start(options)?;
    fleet.deploy("shop", STACK)?;
    let leader = fleet.lab.leader()?;
    let follower = fleet.lab.server_names().into_iter().find(|name| *name != leader).context("no follower")?;
    let _prometheus = start(&fleet, &fleet.lab.server_api(&follower)?)?;
    wait_for_result("sum(up) == 5")?;
    let dashboard: Value = serde_json::from_str(&example("grafana-dashboard.json")?)?;
    let panels = dashboard["panels"].as_array().context("no panels")?;
    for query in panels.iter().filter_map(|panel| panel["targets"].as_array()).flatten() {
        let values = [("$__rate_interval", "1m"), ("$environment", "default"), ("$stack", "shop"), ("$host", "h1")];
        wait_for_result(
            &values.iter().fold(text(query, "expr").to_owned(), |query, (name, value)| query.replace(name, value)),
        )?;
    }

    fleet.lab.kill(&leader)?;
    let rows = wait_for("the new leader has statistics", LIMIT, || {
        let rows: Vec<Value> =
            serde_json::from_slice(&fleet.lab.remuda_at(&follower, &["stats", "-o", "json"])?.stdout)?;
        Ok((rows.len() == 3).then_some(rows))
    })?;
    ensure!(rows.iter().all(|row| row["usage"]["memory_bytes"].as_u64() > Some(0)), "{rows:?}");
    Ok(())
}
