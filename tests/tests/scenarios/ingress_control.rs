//! The built-in ingress in a fleet: routes, certificates, and updates under load.

mod authority;
mod dns_challenge;
mod migration;
pub(crate) mod pebble;

use std::time::Duration;

use remuda_lab::{image, wait_for, wait_until};
use remuda_tests::figure;
use remuda_tests::http_load::Load;
use remuda_tests::stack::{Fleet, text};

use self::pebble::Pebble;
use crate::diagnosis::Diagnosis;

const LIMIT: Duration = Duration::from_secs(60);

/// `shop.test` has TLS, and `load.test` does not. Another `version` replaces the containers.
fn shop(version: u32, more_routes: &str) -> String {
    let program = image::whoami();
    format!(
        "services:
  web:
    command: [{program:?}, '8000']
    environment: {{VERSION: '{version}'}}
    expose: [8000]
    networks: [private]
    deploy: {{replicas: 2, update_config: {{order: start-first, parallelism: 2, monitor: 100ms}}}}
    x-remuda:
      health_check: {{port: 8000, interval: 500, healthy_threshold: 1}}
      http: [shop.test, {{host: load.test, tls: false}}{more_routes}]
networks:
  private: {{internal: true}}
"
    )
}

/// Requests `url` from outside, at the address of `host`.
fn curl(fleet: &Fleet, host: &str, url: &str, flags: &[&str]) -> anyhow::Result<String> {
    let to = format!("::{}:", fleet.lab.host(host)?.underlay_ip);
    fleet.lab.output(
        "client",
        &[&["curl", "-sSi", "-m", "10", "--noproxy", "*", "--connect-to", &to, url][..], flags].concat(),
    )
}

/// Waits for a response that contains `part`.
fn expect(fleet: &Fleet, host: &str, url: &str, flags: &[&str], part: &str) -> String {
    let response = || curl(fleet, host, url, flags).unwrap_or_else(|error| format!("{error:#}"));
    let found = wait_for(part, Duration::from_secs(15), || Ok(Some(response()).filter(|text| text.contains(part))));
    found.unwrap_or_else(|_| panic!("{url} at {host} lacks {part:?}: {}", response()))
}

fn enable(fleet: &Fleet, pebble: &Pebble, flags: &[&str]) -> String {
    let acme = ["--acme-directory", &pebble.directory, "--acme-ca", &pebble.server_ca];
    fleet.remuda(&[&["ingress", "enable"][..], &acme, flags].concat()).unwrap()
}

fn events(fleet: &Fleet, kind: &str) -> usize {
    fleet.list(&["events"]).unwrap().iter().filter(|event| event["kind"] == kind).count()
}

fn pids(fleet: &Fleet) -> Vec<u64> {
    fleet.containers().unwrap().iter().filter_map(|container| container["pid"].as_u64()).collect()
}

fn finish(load: Load, what: &str) {
    let (count, errors) = load.stop();
    figure::count(&format!("ingress requests during {what}"), count);
    assert!(
        count > 0 && errors.is_empty(),
        "{what}: {} of {count} failed: {:#?}",
        errors.len(),
        &errors[..errors.len().min(20)]
    );
}

