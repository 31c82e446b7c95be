//! Adaptive balancing. The tests assert shares, and `cargo xtask bench balance` measures latency.

mod connections;
mod shares;
mod timing;

use std::time::Duration;

use anyhow::ensure;
use remuda_lab::queueing::{self, Answers, Mix, Path, Service, Traffic};
use remuda_lab::wait_for;
use remuda_tests::stack::Fleet;

use crate::diagnosis::Diagnosis;
use crate::resource_stats::get;

const LIMIT: Duration = Duration::from_secs(90);
const ADAPTIVE: &str = "balance: adaptive";
/// Requests per second: a fifth of what four replicas can do.
const RATE: f64 = 40.0;

fn fleet(name: &str, hosts: usize) -> Diagnosis {
    Diagnosis(Fleet::up(name, hosts).unwrap())
}

/// Waits for 120 consecutive requests that all succeed, and of which the replica gets a share within `range`.
fn wait_for_share(what: &str, traffic: &Traffic, replica: usize, range: std::ops::Range<f64>) -> Answers {
    let check = || {
        let answers = traffic.next(120);
        let (share, failures) = (answers.share(replica), answers.failures());
        ensure!(failures == 0 && range.contains(&share), "its share is {share:.2}, with {failures} failures");
        Ok(Some(answers))
    };
    wait_for(what, LIMIT, check).unwrap()
}

fn wait_for_output(fleet: &Fleet, args: &[&str], parts: &[&str]) {
    let output = wait_for(&format!("{args:?} prints {parts:?}"), LIMIT, || {
        let output = fleet.remuda(args)?;
        ensure!(parts.iter().all(|part| output.contains(part)), "{output}");
        Ok(Some(output))
    });
    println!("{args:?}:\n{}", output.unwrap());
}

#[test]
fn a_slow_replica_is_avoided_on_every_path_is_explained_and_gets_its_share_back() {
    let fleet = fleet("adaptive", 2);
    fleet.remuda(&["ingress", "enable"]).unwrap();
    let services =
        queueing::deploy(&fleet.lab, &["name", "virtual", "port", "route"].map(|name| (name, ADAPTIVE)), 4).unwrap();
    let start = |(service, path): (&Service, Path)| {
        service.wait_until_served(path).unwrap();
        service.replicas[1].slow_down(10);
        (path.name(), service.traffic(path, RATE, Mix::Equal))
    };
    let clients: Vec<_> = services.iter().zip(Path::OURS).map(start).collect();
    for (path, traffic) in &clients {
        wait_for_share(&format!("the slow replica is avoided by {path}"), traffic, 1, 0.0..0.05);
    }
    for service in &services {
        wait_for_output(
            &fleet,
            &["why", &service.replicas[1].name],
            &["adaptive balancing", "is slow: it responds in"],
        );
    }
    wait_for_output(&fleet, &["top", "--once"], &["SHARE", "RESPONSE", "serving, slow"]);
    let slow =
        r#"remuda_backend_weight_ratio{stack="load",service="port",container="load-port-2",condition="slow"} 0."#;
    for (path, part) in [
        ("/v1/metrics", slow),
        ("/v1/hosts/h1/metrics", r#"remuda_balance_weight_ratio{backend="load-virtual-2",condition="slow"} 0."#),
        ("/v1/map", r#""condition":"slow""#),
    ] {
        wait_for(path, LIMIT, || Ok(get(&fleet, path)?.contains(part).then_some(()))).unwrap();
    }
    services.iter().for_each(|service| service.replicas[1].slow_down(1));
    for (path, traffic) in &clients {
        wait_for_share(&format!("the replica is back by {path}"), traffic, 1, 0.18..0.4);
    }
}

#[test]
fn the_environments_default_spares_dnsrr_and_the_plan_names_what_other_values_miss() {
    let fleet = fleet("adaptive-default", 1);
    let service = |keys: &str| format!("{{command: [sleep, '86400'], stop_grace_period: 1s, {keys}}}");
    let (web, listed) = (service("deploy: {replicas: 2}"), service("deploy: {replicas: 2, endpoint_mode: dnsrr}"));
    let least = service("ports: ['8080:80'], deploy: {replicas: 2}, x-remuda: {balance: least, warmup: 5s}");
    let file = fleet.file("s.yml", &format!("services: {{web: {web}, listed: {listed}, least: {least}}}")).unwrap();
    let plan = fleet.lab.remuda(&["up", "--plan", "-s", "s", "-f", &file.display().to_string()]).unwrap();
    let plan = String::from_utf8([plan.stdout, plan.stderr].concat()).unwrap();
    let missed = "`balance: least` does not apply to its name (without `endpoint_mode: vip`) or its published ports";
    assert!(plan.contains(missed) && plan.contains("`warmup` has no effect"), "{plan}");
    fleet.remuda(&["up", "-s", "s", "-f", &file.display().to_string()]).unwrap();
    let (client, link) =
        (fleet.netns("s-web-1").unwrap(), fleet.lab.state.hosts[0].bpf_dir.join("links/timing_egress"));
    let count = |name: &str| remuda_lab::netns::inside(&client, || remuda_lab::lookup::look_up(name)).unwrap().unwrap();
    for (value, addresses, is_timing) in [("adaptive", [1, 2, 2], true), ("default", [2, 2, 2], false)] {
        fleet.remuda(&["env", "set", &format!("balance={value}")]).unwrap();
        let is_so = || ["web", "listed", "least"].map(|name| count(name).addresses.len()) == addresses;
        remuda_lab::wait_until(value, LIMIT, || is_so() && link.exists() == is_timing).unwrap();
    }
    let error = fleet.remuda(&["env", "set", "balance=least"]).unwrap_err().to_string();
    assert!(error.contains("must be adaptive or default"), "{error}");
}
