//! Real Traefik and real Prometheus on the read-only socket.

use std::collections::BTreeSet;
use std::time::Instant;

use anyhow::ensure;
use remuda_lab::wait_for;
use remuda_tests::figure;
use remuda_tests::http_load::Load;
use remuda_tests::stack::{Fleet, text};
use serde_json::Value;

use super::support::{LIMIT, TRAEFIK_OFFLINE, deploy, expect, installed, program_image, running};
use crate::diagnosis::Diagnosis;

const TRAEFIK: &str = "services:
  traefik:
    image: localhost/traefik:1
    command: [--providers.swarm, --providers.swarm.exposedbydefault=false, '--entrypoints.http.address=:80', --log.level=INFO]
    ports: ['80:80']
    networks: [public]
    deploy: {placement: {constraints: [node.labels.edge==true]}}
    x-remuda: {docker_socket: read-only}
networks:
  public: {external: true}
";

const PROMETHEUS: &str = "services:
  prometheus:
    image: localhost/prometheus:1
    command: [--config.file=/prometheus.yml, --storage.tsdb.path=/data]
    ports: ['9090:9090']
    networks: [public]
    volumes: ['/var/run/docker.sock:/var/run/docker.sock:ro']
    configs: [{source: config, target: /prometheus.yml}]
    deploy: {placement: {constraints: [node.role==manager]}}
networks:
  public: {external: true}
configs:
  config:
    content: |
      global: {scrape_interval: 2s}
      scrape_configs:
        - job_name: tasks
          dockerswarm_sd_configs: [{host: 'unix:///var/run/docker.sock', role: tasks, port: 8000, refresh_interval: 2s}]
        - job_name: services
          dockerswarm_sd_configs: [{host: 'unix:///var/run/docker.sock', role: services, refresh_interval: 2s}]
        - job_name: nodes
          dockerswarm_sd_configs: [{host: 'unix:///var/run/docker.sock', role: nodes, refresh_interval: 2s}]
";

fn shop(version: u32, replicas: u32, order: &str) -> String {
    format!(
        "services:
  web:
    image: localhost/app
    environment: {{VERSION: '{version}'}}
    networks: [public]
    deploy:
      replicas: {replicas}
      update_config: {{order: {order}}}
      labels:
        - traefik.enable=true
        - traefik.http.routers.shop.rule=Host(`shop.test`)
        - traefik.http.services.shop.loadbalancer.server.port=8000
    x-remuda:
      health_check: {{port: 8000, interval: 500, healthy_threshold: 1}}
networks:
  public: {{external: true}}
"
    )
}

/// Two hosts that run two replicas of the shop.
fn fleet_with_shop(name: &str) -> Option<Diagnosis> {
    let diagnosis = Diagnosis(Fleet::with_docker(name, 2).unwrap()?);
    diagnosis.0.lab.load_image("localhost/app", 8000).unwrap();
    diagnosis.0.remuda(&["network", "create", "public"]).unwrap();
    deploy(&diagnosis.0, "shop", &shop(1, 2, "stop-first"));
    Some(diagnosis)
}

/// Deploys `file` under load, until only the new containers are left.
fn update_under_load(fleet: &Fleet, what: &str, file: &str, replicas: usize) {
    let (load, started) = (Load::start(fleet, "shop.test"), Instant::now());
    deploy(fleet, "shop", file);
    wait_for("the old containers are gone", LIMIT, || {
        Ok((fleet.containers()?.iter().filter(|c| c["service"] == "web").count() == replicas).then_some(()))
    })
    .unwrap();
    for container in running(fleet, "web") {
        expect(fleet, "h1", "http://shop.test/", &[], &format!("address {}", text(&container, "ip")));
    }
    let (count, errors) = load.stop();
    figure::count(&format!("requests through Traefik during {what}"), count);
    figure::count(&format!("seconds of {what} behind Traefik"), started.elapsed().as_secs() as usize);
    assert!(count > 0 && errors.is_empty(), "{what}: {} of {count} failed, first: {:?}", errors.len(), errors.first());
}

