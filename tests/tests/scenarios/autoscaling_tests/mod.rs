//! Wake on connect, autoscaling and scheduled jobs in a real fleet.

mod load;

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use remuda_abi::counter::Counter;
use remuda_lab::{HollowFleet, image, netns, wait_for, wait_until};
use remuda_tests::counters::counted;
use remuda_tests::figure;
use remuda_tests::stack::{Fleet, text};
use serde_json::Value;

use crate::players::{Player, User};

use crate::diagnosis::Diagnosis;

const LIMIT: Duration = Duration::from_secs(60);

/// A service that starts to listen only after `delay` seconds.
fn sleeper(name: &str, delay: &str, ports: &str, more: &str) -> String {
    let command = format!("sleep {delay}; exec {} 8000", image::whoami().display());
    format!("  {name}:\n    command: [sh, -c, {command:?}]\n    {ports}\n    x-remuda: {{idle: 1s{more}}}\n")
}

fn service(fleet: &Fleet, name: &str) -> Value {
    fleet.list(&["services"]).unwrap().into_iter().find(|one| one["name"] == name).unwrap_or_default()
}

fn wait_asleep(fleet: &Fleet, names: &[&str]) {
    let is_gone = |all: &[Value]| all.iter().all(|one| !names.contains(&text(one, "service"))).then_some(());
    fleet.wait("the idle services sleep", is_gone).unwrap();
}

/// Opens a connection to whoami from a namespace of the lab, and checks that it is served.
fn open(fleet: &Fleet, from: &str, address: &str) -> Result<TcpStream> {
    let namespace = if from == "client" { &fleet.lab.state.client.netns } else { &fleet.lab.host(from)?.netns };
    let address = address.parse()?;
    let stream = netns::inside(namespace, || TcpStream::connect_timeout(&address, Duration::from_secs(20)))??;
    ask(&stream)?;
    Ok(stream)
}

fn ask(mut stream: &TcpStream) -> Result<()> {
    stream.set_read_timeout(Some(LIMIT))?;
    stream.write_all(b"who\n")?;
    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line)?;
    ensure!(line.starts_with("s-"), "the answer is {line:?}");
    Ok(())
}

fn replayed(fleet: &Fleet) -> u64 {
    ["h1", "h2"].iter().map(|host| counted(&fleet.lab, host, Counter::SynsReplayed).unwrap()).sum()
}

/// Runs the clients at the same time, prints how long each took, and fails if any of them did.
fn wake(clients: &[(&str, &(dyn Fn() -> Result<()> + Sync))]) {
    let errors: Vec<String> = std::thread::scope(|scope| {
        let spawned = clients.iter().map(|&(name, client)| {
            scope.spawn(move || {
                let began = Instant::now();
                let result = client();
                figure::seconds(&format!("first connection {name}"), began.elapsed());
                result.err().map(|error| format!("{name}: {error:#}"))
            })
        });
        spawned.collect::<Vec<_>>().into_iter().filter_map(|thread| thread.join().unwrap()).collect()
    });
    assert!(errors.is_empty(), "{errors:#?}");
}

#[test]
fn idle_services_sleep_and_the_first_connection_only_waits() {
    let diagnosis = Diagnosis(Fleet::up("wake", 2).unwrap());
    let fleet = &diagnosis.0;
    let (h1, h2) = (&fleet.lab.host("h1").unwrap().underlay_ip, &fleet.lab.host("h2").unwrap().underlay_ip);
    let services = [
        sleeper("web", "0.3", "ports: ['8081:8000']", ""),
        sleeper("older", "0", &format!("ports: ['{h1}:8084:8000']"), ""),
        sleeper("younger", "0", &format!("ports: ['{h2}:8084:8000']"), ""),
        sleeper("youngest", "0.3", "ports: ['127.0.0.1:8084:8000']", ""),
        sleeper("named", "0.3", "", ", health_check: {port: 8000, interval: 200, healthy_threshold: 1}"),
        sleeper("inner", "0.3", "", ""),
        sleeper("busy", "0", "ports: ['8083:8000']", ""),
    ];
    fleet.deploy("s", &format!("services:\n  app: {{command: [sleep, '600']}}\n{}", services.concat())).unwrap();
    let vip = service(fleet, "inner");
    let kept = open(fleet, "client", &format!("{h1}:8083")).unwrap();
    wait_asleep(fleet, &["web", "older", "younger", "youngest", "named", "inner"]);

    let table = fleet.remuda(&["services"]).unwrap();
    assert!(table.matches("sleeping").count() == 6 && !table.contains("degraded"), "{table}");
    let trace = fleet.lab.remuda(&["trace", "--from", "outside", "--at", "h1", "--to", ":8081"]).unwrap();
    assert!(String::from_utf8_lossy(&trace.stdout).contains("asleep"), "{trace:?}");
    assert!(fleet.remuda(&["why", "s/web"]).unwrap().contains("no connection for 1s"));
    assert_eq!(service(fleet, "web")["desired"], 0, "a trace wakes nothing");

    let by_name = ["exec", "s-app-1", "--", "curl", "-fsS", "-m", "20", "--noproxy", "*", "http://named.s:8000/"];
    wake(&[
        ("to a published port", &|| open(fleet, "client", &format!("{h1}:8081")).map(drop)),
        ("to a published port on loopback", &|| open(fleet, "h2", "127.0.0.1:8084").map(drop)),
        ("to a port number that two services share", &|| open(fleet, "client", &format!("{h2}:8084")).map(drop)),
        ("to a VIP from a host", &|| open(fleet, "h1", &format!("{}:8000", text(&vip, "vip"))).map(drop)),
        ("to a name from a container", &|| fleet.remuda(&by_name).map(drop)),
    ]);
    assert_eq!(service(fleet, "older")["desired"], 0, "the service at the other address has woken");
    wait_until("a kept SYN is delivered", LIMIT, || replayed(fleet) > 0).unwrap();
    ask(&kept).unwrap();
    // A measurement expires if a host's report is late.
    let is_counted = || fleet.remuda(&["why", "s/busy"]).unwrap().contains("1 open connection");
    wait_until("the open connection is counted", LIMIT, is_counted).unwrap();
}

