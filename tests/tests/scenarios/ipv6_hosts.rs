//! Fleets whose hosts reach each other over IPv6.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Result, ensure};
use remuda_lab::Families::{self, Dual, Ipv4, Ipv6};
use remuda_lab::underlay::with_port;
use remuda_lab::{Options, netns, wait_for};
use remuda_tests::stack::{Fleet, text};
use remuda_tests::talk::{Mirror, ask_tcp, ask_udp};
use serde_json::Value;

const LIMIT: Duration = Duration::from_secs(60);
/// The port on which each `web` container answers with its name.
const PORT: u16 = 80;
/// One `web` container on each host.
const WEB: &str = "services:
  web:
    command: [sleep, '86400']
    deploy: {mode: global}
";

fn fleet(name: &str, families: &[Families], servers: usize) -> Fleet {
    let options = Options::new(name, families.len());
    Fleet::start(options.with_families(families).with_servers(servers)).unwrap()
}

/// A `web` container that answers in both families.
struct Web {
    name: String,
    ip: String,
    netns: String,
    _mirror: Mirror,
}

impl Web {
    /// Deploys `stack`, which starts with [`WEB`]. The result is in the order of the hosts.
    fn deploy(fleet: &Fleet, stack: &str) -> Vec<Web> {
        fleet.deploy("six", stack).unwrap();
        let start = |host: &str| {
            let container = container(fleet, "web", host);
            let (name, ip) = (text(&container, "name").to_owned(), text(&container, "ip").to_owned());
            let netns = fleet.netns(&name).unwrap();
            let mirror = Mirror::start(&netns, &name, SocketAddr::from((Ipv6Addr::UNSPECIFIED, PORT))).unwrap();
            Web { name, ip, netns, _mirror: mirror }
        };
        fleet.lab.host_names().into_iter().map(start).collect()
    }

    /// Waits until `other` answers at `ip` over TCP and UDP.
    fn reaches_at(&self, other: &Web, ip: &str) {
        let to = with_port(ip, PORT);
        let answered = wait_for(&format!("{} reaches {to}", self.name), LIMIT, || {
            Ok(Some([ask_tcp(&self.netns, &to)?, ask_udp(&self.netns, &to)?].map(|answer| answer.server)))
        });
        assert_eq!(answered.unwrap(), [other.name.as_str(); 2]);
    }

    /// Also sends a packet of the interface's full size.
    fn reaches(&self, other: &Web) {
        self.reaches_at(other, &other.ip);
        let size = (self.mtu() - 28).to_string();
        netns::output(&self.netns, &["ping", "-c1", "-w10", "-Mdo", "-s", &size, &other.ip]).unwrap();
    }

    fn resolve(&self, kind: &str, name: &str) -> Vec<String> {
        let dig = ["dig", "+time=2", "+tries=2", "@169.254.169.250", "+short", kind, name];
        let output = netns::output(&self.netns, &dig).unwrap();
        output.lines().filter(|line| line.parse::<IpAddr>().is_ok()).map(str::to_owned).collect()
    }

    fn mtu(&self) -> u64 {
        let links = netns::output(&self.netns, &["ip", "-j", "link", "show", "eth0"]).unwrap();
        serde_json::from_str::<Value>(&links).unwrap()[0]["mtu"].as_u64().unwrap()
    }

    fn wait_mtu(&self, mtu: u64) {
        wait_for(&format!("{} has MTU {mtu}", self.name), LIMIT, || Ok((self.mtu() == mtu).then_some(()))).unwrap();
    }
}

fn container(fleet: &Fleet, service: &str, host: &str) -> Value {
    let find = |all: &[Value]| all.iter().find(|one| one["service"] == service && one["host"] == host).cloned();
    fleet.wait(&format!("{service} is on {host}"), find).unwrap()
}

/// The output of a command that may report a problem in its exit code.
fn json(fleet: &Fleet, args: &[&str]) -> Result<Value> {
    Ok(serde_json::from_slice(&fleet.lab.remuda(&[args, &["-o", "json"]].concat())?.stdout)?)
}

fn wait_problems(fleet: &Fleet, kinds: &[&str]) -> Value {
    let waited = wait_for(&format!("the problems are {kinds:?}"), LIMIT, || {
        let problems = json(fleet, &["status"])?["problems"].take();
        let found: Vec<&str> = problems.as_array().into_iter().flatten().map(|one| text(one, "kind")).collect();
        ensure!(problems.is_array() && found == kinds, "{problems}");
        Ok(Some(problems))
    });
    waited.unwrap()
}

/// Waits until `remuda doctor --fleet` finds `count` tunnels that carry 1,500 bytes over IPv6. Returns its report.
fn wait_ipv6_links(fleet: &Fleet, count: usize) -> Value {
    let waited = wait_for(&format!("{count} tunnels work over IPv6"), LIMIT, || {
        let report = json(fleet, &["doctor", "--fleet"])?;
        let works =
            |link: &&Value| link["verdict"] == "ok" && link["path_mtu"] == 1500 && text(link, "peer_ip").contains(':');
        ensure!(rows(&report, "links").filter(works).count() == count, "{report}");
        Ok(Some(report))
    });
    waited.unwrap()
}

