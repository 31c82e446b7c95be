//! E27: a published port answers on every host, and the container sees the client's own address.

use remuda_tests::shared::Shared;
use remuda_tests::stack::{Fleet, text};
use remuda_tests::talk::{Mirror, ask_tcp, ask_udp};

const STACK: &str = "services:
  web:
    command: [sleep, '86400']
    ports: ['8080:7000', '8080:7000/udp']
    deploy: {placement: {constraints: ['node.hostname == h2']}}
  client:
    command: [sleep, '86400']
    deploy: {mode: global}
";

/// A stack whose one replica runs on h2, with a server in it that says whom it saw.
fn published() -> (Shared, Mirror) {
    let fleet = Shared::up(3).unwrap();
    fleet.deploy("app", STACK).unwrap();
    let netns = fleet.netns("app-web-1").unwrap();
    let mirror = Mirror::start(&netns, "web", "0.0.0.0:7000".parse().unwrap()).unwrap();
    (fleet, mirror)
}

#[test]
fn e27_an_outside_client_keeps_its_address_on_every_host() {
    let (fleet, _mirror) = published();
    let client = fleet.lab.netns("client").unwrap();
    for host in fleet.lab.state.hosts.clone() {
        let to = format!("{}:8080", host.underlay_ip);
        for answer in [ask_tcp(&client, &to), ask_udp(&client, &to)] {
            let answer = answer.unwrap_or_else(|error| panic!("{}: {error:#}", host.name));
            assert_eq!(answer.client.ip().to_string(), fleet.lab.state.client.ip, "through {}", host.name);
            assert_eq!(answer.peer.to_string(), to);
        }
    }
}

#[test]
fn containers_reach_vip_and_published_ports_of_any_host_with_their_own_address() {
    let (fleet, _mirror) = published();
    let services = fleet.list(&["services"]).unwrap();
    let vip = services.iter().find(|s| s["name"] == "web").map(|s| text(s, "vip").to_owned()).unwrap();
    let mut targets = vec![format!("{vip}:7000")];
    targets.extend(fleet.lab.state.hosts.iter().map(|h| format!("{}:8080", h.underlay_ip)));
    for container in fleet.containers().unwrap().iter().filter(|c| c["service"] == "client") {
        let from = fleet.netns(text(container, "name")).unwrap();
        for to in &targets {
            for (protocol, answer) in [("tcp", ask_tcp(&from, to)), ("udp", ask_udp(&from, to))] {
                let answer = answer.unwrap_or_else(|e| panic!("{protocol} from {}: {e:#}", text(container, "host")));
                assert_eq!(answer.client.ip().to_string(), text(container, "ip"), "{protocol} {to}");
                assert_eq!(&answer.peer.to_string(), to, "{protocol}: the dialled address is shown");
            }
        }
    }
}

#[test]
fn a_host_process_reaches_vip_published_port_and_localhost_with_the_hosts_overlay_address() {
    let (fleet, _mirror) = published();
    let services = fleet.list(&["services"]).unwrap();
    let vip = services.iter().find(|s| s["name"] == "web").map(|s| text(s, "vip").to_owned()).unwrap();
    for host in fleet.lab.state.hosts.clone() {
        let shown = fleet.lab.output(&host.name, &["ip", "-4", "-o", "addr", "show", "dev", "remuda0"]).unwrap();
        for to in [format!("{vip}:7000"), "127.0.0.1:8080".into(), format!("{}:8080", host.underlay_ip)] {
            for (protocol, answer) in [("tcp", ask_tcp(&host.netns, &to)), ("udp", ask_udp(&host.netns, &to))] {
                let answer = answer.unwrap_or_else(|e| panic!("{protocol} on {} to {to}: {e:#}", host.name));
                let seen = format!("{}/", answer.client.ip());
                assert!(shown.contains(&seen), "{protocol} to {to}: receiver saw {seen} but remuda0 has {shown}");
            }
        }
    }
}

const ASKING: &str = "services:
  web:
    command: [sleep, '86400']
    ports: ['8080:7000']
    deploy: {placement: {constraints: ['node.hostname == h2']}}
    x-remuda: {balance: source, source_ranges: [RANGE]}
";