#[test]
fn a_route_gets_a_certificate_and_survives_an_update_and_an_agent_restart() {
    let mut diagnosis = Diagnosis(Fleet::up("ingress", 2).unwrap());
    let fleet = &mut diagnosis.0;
    let pebble = Pebble::start(fleet, &fleet.lab.host("h2").unwrap().underlay_ip, 86_400);
    fleet.deploy("shop", &shop(1, "")).unwrap();
    let listed = enable(fleet, &pebble, &[]);
    assert!(listed.contains("Host(`shop.test`) (http:80 https:443) -> shop/web"), "{listed}");
    let forwarded = format!("x-forwarded-for: {}", fleet.lab.state.client.ip);
    for host in ["h1", "h2"] {
        let page = expect(fleet, host, "https://shop.test/", &["--cacert", &pebble.root], "name    shop-web-");
        assert!(page.to_ascii_lowercase().contains(&forwarded), "{page}");
        expect(fleet, host, "http://shop.test/a", &[], "https://shop.test/a");
    }
    assert!(fleet.remuda(&["trace", "https://shop.test/"]).unwrap().contains("forwards to shop/web port 8000"));
    assert!(!fleet.lab.remuda(&["trace", "http://new.test/"]).unwrap().status.success());

    let (load, before) = (Load::start(fleet, "load.test"), pids(fleet));
    fleet.deploy("shop", &shop(1, ", {host: new.test, tls: false}")).unwrap();
    expect(fleet, "h2", "http://new.test/", &[], "name    shop-web-");
    fleet.lab.kill("h2").unwrap();
    expect(fleet, "h2", "https://shop.test/", &["--cacert", &pebble.root], "name    shop-web-");
    fleet.lab.start("h2").unwrap();
    assert_eq!(pids(fleet), before);
    fleet.deploy("shop", &shop(2, "")).unwrap();
    finish(load, "a route change, an agent restart and a rolling update");

    assert_eq!(events(fleet, "cert-stored"), 1);
    let metrics = fleet.lab.output("h2", &["curl", "-sS", "--noproxy", "*", "http://127.0.0.1:8444/metrics"]).unwrap();
    assert!(metrics.contains("route=\"shop/web@load.test\""), "{metrics}");
    assert!(fleet.remuda(&["logs", "--tail", "20", "remuda-ingress"]).unwrap().contains("shop/web@load.test"));
    for proxy in fleet.containers().unwrap().iter().filter(|container| container["stack"] == "remuda-ingress") {
        let status = std::fs::read_to_string(format!("/proc/{}/status", proxy["pid"])).unwrap();
        assert!(status.contains("Uid:\t65534\t65534"), "{status}");
    }
    only_the_server_presents_its_acme_certificate(fleet, &pebble);
}

fn only_the_server_presents_its_acme_certificate(fleet: &Fleet, pebble: &Pebble) {
    fleet.remuda(&["cert", "server", "fleet.test", "--acme"]).unwrap();
    wait_until("the server has its certificate", LIMIT, || events(fleet, "cert-stored") == 2).unwrap();
    let link = fleet.remuda(&["ui", "--print-url"]).unwrap();
    assert!(link.starts_with("https://fleet.test:"), "{link}");
    let server = fleet.lab.state.api.as_ref().unwrap().replace("https://", "::");
    let flags = ["-sSi", "-m", "10", "--noproxy", "*", "--cacert", &pebble.root, "--connect-to", &server, link.trim()];
    let login = std::process::Command::new("curl").args(flags).output().unwrap();
    assert!(String::from_utf8_lossy(&login.stdout).contains("set-cookie"), "{login:?}");
    // Once a later route works, the proxy has everything that it would receive.
    fleet.deploy("shop", &shop(2, ", {host: last.test, tls: false}")).unwrap();
    expect(fleet, "h2", "http://last.test/", &[], "name    shop-web-");
    let error = curl(fleet, "h2", "https://fleet.test/", &["--cacert", &pebble.root]).unwrap_err();
    assert!(format!("{error:#}").contains("SSL certificate problem"), "{error:#}");
}

