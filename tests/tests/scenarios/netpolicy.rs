//! Network isolation and policy with real traffic.

mod docker;
mod matrix;
#[path = "../../../lib/policy/tests/netpolicy/model.rs"]
mod model;
mod spray;
mod upgrade;

use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use remuda_lab::{netns, wait_for};
use remuda_tests::lookup::{look_up, look_up_within};
use remuda_tests::stack::{Fleet, text};
use remuda_tests::talk::{Mirror, ask_tcp};
use serde_json::Value;

const LIMIT: Duration = Duration::from_secs(20);
/// Shorter than the first retransmission, and far longer than a handshake between namespaces.
const CONNECT_LIMIT: Duration = Duration::from_millis(400);
const NXDOMAIN: u8 = 3;

const STACK: &str = "services:
  web: {command: [sleep, '86400'], networks: [front]}
  app: {command: [sleep, '86400'], networks: [front, back]}
  db:
    command: [sleep, '86400']
    networks: [back]
    ports: ['8080:80']
    deploy: {mode: global}
networks: {front: {}, back: {internal: true}}
";

/// For each address, whether a TCP connection from the namespace is established.
fn connects(namespace: &str, addresses: &[SocketAddr]) -> Vec<bool> {
    let all = || {
        std::thread::scope(|scope| {
            let start = |to: SocketAddr| scope.spawn(move || TcpStream::connect_timeout(&to, CONNECT_LIMIT).is_ok());
            let attempts: Vec<_> = addresses.iter().copied().map(start).collect();
            attempts.into_iter().map(|attempt| attempt.join().unwrap()).collect::<Vec<_>>()
        })
    };
    netns::inside(namespace, all).unwrap()
}

fn wait_until_connects(what: &str, namespace: &str, addresses: &[SocketAddr], expected: &[bool]) {
    let mut last = Vec::new();
    let outcome = wait_for(what, LIMIT, || {
        last = connects(namespace, addresses);
        Ok((last == expected).then_some(()))
    });
    assert!(outcome.is_ok(), "{what}: {addresses:?}: expected {expected:?}, found {last:?}");
}

/// Waits until the record has a connection from `client` to `n/db` with a count above 0, and returns it.
fn wait_for_record(fleet: &Fleet, client: &str, port: u16, count: &str) -> Value {
    let is_it = |row: &Value| {
        row["client"] == client && row["server"] == "n/db" && row["port"] == port && row[count].as_u64() > Some(0)
    };
    let found = wait_for(count, LIMIT, || Ok(fleet.list(&["policy", "connections"])?.into_iter().find(is_it)));
    found.unwrap_or_else(|_| panic!("{client} is not {count}:\n{}", fleet.remuda(&["policy", "connections"]).unwrap()))
}

fn pids(fleet: &Fleet) -> Vec<Value> {
    fleet.containers().unwrap().iter().map(|container| container["pid"].clone()).collect()
}

fn serve(fleet: &Fleet, container: &str, any: &str) -> [Mirror; 2] {
    let namespace = fleet.netns(container).unwrap();
    model::PORTS.map(|port| Mirror::start(&namespace, container, format!("{any}:{port}").parse().unwrap()).unwrap())
}