#[test]
fn an_external_address_direct_replies_and_source_ranges_are_had_by_command_and_by_compose_file() {
    let (fleet, _mirror) = published();
    let fleet = fleet.into_inner();
    let client = fleet.lab.netns("client").unwrap();
    let external = fleet.lab.state.external_ip.clone().expect("a lab has one");
    assert_eq!(fleet.list(&["address", "ls"]).unwrap()[0]["address"], external.as_str());
    let to = format!("{external}:8080");
    assert_eq!(ask_tcp(&client, &to).unwrap().peer.to_string(), to);
    // What somebody has is refused with who has it.
    for (taken, why) in
        [(external.as_str(), "already"), ("10.42.0.9", "overlay pool"), ("192.0.2.300", "not an IP address")]
    {
        let refused = fleet.lab.remuda(&["address", "add", taken]).unwrap();
        let said = String::from_utf8_lossy(&refused.stderr).into_owned();
        assert!(!refused.status.success() && said.contains(why), "{taken}: {said}");
    }
    let said = fleet.lab.remuda(&["env", "set", "dsr=true"]).unwrap();
    assert!(said.status.success() && String::from_utf8_lossy(&said.stdout).contains("dsr=true"));
    let own = format!("{}/32", fleet.lab.state.client.ip);
    for (range, is_in) in [("198.51.100.0/24", false), (own.as_str(), true)] {
        fleet.deploy("app", &ASKING.replace("RANGE", range)).unwrap();
        let served = remuda_lab::wait_for("every host has followed", std::time::Duration::from_secs(20), || {
            Ok((ask_tcp(&client, &to).is_ok() == is_in).then_some(()))
        });
        served.unwrap_or_else(|error| panic!("{range}: {error:#}"));
    }
    assert!(fleet.lab.remuda(&["address", "rm", &external]).unwrap().status.success());
    assert!(fleet.list(&["address", "ls"]).unwrap().is_empty());
}

#[test]
fn a_deployment_fails_if_a_port_cannot_be_opened_and_succeeds_once_it_fits() {
    // The hosts of a lab have 8 MiB for Maglev tables.
    let fleet = Fleet::up("no-ring", 1).unwrap();
    // Each port of a load balancer has a table of its own, and with two backends these differ.
    let filler = |count: u16| {
        let numbers = || (0..count).map(|at| 10_000 + 2 * at);
        let ports: Vec<String> = numbers().map(|port| format!("{port}:{port}")).collect();
        let rule = |port| format!("{{source_port: {port}, target_port: 7000, service: web, protocol: tcp}}");
        let rules = numbers().map(rule).collect::<Vec<_>>().join(", ");
        format!(
            "services: {{web: {{command: [sleep, '86400'], deploy: {{replicas: 2}}}}, \
             lb: {{image: rancher/lb-service-haproxy, ports: {ports:?}, x-remuda: {{lb_config: {{port_rules: [{rules}]}}}}}}}}"
        )
    };
    // The ports open with the first backend, so this can succeed before the second one fills the memory.
    let _ = fleet.deploy("fill", &filler(400));
    let is_full = || Ok(fleet.lab.log("h1", usize::MAX).contains("the ring arena is full").then_some(()));
    remuda_lab::wait_for("the memory is full", std::time::Duration::from_secs(60), is_full).unwrap();
    let app = "services: {web: {command: [sleep, '86400'], ports: ['9000:7000']}}";
    let path = fleet.file("app.yml", app).unwrap().display().to_string();
    let up = || fleet.lab.remuda(&["up", "-f", &path, "-s", "app"]).unwrap();
    let mut output = up();
    // `up` waits only three seconds for a host's confirmation, and a busy host can report the failure later.
    if output.status.success() {
        assert!(String::from_utf8_lossy(&output.stderr).contains("not yet been confirmed by h1"), "{output:?}");
        let is_reported =
            || fleet.remuda(&["services", "-o", "json"]).unwrap().contains("port 9000/tcp cannot be opened");
        remuda_lab::wait_until("the failure is reported", std::time::Duration::from_secs(60), is_reported).unwrap();
        output = up();
    }
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success(), "{error}");
    assert!(error.contains("app/web is not reachable: port ") && error.contains("cannot be opened on h1"), "{error}");
    let error = fleet.remuda(&["rollout", "status", "app/web"]).unwrap_err().to_string();
    assert!(error.contains("cannot be opened on h1"), "{error}");
    let (is_done, _, error) = crate::swarm_api::Docker::start(&fleet).run(&["service", "scale", "app_web=1"]);
    assert!(!is_done && error.contains("cannot be opened on h1"), "{error}");
    fleet.deploy("fill", &filler(1)).unwrap();
    fleet.deploy("app", app).unwrap();
    fleet.remuda(&["rollout", "status", "app/web"]).unwrap();
}