#[test]
#[ignore = "needs --full"]
fn updates_behind_traefik_lose_no_request() {
    let Some(traefik) = installed("traefik") else { return };
    let Some(mut diagnosis) = fleet_with_shop("sock-traefik") else { return };
    let fleet = &mut diagnosis.0;
    let image = program_image(&["localhost/traefik:1"], &traefik, &TRAEFIK_OFFLINE, None).unwrap();
    fleet.lab.engine("h2").unwrap().load(&image).unwrap();
    fleet.remuda(&["host", "label", "h2", "edge=true"]).unwrap();
    deploy(fleet, "edge", TRAEFIK);
    for host in ["h1", "h2"] {
        expect(fleet, host, "http://shop.test/", &[], "name    shop-web-");
    }
    // Traefik can learn of the updates only through the socket that the new agent mounts.
    let pid = running(fleet, "traefik")[0]["pid"].clone();
    fleet.lab.kill("h2").unwrap();
    fleet.lab.start("h2").unwrap();
    update_under_load(fleet, "a stop-first update", &shop(2, 2, "stop-first"), 2);
    update_under_load(fleet, "a scale-down", &shop(2, 1, "start-first"), 1);
    update_under_load(fleet, "a start-first update of one replica", &shop(3, 1, "start-first"), 1);
    assert_eq!(running(fleet, "traefik")[0]["pid"], pid);
}

/// The active targets of Prometheus.
fn targets(fleet: &Fleet) -> anyhow::Result<Vec<Value>> {
    let url = format!("http://{}:9090/api/v1/targets", fleet.lab.host("h2")?.underlay_ip);
    let page: Value =
        serde_json::from_str(&fleet.lab.output("client", &["curl", "-fsS", "-m", "5", "--noproxy", "*", &url])?)?;
    Ok(page["data"]["activeTargets"].as_array().cloned().unwrap_or_default())
}

/// Waits until the addresses of the targets whose `label` has `value` are exactly `expected`.
fn expect_targets(fleet: &Fleet, (job, label, value): (&str, &str, &str), expected: &BTreeSet<String>) -> Vec<Value> {
    let found = wait_for(&format!("{job} has the targets {expected:?}"), LIMIT, || {
        let all = targets(fleet)?;
        let matches = |target: &&Value| {
            target["scrapePool"] == job && target["discoveredLabels"][format!("__meta_dockerswarm_{label}")] == value
        };
        let chosen: Vec<Value> = all.iter().filter(matches).cloned().collect();
        let addresses: BTreeSet<String> =
            chosen.iter().map(|t| text(&t["discoveredLabels"], "__address__").to_owned()).collect();
        ensure!(addresses == *expected, "{addresses:?} of {}", Value::from(all));
        Ok(Some(chosen))
    });
    found.unwrap()
}

#[test]
#[ignore = "needs --full"]
fn prometheus_discovers_tasks_services_and_nodes() {
    let Some(prometheus) = installed("prometheus") else { return };
    let Some(mut diagnosis) = fleet_with_shop("sock-prom") else { return };
    let fleet = &mut diagnosis.0;
    let image = program_image(&["localhost/prometheus:1"], &prometheus, &[], None).unwrap();
    fleet.lab.engine("h1").unwrap().load(&image).unwrap();
    fleet.remuda(&["env", "set", "docker_socket=read-only"]).unwrap();
    deploy(fleet, "mon", PROMETHEUS);

    let replicas = |fleet: &Fleet| {
        running(fleet, "web").iter().map(|c| format!("{}:8000", text(c, "ip"))).collect::<BTreeSet<_>>()
    };
    let web = ("tasks", "service_name", "shop_web");
    for target in expect_targets(fleet, web, &replicas(fleet)) {
        let label = |name: &str| text(&target["discoveredLabels"], &format!("__meta_dockerswarm_{name}"));
        assert_eq!(
            [label("task_state"), label("network_name"), label("service_label_traefik_enable")],
            ["running", "public", "true"]
        );
        assert!(["h1", "h2"].contains(&label("node_hostname")) && ["1", "2"].contains(&label("task_slot")), "{target}");
    }
    let h2 = [format!("{}:80", fleet.lab.host("h2").unwrap().underlay_ip)].into();
    expect_targets(fleet, ("nodes", "node_role", "worker"), &h2);
    let services = fleet.list(&["services"]).unwrap();
    let vip =
        services.iter().find(|service| service["name"] == "prometheus").map(|service| text(service, "vip")).unwrap();
    expect_targets(fleet, ("services", "service_name", "mon_prometheus"), &[format!("{vip}:9090")].into());
    wait_for("Prometheus scrapes its own task", LIMIT, || {
        Ok(targets(fleet)?
            .iter()
            .any(|target| target["scrapePool"] == "tasks" && target["health"] == "up")
            .then_some(()))
    })
    .unwrap();

    fleet.lab.kill("server").unwrap();
    fleet.lab.start("server").unwrap();
    deploy(fleet, "shop", &shop(1, 3, "stop-first"));
    assert_eq!(replicas(fleet).len(), 3);
    expect_targets(fleet, web, &replicas(fleet));
}
