//! Containers without a holder in a fleet: each start has a new namespace, which must be connected before the application runs.

use remuda_lab::{process, wait_for};
use remuda_tests::stack::{Fleet, text};

use super::{LIMIT, end, ours, pages};

const WEB: &str = "services:\n  web:\n    image: localhost/web\n    ports: ['8080:80']\n";
const SIDEKICK: &str = "  side:
    image: localhost/side
    network_mode: service:web
";

/// Waits until the service runs in another process than `old`.
fn new_pid(fleet: &Fleet, service: &str, old: u64) -> u64 {
    let found = fleet.wait(&format!("{service} runs in a new process"), |all| {
        let running = all.iter().find(|one| one["service"] == service && text(one, "state") == "running")?;
        running["pid"].as_u64().filter(|pid| *pid != old)
    });
    found.unwrap()
}

#[test]
#[ignore = "needs --full"]
fn a_container_is_connected_again_after_every_kind_of_restart_and_leaves_nothing() {
    let Some(mut fleet) = Fleet::with_docker("d-gate", 1).unwrap() else { return };
    fleet.lab.load_image("localhost/web", 80).unwrap();
    fleet.lab.load_image("localhost/side", 81).unwrap();
    let engine = fleet.lab.engine("h1").unwrap();
    fleet.deploy("app", WEB).unwrap();
    assert_eq!(ours(&fleet, "h1"), ["app-web-1"]);
    let entries = |fleet: &Fleet| remuda_tests::pins::entries(&fleet.lab, "h1").unwrap();
    let (mut pid, _) = (new_pid(&fleet, "web", 0), pages(&fleet, 8080));
    let before = entries(&fleet);
    for restart in ["crash", "by hand", "without the agent"] {
        match restart {
            "crash" => process::kill_all(&[pid.try_into().unwrap()]),
            "by hand" => drop(engine.docker(&["restart", "-t", "0", "app-web-1"]).unwrap()),
            _ => {
                fleet.lab.kill("h1").unwrap();
                engine.docker(&["restart", "-t", "0", "app-web-1"]).unwrap();
                fleet.lab.start("h1").unwrap();
            }
        }
        pid = new_pid(&fleet, "web", pid);
        let devices = std::fs::read_to_string(format!("/proc/{pid}/net/dev")).unwrap();
        assert!(devices.contains("eth0"), "{restart}: it runs without a network");
        pages(&fleet, 8080);
    }
    let is_same = || {
        let now = entries(&fleet);
        anyhow::ensure!(
            ["NETNS", "ENDPOINTS"].iter().all(|map| now[*map] == before[*map]),
            "{before:?} became {now:?}"
        );
        Ok(Some(()))
    };
    wait_for("the maps have no entry of an old namespace", LIMIT, is_same).unwrap();

    // A sidekick that is added later shares the namespace, also after the primary has restarted.
    fleet.deploy("app", &format!("{WEB}{SIDEKICK}")).unwrap();
    for _ in 0..2 {
        let namespace = |service| std::fs::read_link(format!("/proc/{}/ns/net", new_pid(&fleet, service, 0)));
        wait_for("both share a namespace", LIMIT, || Ok((namespace("web")? == namespace("side")?).then_some(())))
            .unwrap();
        pid = new_pid(&fleet, "web", 0);
        process::kill_all(&[pid.try_into().unwrap()]);
        new_pid(&fleet, "web", pid);
    }
    fleet.remuda(&["down", "app"]).unwrap();
    assert_eq!(ours(&fleet, "h1"), Vec::<String>::new());
    let mounts = std::fs::read_to_string(format!("/proc/{}/mounts", engine.pid().unwrap())).unwrap();
    assert!(!mounts.contains(" /run/remuda/"), "{mounts}");
    end(fleet);
}
