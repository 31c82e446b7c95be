//! Two environments on one underlay, each with the same stack (THREATS.md A7).

use remuda_lab::netns;
use remuda_tests::lookup::look_up;
use remuda_tests::stack::{Fleet, text};
use remuda_tests::talk::{Mirror, ask_tcp};

const SHOP: &str = "services:
  web: {command: [sleep, '86400'], ports: ['8080:80'], deploy: {mode: global}}
";
const NXDOMAIN: u8 = 3;

/// One container, which answers with the name of its environment.
struct Web {
    netns: String,
    ip: String,
    _answers: Mirror,
}

fn shop(fleet: &Fleet, environment: &str) -> Vec<Web> {
    let file = fleet.file("shop.yml", SHOP).unwrap().display().to_string();
    fleet.remuda(&["up", "-f", &file, "-s", "shop", "--environment", environment]).unwrap();
    let web = |container: serde_json::Value| {
        let netns = format!("/proc/{}/ns/net", container["pid"]);
        let answers = Mirror::start(&netns, environment, "0.0.0.0:80".parse().unwrap()).unwrap();
        Web { netns, ip: text(&container, "ip").into(), _answers: answers }
    };
    fleet.list(&["ps", "--environment", environment]).unwrap().into_iter().map(web).collect()
}

#[test]
fn environments_have_their_own_names_addresses_and_ports_and_reach_each_other_as_strangers_do() {
    let mut fleet = Fleet::up("envs", 3).unwrap();
    fleet.remuda(&["env", "create", "staging"]).unwrap();
    let line = fleet.remuda(&["token", "create", "--uses", "2", "--environment", "staging"]).unwrap();
    for host in ["h2", "h3"] {
        fleet.lab.leave(host).unwrap();
        fleet.lab.join(host, &line, &[]).unwrap();
    }
    let (ours, theirs) = (shop(&fleet, "default"), shop(&fleet, "staging"));
    assert_eq!((ours.len(), theirs.len()), (1, 2));
    let ask = |from: &Web, name: &'static str| netns::inside(&from.netns, move || look_up(name)).unwrap().unwrap();
    assert_eq!(ask(&ours[0], "web.shop").addresses.len(), 1);
    assert_eq!(ask(&theirs[0], "web.shop.staging.remuda.internal").addresses.len(), 2);
    assert_eq!(ask(&ours[0], "web.shop.staging.remuda.internal").rcode, NXDOMAIN);

    let there = format!("{}:80", theirs[1].ip);
    assert_eq!(ask_tcp(&theirs[0].netns, &there).unwrap().client.ip().to_string(), theirs[0].ip);
    let ip = |host: &str| fleet.lab.host(host).unwrap().underlay_ip.clone();
    // Not even where somebody's router leads there.
    for host in ["h2", "h3"] {
        fleet.lab.output("h1", &["ip", "route", "replace", "10.44.0.0/16", "via", &ip(host)]).unwrap();
        assert!(ask_tcp(&ours[0].netns, &there).is_err(), "by {host}");
    }
    let answer = ask_tcp(&ours[0].netns, &format!("{}:8080", ip("h2"))).unwrap();
    assert_eq!((answer.server.as_str(), answer.client.ip().to_string()), ("staging", ip("h1")));
    assert_eq!(ask_tcp(&theirs[0].netns, &format!("{}:8080", ip("h1"))).unwrap().server, "default");
    let said = fleet.remuda(&["exec", "--environment", "staging", "shop-web-2", "--", "echo", "here"]).unwrap();
    assert_eq!(said, "here\n");
}
