//! A migration from Traefik: its settings are imported, and the stacks stay as they are.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use remuda_lab::{image, netns, wait_until};
use remuda_tests::stack::{Fleet, text};

use super::{Diagnosis, LIMIT, curl, expect};

const TRAEFIK: &str = "services:
  traefik:
    image: traefik:v3.7
    ports: ['80:80', '443:443', '7000:7000']
    command:
      - --api.dashboard
      - --entrypoints.web.address=:80
      - --entrypoints.web.http.redirections.entrypoint.to=websecure
      - --entrypoints.websecure.address=:443
      - --entrypoints.websecure.asDefault
      - --entrypoints.websecure.http.tls
      - --entrypoints.echo.address=:7000
      - --providers.file.filename=/rules.yml
    volumes: ['./rules.yml:/rules.yml']
";
const RULES: &str = "http: {middlewares: {sso: {forwardAuth: {address: 'http://authelia:9091/verify'}}}}";
const LABELS: &str = "
    deploy:
      labels:
        - traefik.enable=true
        - traefik.http.routers.site.rule=Host(`site.test`)
        - traefik.http.routers.admin.rule=Host(`site.test`) && PathPrefix(`/admin`)
        - traefik.http.routers.admin.middlewares=sso@file
        - traefik.tcp.routers.echo.rule=HostSNI(`*`)
        - traefik.tcp.routers.echo.entrypoints=echo";

/// A stack with one service on a network of its own, which only the proxy's policy opens.
fn stack(name: &str, port: u16, more: &str) -> String {
    format!(
        "networks: {{private: {{internal: true}}}}
services:
  {name}:
    command: [{:?}, '{port}']
    expose: [{port}]
    networks: [private]
    x-remuda: {{health_check: {{port: {port}, interval: 500, healthy_threshold: 1}}}}{more}",
        image::whoami()
    )
}

fn proxies(fleet: &Fleet) -> Vec<u64> {
    let all = fleet.containers().unwrap().into_iter();
    all.filter(|container| container["stack"] == "remuda-ingress").filter_map(|proxy| proxy["pid"].as_u64()).collect()
}

/// The backend answers each line that is not HTTP with its name.
fn ping(stream: &mut BufReader<TcpStream>) {
    let mut line = String::new();
    stream.get_mut().write_all(b"ping\n").unwrap();
    stream.read_line(&mut line).unwrap();
    assert!(line.starts_with("site-web-"), "the stream has ended: {line:?}");
}

/// Keeps a stream open for `hold` after the proxies were replaced.
fn migrate(name: &str, hold: Duration) {
    let diagnosis = Diagnosis(Fleet::up(name, 2).unwrap());
    let fleet = &diagnosis.0;
    fleet.deploy("site", &stack("web", 8000, LABELS)).unwrap();
    fleet.deploy("sso", &stack("authelia", 9091, "")).unwrap();
    fleet.remuda(&["ingress", "enable", "--default-tls"]).unwrap();
    expect(fleet, "h1", "http://site.test/a", &[], "https://site.test/a");
    expect(fleet, "h2", "https://site.test/", &["--insecure"], "name    site-web-");
    expect(fleet, "h2", "https://site.test/admin", &["--insecure"], " 503");

    fleet.file("rules.yml", RULES).unwrap();
    let file = fleet.file("traefik-stack.yml", TRAEFIK).unwrap().display().to_string();
    let plan = fleet.lab.remuda(&["ingress", "enable", "--from-traefik", &file, "--plan"]).unwrap();
    let shown = String::from_utf8_lossy(&[plan.stdout, plan.stderr].concat()).into_owned();
    assert!(shown.contains("(https:443, forward-auth) -> site/web") && shown.contains("not imported: api"), "{shown}");
    expect(fleet, "h2", "https://site.test/admin", &["--insecure"], " 503");
    fleet.remuda(&["ingress", "enable", "--from-traefik", &file]).unwrap();
    expect(fleet, "h1", "http://other.test/a", &[], "https://other.test/a");
    for host in ["h1", "h2"] {
        expect(fleet, host, "https://site.test/admin/first", &["--insecure"], "name    site-web-");
    }
    assert!(fleet.remuda(&["logs", "sso"]).unwrap().contains("GET /verify"));

    fleet.remuda(&["stop", "sso/authelia"]).unwrap();
    for host in ["h1", "h2"] {
        let response = curl(fleet, host, "https://site.test/admin/second", &["--insecure"]).unwrap();
        assert!(response.lines().next().unwrap().contains(" 500"), "{response}");
    }
    let log = fleet.remuda(&["logs", "site"]).unwrap();
    assert!(log.contains("/admin/first") && !log.contains("/admin/second"), "{log}");
    let routes = fleet.list(&["routes"]).unwrap();
    assert_eq!(text(routes.iter().find(|route| route["name"] == "site/web@admin").unwrap(), "state"), "no-backends");

    let address = (fleet.lab.host("h1").unwrap().underlay_ip.clone(), 7000);
    let stream = netns::inside(&fleet.lab.netns("client").unwrap(), || TcpStream::connect(address)).unwrap().unwrap();
    stream.set_read_timeout(Some(LIMIT)).unwrap();
    let (mut stream, old) = (BufReader::new(stream), proxies(fleet));
    ping(&mut stream);
    fleet.remuda(&["ingress", "enable", "--drain-timeout", "1h"]).unwrap();
    assert_eq!(proxies(fleet), old);
    ping(&mut stream);
    // It returns when both hosts have a new proxy, although an old one still has the stream.
    fleet.remuda(&["restart", "remuda-ingress/proxy"]).unwrap();
    assert_eq!(proxies(fleet).iter().filter(|pid| !old.contains(pid)).count(), 2);
    let replaced = Instant::now();
    while replaced.elapsed() < hold {
        ping(&mut stream);
        std::thread::sleep(Duration::from_millis(500));
    }
    expect(fleet, "h1", "https://site.test/", &["--insecure"], "name    site-web-");
    drop(stream);
    wait_until("the old proxies have ended", LIMIT, || proxies(fleet).iter().all(|pid| !old.contains(pid))).unwrap();
}

#[test]
fn traefik_stacks_are_served_with_imported_settings_and_fail_closed_without_their_auth_server() {
    migrate("ingress-import", Duration::from_secs(1));
}

#[test]
#[ignore = "needs --full"]
fn a_stream_outlives_the_default_drain_time_of_a_replaced_proxy() {
    migrate("ingress-drain", Duration::from_secs(50));
}
