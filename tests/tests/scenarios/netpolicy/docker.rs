//! Isolation and policy between Docker containers.

use std::net::Ipv4Addr;

use remuda_lab::image::{self, ARCHITECTURE};
use remuda_lab::wait_until;
use remuda_tests::stack::{Fleet, text};
use serde_json::json;

use super::LIMIT;
use super::spray::{Spray, arrived, counter};

/// Two hosts with the image `localhost/tools:1`, and the stack `other`, which has one container on each.
fn fleet(name: &str) -> Option<Fleet> {
    let fleet = Fleet::with_docker(name, 2).unwrap()?;
    let (config, layer) = (json!({"Env": ["PATH=/bin"]}), remuda_tests::image::busybox().unwrap());
    let archive = image::single_layer(&["localhost/tools:1"], ARCHITECTURE, &config, &layer).unwrap();
    ["h1", "h2"].iter().for_each(|host| fleet.lab.engine(host).unwrap().load(&archive).unwrap());
    let other = "services: {tool: {image: 'localhost/tools:1', command: sleep 3000, deploy: {mode: global}}}";
    fleet.deploy("other", other).unwrap();
    Some(fleet)
}

/// The network namespace and address of each container of a service.
fn containers(fleet: &Fleet, service: &str) -> Vec<(String, Ipv4Addr)> {
    let all = fleet.list(&["ps", service]).unwrap();
    all.iter().map(|one| (fleet.netns(text(one, "name")).unwrap(), text(one, "ip").parse().unwrap())).collect()
}

const NETWORKS: &str = "services:
  web: {image: 'localhost/tools:1', init: true, command: sleep 3000, networks: [front]}
  api: {image: 'localhost/tools:1', init: true, command: sleep 3000, networks: [back]}
  db: {image: 'localhost/tools:1', init: true, command: httpd -f -p 80 -h /etc, networks: [back]}
networks:
  front:
  back: {internal: true}
";

#[test]
#[ignore = "needs --full"]
fn without_a_shared_network_no_name_resolves_and_no_address_connects() {
    let Some(fleet) = fleet("netpolicy-case") else { return };
    let file = fleet.file("compose.yaml", NETWORKS).unwrap().display().to_string();
    fleet.remuda(&["stack", "deploy", "-c", &file, "n"]).unwrap();
    let runs = |name: &str| drop(fleet.netns(name).unwrap());
    ["n-web-1", "n-api-1", "n-db-1"].into_iter().for_each(runs);
    let service = fleet.list(&["services", "n"]).unwrap().into_iter().find(|one| one["name"] == "db").unwrap();
    let address = containers(&fleet, "n/db")[0].1.to_string();
    let targets = ["db", "tasks.db", "vip.db.n", "db.n", "n-db-1", &address, text(&service, "vip")];
    // Each target prints its name if the command succeeds.
    let reached = |client: &str, command: &str| {
        let script = format!("for to in {}; do (timeout 3 {command} && echo $to) & done; wait", targets.join(" "));
        let output = fleet.remuda(&["exec", client, "--", "sh", "-c", &script]).unwrap();
        targets.into_iter().filter(|target| output.lines().any(|line| line == *target)).collect::<Vec<_>>()
    };
    let (fetch, resolve) = ("wget -qO /dev/null http://$to/passwd", "ping -c 1 -W 1 $to | grep -q ^PING");
    wait_until("api reaches db in every way", LIMIT, || reached("n/api", fetch) == targets).unwrap();
    assert_eq!(reached("n/api", resolve), targets);
    for client in ["n/web", "other-tool-1", "other-tool-2"] {
        assert_eq!(reached(client, fetch), [""; 0], "{client}");
        assert_eq!(reached(client, resolve), targets[5..], "{client} resolves only addresses");
    }
}

/// The first instruction of `isolated` and `guarded` pings the containers of `other`, and the next one pings `friend`.
fn guarded(outsiders: &[Ipv4Addr], replicas: u32) -> String {
    let pings: String = outsiders.iter().map(|address| format!("ping -c 1 -W 1 {address} & ")).collect();
    let script = format!("{pings}wait; until ping -c 1 -W 1 friend; do sleep 1; done; sleep 3000");
    let common = format!("image: 'localhost/tools:1', command: [sh, -c, '{script}'], deploy: {{replicas: {replicas}}}");
    format!(
        "services:
  friend: {{image: 'localhost/tools:1', command: sleep 3000, networks: [default, back]}}
  isolated: {{{common}, networks: [back]}}
  guarded: {{{common}, x-remuda: {{policy: {{ingress: [], egress: [{{service: friend}}]}}}}}}
networks: {{back: {{}}}}
"
    )
}

#[test]
#[ignore = "needs --full"]
fn a_new_container_is_never_open_before_its_policy_is_in_place() {
    let Some(fleet) = fleet("netpolicy-new") else { return };
    let outsiders = containers(&fleet, "other/tool");
    let addresses: Vec<Ipv4Addr> = outsiders.iter().map(|(_, address)| *address).collect();
    let following = |first: &Ipv4Addr| (first.to_bits() + 1..first.to_bits() + 12).map(Ipv4Addr::from_bits);
    let next: Vec<Ipv4Addr> = addresses.iter().flat_map(following).collect();
    let _sprays: Vec<Spray> = outsiders.iter().map(|(namespace, _)| Spray::start(namespace, next.clone())).collect();
    // The first round also brings the hosts their first policy.
    for replicas in [2, 4] {
        fleet.deploy("n", &guarded(&addresses, replicas)).unwrap();
        let friend = containers(&fleet, "n/friend").remove(0).0;
        wait_until("the probes reach an open container", LIMIT, || arrived(&friend) > 0).unwrap();
        let new = [containers(&fleet, "n/isolated"), containers(&fleet, "n/guarded")].concat();
        assert_eq!(new.len(), 2 * replicas as usize);
        for (namespace, address) in new {
            assert!(next.contains(&address), "{address} is not among the probed addresses {next:?}");
            let has_pinged = || counter(&namespace, "Icmp", "InEchoReps") > 0;
            wait_until(&format!("{address} has pinged friend"), LIMIT, has_pinged).unwrap();
            assert_eq!(arrived(&namespace), 0, "datagrams reached {address}");
        }
        for (namespace, address) in &outsiders {
            assert_eq!(counter(namespace, "Icmp", "InEchos"), 0, "pings reached {address}");
        }
    }
}
