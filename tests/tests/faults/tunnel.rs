//! A tunnel that fails while its hosts stay ready: each cause is reported, and `doctor` and `trace` agree.

use std::net::{Ipv4Addr, TcpListener};

use remuda_abi::addr::{METRICS_PORT, TUNNEL_PORT};
use remuda_lab::{netns, wait_for};
use remuda_tests::crowd::{Crowd, LINES};
use remuda_tests::figure;
use remuda_tests::stack::text;
use serde_json::Value;

use super::LIMIT;

const HOST: &str = "h3";
/// Only ever a source address.
const NAT_ADDRESS: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 77);

#[test]
fn a_blocked_port_nat_and_a_narrow_path_are_each_reported_with_their_cause() {
    let crowd = super::crowd("f-tunnel", 3, 3);
    let outside = netns::inside(&crowd.outside().unwrap(), || TcpListener::bind((remuda_lab::underlay::BEYOND, 0)));
    let outside = outside.unwrap().unwrap();
    let scene = Scene { crowd, egress: outside.local_addr().unwrap().to_string() };
    let pids = scene.crowd.pids().unwrap();
    scene.everything_works(1500);
    scene.blocked_port();
    scene.nat();
    scene.narrow_path();
    assert_eq!(scene.crowd.pids().unwrap(), pids, "a container was restarted");
    drop(outside);
    let (_, report) = scene.doctor(&["--host", "h2"]);
    assert_eq!(verdicts(&report, "egress"), ["fail"], "{report}");
    super::end(scene.crowd);
}

#[test]
fn of_two_hosts_with_a_blocked_tunnel_one_keeps_a_checked_service_healthy() {
    let check = format!("    x-remuda: {{health_check: {{port: {LINES}, interval: 500, response_timeout: 500}}}}");
    let crowd = super::crowd_with("f-tunnel-pair", 2, 2, &check);
    let healthy_on_h1 = || -> Vec<Value> {
        let is_healthy = |one: &Value| one["service"] == "web" && one["host"] == "h1" && one["health"] == "healthy";
        crowd.fleet.containers().unwrap().into_iter().filter(is_healthy).map(|one| one["pid"].clone()).collect()
    };
    let wait_event = |kind: &str| {
        wait_for(kind, LIMIT, || Ok(crowd.fleet.list(&["events"])?.into_iter().find(|event| event["kind"] == kind)))
            .unwrap()
    };
    let pid = wait_for("a replica is healthy on h1", LIMIT, || Ok(healthy_on_h1().pop())).unwrap();
    let unhealthy_on_h1 = || {
        let names: Vec<String> = crowd.members_on("h1").unwrap().into_iter().map(|member| member.name).collect();
        let is_meant = |event: &Value| names.iter().any(|name| event["object"] == **name);
        let events = crowd.fleet.list(&["events"]).unwrap();
        events.iter().filter(|event| event["kind"] == "container-unhealthy" && is_meant(event)).count()
    };
    let before = unhealthy_on_h1();
    let fault = crowd.fleet.lab.block_udp_port("h2", TUNNEL_PORT).unwrap();
    // By then, the checks from h2 have timed out several times.
    wait_event("host-tunnel-failed");

    fault.heal().unwrap();
    wait_event("host-tunnel-cleared");
    // h2 checks it again, and may have its old failures on record.
    super::pass(std::time::Duration::from_secs(3));
    assert!(healthy_on_h1().contains(&pid));
    assert_eq!(unhealthy_on_h1(), before, "the replica was out of service for a while");
    super::end(crowd);
}

struct Scene {
    crowd: Crowd,
    /// A listener outside the fleet.
    egress: String,
}

impl Scene {
    fn everything_works(&self, mtu: u64) {
        let report = wait_for(&format!("every tunnel carries {mtu} bytes"), LIMIT, || {
            let (_, report) = self.doctor(&["--fleet"]);
            let works = |link: &&Value| link["verdict"] == "ok" && link["path_mtu"] == mtu && link["rtt_ms"].is_f64();
            anyhow::ensure!(all(&report, "links").iter().filter(works).count() == 6, "{report}");
            Ok(Some(report))
        });
        let report = report.unwrap();
        for check in ["dns", "resolvers", "egress"] {
            assert_eq!(verdicts(&report, check), ["ok"; 3], "{check}: {report}");
        }
        let (succeeded, trace) = self.trace(LINES, &["--live"]);
        assert!(succeeded && trace["live"]["outcome"] == "answered", "{trace}");
        let (succeeded, trace) = self.trace(9, &["--live"]);
        assert!(!succeeded && trace["verdict"] == "delivered" && trace["live"]["outcome"] == "refused", "{trace}");
    }