#[test]
fn networks_isolate_and_rules_are_learned_audited_and_enforced() {
    let fleet = Fleet::up("netpolicy", 2).unwrap();
    fleet.deploy("n", STACK).unwrap();
    fleet.deploy("other", "services: {tool: {command: [sleep, '86400']}}").unwrap();
    let (databases, before) = (fleet.list(&["ps", "n/db"]).unwrap(), pids(&fleet));
    let _servers: Vec<_> = databases.iter().map(|db| serve(&fleet, text(db, "name"), "0.0.0.0")).collect();
    let service = fleet.list(&["services", "n"]).unwrap().into_iter().find(|one| one["name"] == "db").unwrap();
    // One container is on the client's host and one is not.
    let ips = [text(&databases[0], "ip"), text(&databases[1], "ip"), text(&service, "vip")];
    let at = |port: u16| ips.map(|ip| SocketAddr::new(ip.parse().unwrap(), port));
    let [web, app, tool] = ["n-web-1", "n-app-1", "other-tool-1"].map(|name| fleet.netns(name).unwrap());
    let rcode = |from: &str, name: &str| netns::inside(from, || look_up(name)).unwrap().unwrap().rcode;

    wait_until_connects("a shared network", &app, &at(80), &[true; 3]);
    for name in ["db", "tasks.db", "db.n", "vip.db.n", "n-db-1"] {
        assert_eq!(rcode(&app, name), 0, "{name}");
        for client in [&web, &tool] {
            // Like any unknown name, it can be forwarded, and the lab's upstream resolver does not answer.
            let reply = netns::inside(client, || look_up_within(name, CONNECT_LIMIT)).unwrap();
            println!("{name}: {reply:?}");
            assert!(!reply.is_ok_and(|reply| reply.rcode == 0), "{name} resolves");
            assert_eq!(rcode(client, "db.n.default.remuda.internal"), NXDOMAIN);
        }
    }
    assert_eq!([connects(&web, &at(80)), connects(&tool, &at(80))], [[false; 3]; 2]);
    assert_eq!(wait_for_record(&fleet, "n/web", 80, "denied")["rule"], "networks");
    let published = format!("{}:8080", fleet.lab.host("h1").unwrap().underlay_ip);
    let outside = fleet.lab.netns("client").unwrap();
    for client in [&outside, &tool] {
        ask_tcp(client, &published).unwrap();
    }

    wait_for_record(&fleet, "n/app", 80, "allowed");
    let base = fleet.file("n.yml", STACK).unwrap().display().to_string();
    let suggested = |options: &[&str]| fleet.remuda(&[&["policy", "suggest", "n"], options].concat()).unwrap();
    let (audit, enforce) = (suggested(&["--audit"]), suggested(&[]));
    println!("{enforce}");
    let up = |policy: &str, options: &[&str]| {
        let policy = fleet.file("policy.yml", policy).unwrap().display().to_string();
        let output = fleet.lab.remuda(&[&["up", "-s", "n", "-f", &base, "-f", &policy], options].concat()).unwrap();
        println!("{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    assert!(up(&audit, &[]).contains("db: changed in place"));
    let is_audited = |row: &Value| row["port"] == 81 && row["audited"].as_u64() > Some(0);
    let audited = wait_for("an audited connection", LIMIT, || {
        assert_eq!(connects(&app, &at(81)), [true; 3], "audit mode drops nothing");
        Ok(fleet.list(&["policy", "connections", "--denied"])?.into_iter().find(is_audited))
    });
    assert!(["n/app/egress", "n/db/ingress"].contains(&text(&audited.unwrap(), "rule")));
    let plan = up(&enforce, &["--plan"]);
    assert!(plan.contains("n/app -> n/db 81/tcp by n/app/egress") && !plan.contains("80/tcp by"), "{plan}");
    up(&enforce, &[]);
    wait_until_connects(
        "the learned rules",
        &app,
        &[at(80), at(81)].concat(),
        &[true, true, true, false, false, false],
    );
    ask_tcp(&outside, &published).unwrap();
    assert_eq!(pids(&fleet), before, "no container was restarted");
}

#[test]
#[ignore = "needs --full"]
fn health_checks_load_balancers_and_hosts_reach_an_isolated_service() {
    let fleet = Fleet::up("netpolicy-kinds", 2).unwrap();
    let stack = "services:
  client: {command: [sleep, '86400'], networks: [front]}
  agent: {command: [sleep, '86400'], network_mode: host}
  app:
    command: [python3, -m, http.server, '80']
    networks: [back]
    x-remuda:
      health_check: {port: 80, interval: 500}
      policy: {ingress: [{service: client}], egress: []}
  lb:
    image: rancher/lb-service-haproxy
    networks: [front, back]
    ports: ['8080:90']
    x-remuda: {lb_config: {port_rules: [{source_port: 90, target_port: 80, service: app, protocol: tcp}]}}
networks: {front: {}, back: {}}
";
    fleet.remuda(&["policy", "set", "--default", "deny"]).unwrap();
    // It returns only when `app` is healthy.
    fleet.deploy("k", stack).unwrap();
    fleet.deploy("other", "services: {tool: {command: [sleep, '86400']}}").unwrap();
    let balancer = fleet.list(&["services", "k"]).unwrap().into_iter().find(|one| one["name"] == "lb").unwrap();
    let address = |ip: &str, port: u16| [SocketAddr::new(ip.parse().unwrap(), port)];
    let vip = address(text(&balancer, "vip"), 90);
    wait_until_connects("the load balancer", &fleet.netns("k-client-1").unwrap(), &vip, &[true]);
    assert_eq!(connects(&fleet.netns("other-tool-1").unwrap(), &vip), [false]);
    let published = address(&fleet.lab.host("h2").unwrap().underlay_ip, 8080);
    wait_until_connects("its published port", &fleet.lab.netns("client").unwrap(), &published, &[true]);
    let app = address(text(&fleet.list(&["ps", "k/app"]).unwrap()[0], "ip"), 80);
    wait_until_connects("the host's network", &fleet.netns("k-agent-1").unwrap(), &app, &[true]);
}
