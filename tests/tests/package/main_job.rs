//! One host installs the RPM and another the .deb, and together they serve nginx.

use remuda_lab::wait_until;

use crate::host_life::{
    assert_docker_stays_stopped, assert_graceful_shutdown, assert_recorder_returns_after_a_shutdown, recorder,
};
use crate::lifecycle::{containers, running_binaries};
use crate::machine::LIMIT;
use crate::site::{DEB, Site};

const STACK: &str = r#"
services:
  web:
    image: localhost/nginx:1.27
    ports: ["8000:80"]
    healthcheck: {test: curl -fsS http://127.0.0.1/, interval: 1s}
    deploy: {placement: {constraints: [node.hostname == h1]}}
  client:
    image: localhost/nginx:1.27
    deploy: {placement: {constraints: [node.hostname == h2]}}
"#;
const PAGE: &str = "Welcome to nginx";
/// The hosts are Debian, so rpm's database has none of the dependencies.
const RPM: &str = "rpm --force-debian --nodeps";

#[test]
fn two_hosts_serve_nginx_by_port_vip_and_name_and_the_rpm_upgrades_and_uninstalls() {
    let site = Site::boot(2).unwrap();
    let [h1, h2] = &site.hosts[..] else { unreachable!() };
    site.load_images().unwrap();
    let rpm = std::env::var_os("REMUDA_TEST_RPM").expect("run this with `cargo xtask test package`");
    h1.write("./remuda.rpm", &std::fs::read(rpm).unwrap()).unwrap();
    let requirements = h1.sh("rpm --query --package --requires remuda.rpm").unwrap();
    assert!(requirements.contains("nftables") && requirements.contains("libc.so.6(GLIBC_2."), "{requirements}");
    h1.sh(&format!("{RPM} --install remuda.rpm; remuda init")).unwrap();
    h2.sh(&format!("apt install -y {DEB}")).unwrap();
    site.join(h2).unwrap();
    h1.pipe("remuda up -f - -s hello --timeout 2m", STACK.as_bytes()).unwrap();

    let services = site.list("services").unwrap();
    let vip = services.iter().find(|service| service["name"] == "web").unwrap()["vip"].as_str().unwrap();
    for address in [vip, "web.hello"] {
        let page = h1.sh(&format!("remuda exec hello-client-1 -- curl -fsS --max-time 20 http://{address}/"));
        assert!(page.unwrap().contains(PAGE), "{address}");
    }
    let assert_published = || {
        for host in [h1, h2] {
            assert!(site.get(&format!("http://{}:8000/", host.ip)).unwrap().contains(PAGE), "{}", host.name);
        }
    };
    assert_published();

    assert_docker_stays_stopped(h2, h1);
    h1.pipe("remuda up -f - -s stop --timeout 2m", recorder("h2").as_bytes()).unwrap();
    assert_recorder_returns_after_a_shutdown(h2);

    let before = containers(h1);
    h1.sh(&format!("{RPM} --reinstall remuda.rpm")).unwrap();
    wait_until("the new binary runs", LIMIT, || running_binaries(h1) == "/usr/bin/remuda\n".repeat(2)).unwrap();
    site.wait_ready(2).unwrap();
    h1.sh(&format!("{RPM} --erase remuda; test ! -e /usr/bin/remuda")).unwrap();
    wait_until("the server and the agent have stopped", LIMIT, || running_binaries(h1).is_empty()).unwrap();
    assert_eq!(containers(h1), before);
    assert_published();
    // No server answers any more.
    assert_graceful_shutdown(h2, "remuda-agent", h1);
}