#[test]
#[ignore = "needs --full"]
fn proxies_are_replaced_and_certificates_renewed_without_a_failed_request() {
    let mut diagnosis = Diagnosis(Fleet::up("ingress-renew", 2).unwrap());
    let fleet = &mut diagnosis.0;
    let pebble = Pebble::start(fleet, &fleet.lab.host("h1").unwrap().underlay_ip, 30);
    fleet.remuda(&["host", "label", "h2", "edge=true"]).unwrap();
    enable(fleet, &pebble, &["--label", "edge=true"]);
    fleet.deploy("shop", &shop(1, "")).unwrap();
    expect(fleet, "h1", "https://shop.test/", &["--cacert", &pebble.root], "name    shop-web-");
    let proxies: Vec<_> = fleet.containers().unwrap().into_iter().filter(|c| c["stack"] == "remuda-ingress").collect();
    assert_eq!(proxies.iter().map(|proxy| text(proxy, "host")).collect::<Vec<_>>(), ["h2"]);

    let load = Load::start(fleet, "load.test");
    fleet.remuda(&["restart", "remuda-ingress/proxy"]).unwrap();
    wait_until("the old proxy has ended", LIMIT, || !pids(fleet).contains(&proxies[0]["pid"].as_u64().unwrap()))
        .unwrap();
    wait_until("the certificate is renewed", LIMIT, || events(fleet, "cert-stored") >= 2).unwrap();
    expect(fleet, "h1", "https://shop.test/", &["--cacert", &pebble.root], "name    shop-web-");
    finish(load, "a replacement of the proxy and a renewal");

    fleet.remuda(&["ingress", "disable"]).unwrap();
    assert!(curl(fleet, "h1", "http://load.test/", &[]).is_err());
    assert_eq!(text(&fleet.list(&["routes"]).unwrap()[0], "state"), "inactive");
}

const LABELS_AND_RULES: &str = "services:
  app:
    image: localhost/app
    deploy:
      labels:
        - traefik.enable=true
        - traefik.http.routers.app.rule=Host(`app.test`)
        - traefik.http.routers.app.tls=true
        - traefik.http.routers.admin.rule=Host(`app.test`) && PathPrefix(`/admin`)
        - traefik.http.routers.admin.tls=true
        - traefik.http.routers.admin.middlewares=sso@file
  lb:
    image: rancher/lb-service-haproxy
    ports: ['8080:80']
    x-remuda:
      lb_config:
        stickiness_policy: {cookie: lb}
        port_rules: [{source_port: 80, target_port: 8000, service: app, hostname: '*.lb.test'}]
";

#[test]
#[ignore = "needs --full"]
fn docker_containers_are_routed_by_labels_and_rancher_rules_with_an_uploaded_certificate() {
    let Some(fleet) = Fleet::with_docker("ingress-docker", 2).unwrap() else { return };
    let diagnosis = Diagnosis(fleet);
    let fleet = &diagnosis.0;
    fleet.lab.load_image("localhost/app", 8000).unwrap();
    fleet.remuda(&["ingress", "enable"]).unwrap();
    fleet.deploy("app", LABELS_AND_RULES).unwrap();
    expect(fleet, "h1", "https://app.test/", &["--insecure"], "GET / HTTP/1.1");
    expect(fleet, "h1", "https://app.test/admin", &["--insecure"], " 503");
    expect(fleet, "h2", "http://eu.lb.test:8080/", &[], "lb=");

    let made = rcgen::generate_simple_self_signed(["app.test".to_owned()]).unwrap();
    let file = |name: &str, text: &str| fleet.file(name, text).unwrap().display().to_string();
    let (chain, key) = (file("app.crt", &made.cert.pem()), file("app.key", &made.signing_key.serialize_pem()));
    fleet.remuda(&["cert", "add", "app", "--cert", &chain, "--key", &key]).unwrap();
    expect(fleet, "h2", "https://app.test/", &["--cacert", &chain], "GET / HTTP/1.1");
    assert_eq!(text(&fleet.list(&["cert", "ls"]).unwrap()[0], "state"), "valid");
    fleet.remuda(&["cert", "rm", "app"]).unwrap();
    let is_refused =
        || ["h1", "h2"].iter().all(|host| curl(fleet, host, "https://app.test/", &["--cacert", &chain]).is_err());
    wait_until("the certificate is no longer served", LIMIT, is_refused).unwrap();
}