#[test]
#[ignore = "needs --full"]
fn a_request_through_the_ingress_waits_for_a_slow_start() {
    let diagnosis = Diagnosis(Fleet::up("wake-http", 2).unwrap());
    let fleet = &diagnosis.0;
    fleet.remuda(&["ingress", "enable"]).unwrap();
    let web = sleeper("web", "12", "expose: [8000]", ", http: [{host: web.test, tls: false}]");
    let slow = sleeper("slow", "12", "ports: ['8081:8000']", "");
    fleet.deploy("s", &format!("services:\n{web}{slow}")).unwrap();
    wait_asleep(fleet, &["web", "slow"]);
    assert!(fleet.remuda(&["trace", "http://web.test/"]).unwrap().contains("s/web is sleeping"));
    let h2 = &fleet.lab.host("h2").unwrap().underlay_ip;
    let url = format!("http://{h2}/");
    let post = ["curl", "-fsS", "-m", "30", "--noproxy", "*", "-H", "Host: web.test", "-d", "body", &url];
    wake(&[
        ("through the ingress with a start of 12 s", &|| fleet.lab.output("client", &post).map(drop)),
        ("with a start of 12 s", &|| open(fleet, "client", &format!("{h2}:8081")).map(drop)),
    ]);
}

#[test]
#[ignore = "needs --full"]
fn replicas_follow_connections_and_cpu() {
    let diagnosis = Diagnosis(Fleet::up("autoscale", 2).unwrap());
    let (fleet, program) = (&diagnosis.0, image::whoami());
    let file = format!(
        "services:
  web:
    command: [{program:?}, '8000']
    ports: ['8081:8000']
    deploy: {{replicas: 1}}
    x-remuda: {{autoscale: {{max: 8, connections: 4, stabilization: 5s}}}}
  spin:
    command: [sh, -c, 'while :; do sleep 0.01; done']
    deploy: {{resources: {{reservations: {{cpus: '0.01'}}}}}}
    x-remuda: {{autoscale: {{max: 2, cpu: 10%}}}}
"
    );
    fleet.deploy("s", &file).unwrap();
    let address = format!("{}:8081", fleet.lab.host("h1").unwrap().underlay_ip);
    let streams: Vec<TcpStream> = (0..20).map(|_| open(fleet, "client", &address).unwrap()).collect();
    let began = Instant::now();
    wait_until("web has five replicas", LIMIT, || service(fleet, "web")["healthy"] == 5).unwrap();
    figure::seconds("autoscale from 1 to 5 replicas", began.elapsed());
    fleet.deploy("s", &file).unwrap();
    assert_eq!(service(fleet, "web")["desired"], 5);
    drop(streams);
    wait_until("web has one replica", LIMIT, || service(fleet, "web")["desired"] == 1).unwrap();
    wait_until("spin has two replicas", LIMIT, || service(fleet, "spin")["desired"] == 2).unwrap();
    let why = fleet.remuda(&["why", "s/web"]).unwrap();
    println!("{why}\n{}", fleet.remuda(&["why", "s/spin"]).unwrap());
    assert!(why.contains("1 -> 5") && why.contains("5 -> 1") && why.matches(" -> ").count() == 2, "{why}");
}

#[test]
#[ignore = "needs --full"]
fn a_scheduled_job_has_a_history_and_logs() {
    let diagnosis = Diagnosis(Fleet::up("cron", 2).unwrap());
    let fleet = &diagnosis.0;
    let file = "services:
  web: {command: [echo, tick], x-remuda: {schedule: {cron: '*/2 * * * * *', time_zone: Europe/Berlin}}}
  bad: {command: [sh, -c, 'exit 3'], x-remuda: {schedule: '@yearly'}}
";
    fleet.deploy("s", file).unwrap();
    let succeeded =
        || fleet.list(&["cron", "history", "s/web"]).unwrap().iter().filter(|run| run["state"] == "succeeded").count();
    wait_until("three runs", LIMIT, || succeeded() >= 3).unwrap();
    let logs = fleet.remuda(&["logs", "s/web"]).unwrap();
    assert!(logs.matches("tick").count() >= 2, "{logs}");
    assert_eq!(fleet.list(&["cron", "history", "s/bad"]).unwrap().len(), 0);
    let manual = fleet.lab.remuda(&["cron", "run", "s/bad"]).unwrap();
    assert!(String::from_utf8_lossy(&manual.stderr).contains("exited with code 3"), "{manual:?}");
    assert_eq!(manual.status.code(), Some(1));
    println!("{}\n{}", fleet.remuda(&["cron", "ls"]).unwrap(), fleet.remuda(&["why", "s/web"]).unwrap());
}