fn rows<'a>(report: &'a Value, list: &'a str) -> impl Iterator<Item = &'a Value> {
    report["rows"].as_array().into_iter().flatten().flat_map(move |row| row[list].as_array().into_iter().flatten())
}

fn events(fleet: &Fleet, kind: &str) -> Vec<Value> {
    fleet.list(&["events"]).unwrap().into_iter().filter(|event| event["kind"] == kind).collect()
}

#[test]
fn hosts_with_only_ipv6_form_a_fleet_that_encrypts_and_survives_its_leader() {
    let mut fleet = fleet("only6", &[Ipv6; 3], 3);
    let more = "  api:
    command: [python3, -m, http.server, '80', --bind, '::']
    ports: ['8080:80']
    deploy: {placement: {constraints: [node.hostname == h2]}}
    x-remuda: {health_check: {port: 80, interval: 500}}
  local:
    command: [python3, -m, http.server, '7070']
    network_mode: host
    deploy: {placement: {constraints: ['node.ip == H3']}}
    x-remuda: {health_check: {port: 7070, interval: 500}}
";
    let h3 = fleet.lab.host("h3").unwrap().underlay_ip.clone();
    let webs = Web::deploy(&fleet, &format!("{WEB}{}", more.replace("H3", &h3)));
    let talk = |from: &Web, to: &Web| {
        from.reaches(to);
        assert_eq!(from.resolve("A", &to.name), [to.ip.as_str()]);
        from.reaches_at(to, &from.resolve("AAAA", &to.name)[0]);
    };
    let fetch = |netns: &str, address: String| {
        let curl = ["curl", "-gsSf", "--noproxy", "*", "--max-time", "5", &format!("http://{address}/")];
        wait_for(&format!("{address} answers"), LIMIT, || netns::output(netns, &curl).map(Some)).unwrap();
    };
    let client = fleet.lab.state.client.netns.clone();
    let everything_works = |mtu: u64| {
        webs.iter().for_each(|web| web.wait_mtu(mtu));
        (0..3).for_each(|at| talk(&webs[at], &webs[(at + 1) % 3]));
        // h3 has no container of `api`.
        fetch(&client, with_port(&h3, 8080));
        fetch(&webs[0].netns, with_port(&webs[0].resolve("A", "local")[0], 7070));
    };
    everything_works(1430);
    for (service, host) in [("api", "h2"), ("local", "h3")] {
        assert_eq!(container(&fleet, service, host)["health"], "healthy");
    }
    wait_problems(&fleet, &[]);
    wait_ipv6_links(&fleet, 6);
    let trace = json(&fleet, &["trace", "--from", &webs[0].name, "--to", &with_port(&webs[1].ip, PORT)]).unwrap();
    assert_eq!(trace["verdict"], "delivered", "{trace}");

    let leader = fleet.lab.leader().unwrap();
    fleet.lab.kill(&leader).unwrap();
    let successor =
        wait_for("another server leads", LIMIT, || Ok(Some(fleet.lab.leader()?).filter(|new| *new != leader)));
    fleet.lab.state.api = Some(fleet.lab.server_api(&successor.unwrap()).unwrap());
    wait_problems(&fleet, &["server-unhealthy"]);

    // Every agent must follow the new leader for this to complete.
    fleet.remuda(&["env", "set", "encryption=wireguard"]).unwrap();
    let encrypted = wait_for("the fleet is encrypted", LIMIT, || {
        let status = json(&fleet, &["encryption", "status"])?;
        ensure!(status["phase"] == "on", "{status}");
        Ok(Some(()))
    });
    encrypted.unwrap();
    everything_works(1358);
    wait_problems(&fleet, &["server-unhealthy"]);
    assert_eq!(events(&fleet, "host-tunnel-failed"), [Value::Null; 0]);
}

