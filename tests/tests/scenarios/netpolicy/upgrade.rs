//! Enforcement while agents are killed, restarted and replaced by another build.

use std::net::{Ipv4Addr, SocketAddr};

use remuda_lab::wait_until;
use remuda_tests::build::Program;
use remuda_tests::lasting::{Echo, Talkers};
use remuda_tests::pins;
use remuda_tests::stack::{Fleet, text};

use super::spray::{Spray, arrived};
use super::{LIMIT, connects, pids, wait_until_connects};

/// `web` shares no network with `db`, and `app` may use only these TCP ports.
fn stack(ports: &str) -> String {
    format!(
        "services:
  web: {{command: [sleep, '86400'], networks: [front]}}
  app: {{command: [sleep, '86400'], networks: [front, back]}}
  db:
    command: [sleep, '86400']
    networks: [back]
    deploy: {{mode: global}}
    x-remuda: {{policy: {{ingress: [{{service: app, ports: [{ports}]}}]}}}}
networks: {{front: {{}}, back: {{}}}}
"
    )
}

#[test]
#[ignore = "needs --full"]
fn policy_holds_and_connections_survive_while_agents_restart_and_upgrade() {
    let program = Program::installed("netpolicy").unwrap();
    let mut fleet = Fleet::with_program("netpolicy-up", 2, program.path()).unwrap();
    fleet.deploy("n", &stack("80")).unwrap();
    let (listed, before) = (fleet.list(&["ps", "n/db"]).unwrap(), pids(&fleet));
    let databases: Vec<String> = listed.iter().map(|db| fleet.netns(text(db, "name")).unwrap()).collect();
    let ips: Vec<Ipv4Addr> = listed.iter().map(|db| text(db, "ip").parse().unwrap()).collect();
    let at = |port: u16| ips.iter().map(|ip| SocketAddr::from((*ip, port))).collect::<Vec<_>>();
    let listen =
        |db: &String| [80, 81].map(|port| Echo::start(db, "db", (Ipv4Addr::UNSPECIFIED, port).into()).unwrap());
    let _servers: Vec<_> = databases.iter().map(listen).collect();
    let [web, app] = ["n-web-1", "n-app-1"].map(|name| fleet.netns(name).unwrap());
    wait_until_connects("the allowed port", &app, &at(80), &[true; 2]);
    let talkers = Talkers::start(&app);
    talkers.open(&at(80), 5).unwrap();
    let _sprays = [&web, &app].map(|client| Spray::start(client, ips.clone()));
    let check = |when: &str| {
        assert_eq!(connects(&app, &[at(80), at(81)].concat()), [true, true, false, false], "{when}");
        assert_eq!(connects(&web, &at(80)), [false; 2], "{when}");
        assert_eq!(talkers.heard(), (10, Vec::new()), "{when}");
        assert_eq!(databases.iter().map(|db| arrived(db)).collect::<Vec<_>>(), [0, 0], "{when}");
    };

    let first_maps = pins::layouts(&fleet.lab, "h2").unwrap();
    for step in ["a restart", "an upgrade", "a downgrade"] {
        match step {
            "an upgrade" => program.upgrade().unwrap(),
            _ => program.go_back().unwrap(),
        }
        // One at a time, because the server reschedules the containers of a host that no agent can vouch for.
        for host in ["h1", "h2"] {
            if host == "h1" { fleet.lab.stop(host) } else { fleet.lab.kill(host) }.unwrap();
            check(&format!("without the agent of {host}, before {step}"));
            fleet.lab.start(host).unwrap();
            let are_ready = || fleet.list(&["hosts"]).is_ok_and(|all| all.iter().all(|one| one["state"] == "ready"));
            wait_until("both hosts are ready", LIMIT, are_ready).unwrap();
            check(&format!("after {step} of {host}"));
        }
        assert_eq!(pins::layouts(&fleet.lab, "h2").unwrap() != first_maps, step == "an upgrade", "maps after {step}");
    }
    assert_eq!(pids(&fleet), before, "no container was restarted");

    fleet.deploy("n", &stack("80, 81, 4000/udp")).unwrap();
    wait_until_connects("a rule that was added afterwards", &app, &at(81), &[true; 2]);
    wait_until("allowed probes are counted", LIMIT, || databases.iter().all(|db| arrived(db) > 0)).unwrap();
}
