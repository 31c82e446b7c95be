//! Upgrades a fleet that has three servers, encryption, a default-deny policy and the ingress.

use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use remuda_lab::{Lab, Options, image, netns, process, wait_until};
use remuda_tests::crowd::{Crowd, LINES};
use remuda_tests::figure;
use remuda_tests::http_load::Load;
use remuda_tests::stack::{Fleet, text};

use super::{assert_not_restarted, installed_release, replace};
use crate::disruption::Traffic;
use crate::{BACKEND, LIMIT};

const INGRESS: &str = "remuda-ingress";
pub const SERVERS: [&str; 3] = ["server3", "server", "server2"];
pub const AGENTS: [&str; 3] = ["h3", "h2", "h1"];

fn site() -> String {
    format!(
        "services:
  page:
    command: [{:?}, '8000']
    expose: [8000]
    deploy:
      replicas: 2
      labels:
        traefik.enable: 'true'
        traefik.http.routers.admin.rule: Host(`admin.test`)
        traefik.http.routers.admin.middlewares: prefix
        traefik.http.middlewares.prefix.addprefix.prefix: /admin
    x-remuda:
      health_check: {{port: 8000, interval: 500, healthy_threshold: 1}}
      http: [{{host: load.test, tls: false}}]
",
        image::whoami()
    )
}

/// The process of each running container of the ingress, or of each other one.
pub fn pids(fleet: &Fleet, of_ingress: bool) -> BTreeMap<String, u32> {
    let all = fleet.containers().unwrap().into_iter().filter(|one| (one["stack"] == INGRESS) == of_ingress);
    let running = all.filter(|one| one["state"] == "running");
    running.map(|one| (text(&one, "name").to_owned(), one["pid"].as_u64().unwrap() as u32)).collect()
}

/// Why the site's Traefik router is disabled, or an empty text. Only releases from 0.2.0 on know its middleware.
pub fn router_error(fleet: &Fleet) -> String {
    let routes = fleet.list(&["routes"]).unwrap();
    let router = routes.iter().find(|route| route["name"] == "site/page@admin").expect("the router is listed");
    router["error"].as_str().unwrap_or_default().to_owned()
}

fn assert_protected(crowd: &Crowd, stranger: &str, when: &str) {
    let members = crowd.members().unwrap();
    assert_eq!(members.len(), 6, "{when}");
    for member in members.iter().take(3) {
        let to = SocketAddr::from((member.ip, LINES));
        let connected = netns::inside(stranger, || TcpStream::connect_timeout(&to, Duration::from_millis(300)));
        assert!(connected.unwrap().is_err(), "another stack reached {} {when}", member.name);
    }
    let is_on = || crowd.fleet.remuda(&["encryption", "status"]).is_ok_and(|out| out.starts_with("Encryption is on:"));
    wait_until(&format!("encryption is on {when}"), LIMIT, is_on).unwrap();
}

/// Restarts the servers and the agents of the release `commit` in this order. `check` gets the upgraded fleet.
pub fn upgrade(commit: &str, name: &str, order: [[&str; 3]; 2], check: impl FnOnce(&Crowd)) {
    let program = installed_release(name, &format!("REMUDA_RELEASED_BUILD_{}", commit.to_uppercase()));
    let mut options = Options::new(&format!("{name}-{}", std::process::id()), 3).with_servers(3);
    options.remuda = program.path().to_owned();
    options.server_args = vec!["--encryption".into(), "wireguard".into()];
    let fleet = Fleet { lab: Lab::up(&options).unwrap() };
    fleet.remuda(&["policy", "set", "--default", "deny", "--allow", "within=stack"]).unwrap();
    fleet.deploy("site", &site()).unwrap();
    fleet.remuda(&["ingress", "enable"]).unwrap();
    let mut crowd = Crowd::on(fleet, 6, BACKEND, "").unwrap();
    let (applications, proxies) = (pids(&crowd.fleet, false), pids(&crowd.fleet, true));
    assert_eq!((applications.len(), proxies.len()), (11, 3));
    let stranger = crowd.fleet.netns("site-page-1").unwrap();
    assert_protected(&crowd, &stranger, "before the upgrade");
    let (traffic, load) = (Traffic::start(&crowd), Load::start(&crowd.fleet, "load.test"));

    program.go_back().unwrap();
    for who in order.concat() {
        replace(&mut crowd, &program, who);
        crowd.fleet.lab.wait_servers_healthy().unwrap();
        assert_protected(&crowd, &stranger, &format!("after the upgrade of {who}"));
    }
    let are_replaced = || !proxies.values().any(|pid| process::is_alive(*pid)) && pids(&crowd.fleet, true).len() == 3;
    wait_until("the proxies are replaced", 2 * LIMIT, are_replaced).unwrap();

    // The upgraded fleet still accepts changes, and declaring the stacks again replaces nothing.
    crowd.change(7, BACKEND, "").unwrap();
    crowd.fleet.deploy("site", &site()).unwrap();
    let (requests, errors) = load.stop();
    figure::count(&format!("upgrade from {commit}: ingress requests"), requests);
    assert!(requests > 0 && errors.is_empty(), "{errors:#?}");
    traffic.judge(&format!("upgrade from {commit}"));
    assert_not_restarted(&applications, &pids(&crowd.fleet, false));
    check(&crowd);
    crate::end(crowd);
}