#[test]
#[ignore = "needs --full"]
fn a_new_leader_does_not_repeat_a_run() {
    let mut fleet = HollowFleet::up_with_servers(&format!("cron-{}", std::process::id()), &[], 3).unwrap();
    let leader = fleet.leader().unwrap();
    let user = User::of(&fleet, leader % 3 + 1).unwrap();
    let _host = Player::join(&fleet, "a", &fleet.server_address(leader % 3 + 1)).unwrap();
    user.wait_ready(1).unwrap();
    let (file, schedule) = (user.home().join("compose.yml"), "{cron: '@every 2s', overlap: replace, history: 100}");
    std::fs::write(&file, format!("services:\n  job: {{image: localhost/job, x-remuda: {{schedule: {schedule}}}}}\n"))
        .unwrap();
    user.run(&["up", "-d", "-s", "s", "-f", &file.display().to_string()]).unwrap();
    let runs = |count: usize| {
        let listed = || user.json(&["cron", "history", "s/job"]).ok()?.as_array().cloned();
        wait_for("more runs", LIMIT, || Ok(listed().filter(|runs| runs.len() >= count))).unwrap()
    };
    let before = runs(2).len();
    fleet.kill_nth_server(leader);
    let after = runs(before + 4);
    assert!(after.windows(2).all(|pair| text(&pair[0], "scheduled") < text(&pair[1], "scheduled")), "{after:#?}");
}

#[test]
#[ignore = "needs --full"]
fn a_docker_container_wakes_behind_a_balancer_after_an_agent_restart() {
    let Some(fleet) = Fleet::with_docker("wake-docker", 2).unwrap() else { return };
    let mut diagnosis = Diagnosis(fleet);
    let fleet = &mut diagnosis.0;
    fleet.lab.load_image("localhost/web", 80).unwrap();
    let file = "services:
  web: {image: localhost/web, ports: ['8081:80'], x-remuda: {idle: 1s}}
  lb:
    image: rancher/lb-service-haproxy
    ports: ['8090:90']
    x-remuda: {lb_config: {port_rules: [{source_port: 90, target_port: 80, service: web, protocol: tcp}]}}
";
    fleet.deploy("s", file).unwrap();
    let h2 = fleet.lab.host("h2").unwrap().underlay_ip.clone();
    for (name, port) in [("to a Docker container", 8081), ("to a Docker container behind a balancer", 8090)] {
        wait_asleep(fleet, &["web"]);
        assert_eq!(service(fleet, "lb")["healthy"], 1, "a sleeping target is not a failure");
        if port == 8090 {
            fleet.lab.kill("h2").unwrap();
            fleet.lab.start("h2").unwrap();
        }
        wake(&[(name, &|| open(fleet, "client", &format!("{h2}:{port}")).map(drop))]);
    }
    wait_asleep(fleet, &["web"]);
    wake(&[("from a host to a balancer", &|| open(fleet, "h2", "127.0.0.1:8090").map(drop))]);
}

#[test]
#[ignore = "needs --full"]
fn an_ipv6_connection_wakes_a_service_with_a_network_policy() {
    let diagnosis = Diagnosis(Fleet::with_ipv6("wake6", 2, "fd52:454d:5544::/96").unwrap());
    let fleet = &diagnosis.0;
    let file = "services:
  app: {command: [sleep, '600']}
  web:
    command: [python3, -m, http.server, --bind, '::', '8000']
    x-remuda: {idle: 1s, policy: {ingress: [{service: app}]}}
  local:
    command: [python3, -m, http.server, --bind, '::', '8000']
    ports: ['8081:8000']
    x-remuda: {idle: 1s}
";
    fleet.deploy("s", file).unwrap();
    for family in ["-6", "-4"] {
        wait_asleep(fleet, &["web"]);
        let before = replayed(fleet);
        let curl = ["exec", "s-app-1", "--", "curl", family, "-fsSI", "-m", "20", "--noproxy", "*", "http://web:8000/"];
        wake(&[(&format!("to Python with curl {family}"), &|| fleet.remuda(&curl).map(drop))]);
        wait_until("the SYN is counted", LIMIT, || replayed(fleet) > before).unwrap();
    }
    wait_asleep(fleet, &["local"]);
    let curl = ["curl", "-gfsSI", "-m", "20", "--noproxy", "*", "http://[::1]:8081/"];
    wake(&[("from a host over IPv6", &|| netns::output(&fleet.lab.host("h1")?.netns, &curl).map(drop))]);
}