    fn blocked_port(&self) {
        let fault = self.crowd.fleet.lab.block_udp_port(HOST, TUNNEL_PORT).unwrap();
        let message = self.wait_condition("tunnel-blocked-port");
        assert!(message.contains("h1, h2") && message.contains("4789"), "{message}");
        self.wait_backends(2);

        let url = format!("http://127.0.0.1:{METRICS_PORT}/metrics");
        let metrics = self.crowd.fleet.lab.output("h2", &["curl", "-sS", "--max-time", "30", &url]).unwrap();
        assert!(metrics.contains("remuda_tunnel_fault{peer=\"h3\",cause=\"blocked-port\"} 1"), "{metrics}");
        let (succeeded, report) = self.doctor(&["--fleet"]);
        let links = all(&report, "links");
        let blocked = links.iter().filter(|link| link["cause"] == "blocked-port").count();
        assert!(!succeeded && blocked == 4, "{report}");
        let (succeeded, trace) = self.trace(LINES, &[]);
        assert!(!succeeded && trace["reason"] == "tunnel-blocked-port", "{trace}");

        fault.heal().unwrap();
        self.wait_backends(3);
    }

    fn nat(&self) {
        let fault = self.crowd.fleet.lab.translate_source(HOST, TUNNEL_PORT, NAT_ADDRESS).unwrap();
        let message = self.wait_condition("tunnel-nat");
        assert!(message.contains(&format!("of {HOST} to {NAT_ADDRESS}")), "{message}");
        self.wait_backends(2);
        fault.heal().unwrap();
        self.wait_backends(3);
    }

    fn narrow_path(&self) {
        let fault = self.crowd.fleet.lab.drop_large_udp(HOST, 1400).unwrap();
        let began = std::time::Instant::now();
        let event = wait_for("the MTU is lowered", LIMIT, || Ok(self.events("path-mtu-changed").pop())).unwrap();
        figure::seconds("a narrow path is reported", began.elapsed());
        assert!([HOST, "is 1400 bytes"].iter().all(|part| text(&event, "message").contains(part)), "{event}");
        self.everything_works(1400);
        let client = self.crowd.client("h2").unwrap();
        wait_for("a running container has the lower MTU", LIMIT, || {
            Ok(netns::output(&client, &["ip", "link", "show", "eth0"])?.contains("mtu 1350").then_some(()))
        })
        .unwrap();
        fault.heal().unwrap();
        self.everything_works(1500);
        let blamed: Vec<Value> =
            self.events("host-tunnel-failed").iter().map(|event| event["object"].clone()).collect();
        assert_eq!(blamed, [HOST, HOST], "one event each for the blocked port and for NAT");
    }

    /// Waits until [`HOST`] has the condition, and returns its message.
    fn wait_condition(&self, kind: &str) -> String {
        let began = std::time::Instant::now();
        let message = wait_for(&format!("{HOST} has the condition {kind}"), LIMIT, || {
            let host: Value = serde_json::from_str(&self.crowd.fleet.remuda(&["host", "inspect", HOST])?)?;
            let condition = &host["conditions"][0];
            anyhow::ensure!(condition["kind"] == kind, "{host}");
            Ok(Some(text(condition, "message").to_owned()))
        });
        figure::seconds(&format!("{kind} is reported"), began.elapsed());
        message.unwrap()
    }

    fn wait_backends(&self, count: usize) {
        wait_for(&format!("h1 uses {count} backends"), LIMIT, || {
            Ok((self.crowd.look_up("h1", "web")?.addresses.len() == count).then_some(()))
        })
        .unwrap();
    }

    fn events(&self, kind: &str) -> Vec<Value> {
        self.crowd.fleet.list(&["events"]).unwrap().into_iter().filter(|event| event["kind"] == kind).collect()
    }

    /// Resolves a name of the fleet, so that the test needs no resolver.
    fn doctor(&self, scope: &[&str]) -> (bool, Value) {
        self.json(&[&["doctor", "--egress", &self.egress, "--resolve", "web.app"], scope].concat())
    }

    /// From the backend on h2 to the one on [`HOST`].
    fn trace(&self, port: u16, flags: &[&str]) -> (bool, Value) {
        let [from, to] = ["h2", HOST].map(|host| self.crowd.members_on(host).unwrap().remove(0));
        self.json(&[&["trace", "--from", &from.name, "--to", &format!("{}:{port}", to.ip)], flags].concat())
    }

    fn json(&self, args: &[&str]) -> (bool, Value) {
        let output = self.crowd.fleet.lab.remuda(&[args, &["-o", "json"]].concat()).unwrap();
        let value = serde_json::from_slice(&output.stdout);
        (output.status.success(), value.unwrap_or_else(|_| panic!("{}", String::from_utf8_lossy(&output.stderr))))
    }
}

/// The `checks` or `links` of all hosts in a report.
fn all(report: &Value, field: &str) -> Vec<Value> {
    report["rows"].as_array().unwrap().iter().flat_map(|row| row[field].as_array().unwrap().clone()).collect()
}

fn verdicts(report: &Value, check: &str) -> Vec<String> {
    let is_named = |found: &&Value| found["section"] == "containers" && found["check"] == check;
    all(report, "checks").iter().filter(is_named).map(|found| text(found, "verdict").to_owned()).collect()
}
