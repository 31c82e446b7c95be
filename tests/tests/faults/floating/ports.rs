//! Ports with `mode: host` or `host_firewall` at a floating address.

use remuda_lab::wait_for;
use remuda_tests::stack::Fleet;
use remuda_tests::talk::{Mirror, ask_tcp};

use super::{LIMIT, Site};

const STACK: &str = "x-on-h1: &on-h1
  command: [sleep, '86400']
  deploy: {placement: {constraints: ['node.hostname == h1']}}
services:
  edge: {<<: *on-h1, ports: [{target: 80, published: 8090, mode: host}]}
  walled: {<<: *on-h1, ports: ['8091:80'], x-remuda: {host_firewall: true}}
";

#[test]
fn host_mode_and_firewalled_ports_answer_at_a_holder_without_their_containers() {
    let site = Site::on(Fleet::up("f-float-ports", 2).unwrap());
    site.fleet.deploy("s", STACK).unwrap();
    let serve =
        |name| Mirror::start(&site.fleet.netns(&format!("s-{name}-1")).unwrap(), name, ([0, 0, 0, 0], 80).into());
    let mirrors = ["edge", "walled"].map(|name| serve(name).unwrap());
    let (ip, holder) = site.announce((200..220).map(|last| site.address(last)));
    for (port, server) in [(8090, "edge"), (8091, "walled")] {
        let answer = wait_for(server, LIMIT, || ask_tcp(&site.client, &format!("{ip}:{port}")).map(Some)).unwrap();
        assert_eq!(
            (answer.server.as_str(), answer.client.ip().to_string()),
            (server, site.fleet.lab.state.client.ip.clone())
        );
    }
    let own_address = &site.fleet.lab.host(&holder).unwrap().underlay_ip;
    assert!(ask_tcp(&site.client, &format!("{own_address}:8090")).is_err(), "the port is still in host mode");

    let wall =
        "table inet wall { chain input { type filter hook input priority 0; tcp dport 8091 reject with tcp reset; }; }";
    site.fleet.lab.output(&holder, &["nft", wall]).unwrap();
    assert!(ask_tcp(&site.client, &format!("{ip}:8091")).is_err(), "the holder's firewall was bypassed");
    drop(mirrors);
    site.end();
}