#[test]
fn a_pair_without_a_common_family_is_reported_and_the_other_pairs_work() {
    let fleet = fleet("mixed", &[Dual, Ipv4, Ipv6], 1);
    let webs = Web::deploy(&fleet, &format!("{WEB}    ports: ['8080:80']\n"));
    webs.iter().for_each(|web| web.wait_mtu(1430));
    for other in &webs[1..] {
        webs[0].reaches(other);
        other.reaches(&webs[0]);
    }
    // h2 balances over the containers that it can reach, by name, VIP and published port.
    let sorted = |values: Vec<String>| BTreeSet::from_iter(values);
    assert_eq!(sorted(webs[1].resolve("A", "web")), sorted(vec![webs[0].ip.clone(), webs[1].ip.clone()]));
    assert_eq!(webs[0].resolve("A", "web").len(), 3);
    let (vip, h2) = (webs[1].resolve("A", "vip.web").remove(0), &fleet.lab.host("h2").unwrap().underlay_ip);
    for (client, to) in [(&webs[1].netns, with_port(&vip, PORT)), (&fleet.lab.state.client.netns, with_port(h2, 8080))]
    {
        let servers = (0..40).map(|_| ask_tcp(client, &to).unwrap().server).collect();
        assert_eq!(sorted(servers), sorted(vec![webs[0].name.clone(), webs[1].name.clone()]), "{to}");
    }
    let problems = wait_problems(&fleet, &["no-common-family", "ipv6-prefix-missing"]);
    let message = text(&problems[0], "message");
    assert!(message.contains("only IPv4 (h2) and those with only IPv6 (h3)"), "{message}");
    assert!(["h2", "h3"].iter().any(|host| fleet.lab.log(host, 1_000).contains(message)), "the later one is warned");

    let report = wait_ipv6_links(&fleet, 2);
    let failed = rows(&report, "checks").filter(|check| check["message"] == message && check["verdict"] == "fail");
    assert_eq!(failed.count(), 2, "{report}");
    let trace = json(&fleet, &["trace", "--from", &webs[1].name, "--to", &with_port(&webs[2].ip, PORT)]).unwrap();
    assert_eq!(trace["verdict"], "dropped", "{trace}");
    let promoted = fleet.remuda(&["node", "promote", "h3"]).unwrap_err().to_string();
    assert!(promoted.contains("it has no IPv4 address"), "{promoted}");
    let promoted = fleet.remuda(&["node", "promote", "h2"]).unwrap_err().to_string();
    assert!(promoted.contains("would not accept the hosts with only IPv6"), "{promoted}");
    assert_eq!(events(&fleet, "host-tunnel-failed"), [Value::Null; 0]);
}

#[test]
fn a_dual_stack_pair_whose_ipv4_is_blocked_changes_to_ipv6() {
    let fleet = fleet("dual", &[Dual; 3], 1);
    let webs = Web::deploy(&fleet, WEB);
    webs[1].reaches(&webs[2]);
    assert_eq!(webs[1].mtu(), 1450);

    let fault = fleet.lab.part_ipv4("h2", "h3").unwrap();
    webs.iter().for_each(|web| web.wait_mtu(1430));
    (0..3).for_each(|at| webs[at].reaches(&webs[(at + 1) % 3]));
    wait_ipv6_links(&fleet, 2);
    wait_problems(&fleet, &[]);
    assert_eq!(events(&fleet, "tunnel-family-changed").len(), 1);

    fault.heal().unwrap();
    fleet.remuda(&["host", "reset-tunnels"]).unwrap();
    webs.iter().for_each(|web| web.wait_mtu(1450));
    webs[1].reaches(&webs[2]);
    assert_eq!(events(&fleet, "host-tunnel-failed"), [Value::Null; 0]);
}

#[test]
#[ignore = "needs --full"]
fn a_host_with_only_ipv6_fails_over_between_servers_that_advertise_ipv4() {
    let mut fleet = fleet("failover6", &[Dual, Dual, Dual, Ipv6], 3);
    let known = fleet.lab.host("h4").unwrap().data_dir.join("agent.servers");
    let learned = wait_for("h4 knows three IPv6 addresses", LIMIT, || {
        Ok((std::fs::read_to_string(&known)?.matches('[').count() == 3).then_some(()))
    });
    learned.unwrap();
    // It is the only server on h4's command line.
    fleet.lab.kill("server").unwrap();
    fleet.lab.state.api = Some(fleet.lab.server_api("server2").unwrap());
    wait_problems(&fleet, &["server-unhealthy", "ipv6-prefix-missing"]);
    let webs = Web::deploy(&fleet, WEB);
    webs[3].reaches(&webs[1]);
}

#[test]
#[ignore = "needs --full"]
fn a_host_with_only_ipv6_is_promoted_to_a_server() {
    let fleet = fleet("promote6", &[Ipv6; 2], 1);
    fleet.remuda(&["node", "promote", "h2"]).unwrap();
    let address = with_port(&fleet.lab.host("h2").unwrap().underlay_ip, 8443);
    let is_healthy = |server: &Value| server["address"] == address && server["state"] == "healthy";
    wait_for("h2 is a healthy server", LIMIT, || Ok(fleet.list(&["servers"])?.into_iter().find(is_healthy))).unwrap();
    let managers = wait_for("both hosts are managers", LIMIT, || {
        let nodes = fleet.remuda(&["node", "ls", "--format", "{{.Hostname}} {{.ManagerStatus}}"])?;
        ensure!(nodes.lines().eq(["h1 Leader", "h2 Reachable"]), "{nodes}");
        Ok(Some(()))
    });
    managers.unwrap();
}
