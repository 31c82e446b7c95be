//! Rotations of the servers' keys while servers are killed.

use std::fs;

use remuda_lab::{HollowFleet, wait_for};
use serde_json::Value;

use super::{LIMIT, containers, fleet};

fn keys(fleet: &HollowFleet) -> anyhow::Result<Value> {
    Ok(serde_json::from_str::<Value>(&fleet.remuda(&["ca", "status", "-o", "json"])?)?["keys"].take())
}

#[test]
#[ignore = "needs --full"]
fn a_rotation_continues_if_the_leader_is_killed_in_each_phase() {
    let mut fleet = fleet("keys");
    let file = fleet.server_dir(1).join("motd");
    fs::write(&file, "hunter2").unwrap();
    fleet.remuda(&["config", "create", "motd", &file.display().to_string()]).unwrap();
    fleet.remuda(&["ca", "rotate", "--secrets-key"]).unwrap();
    fleet.add_server().unwrap();
    fleet.add_server().unwrap();
    let read_key = |fleet: &HollowFleet, nth| fs::read_to_string(fleet.server_dir(nth).join("cluster/key")).unwrap();
    let (before, old_key) = (containers(&fleet, 1).unwrap(), read_key(&fleet, 1));
    let rotate = ["ca", "rotate", "--etcd-keys", "--secrets-key", "--detach"];
    wait_for("the rotation starts", LIMIT, || fleet.remuda(&rotate).map(Some)).unwrap();
    for phase in ["trust", "switch", "retire"] {
        let leader = wait_for("a leader", LIMIT, || fleet.leader().map(Some)).unwrap();
        fleet.kill_nth_server(leader);
        fleet.start_nth_server(leader).unwrap();
        wait_for("the next phase", LIMIT, || Ok((keys(&fleet)?["etcd_phase"] != phase).then_some(()))).unwrap();
    }
    wait_for("the end", LIMIT, || Ok(keys(&fleet)?["pending"].as_array().is_some_and(Vec::is_empty).then_some(())))
        .unwrap();

    (1..=3).for_each(|nth| fleet.kill_nth_server(nth));
    (1..=3).for_each(|nth| fleet.start_nth_server(nth).unwrap());
    for nth in 1..=3 {
        fleet.wait_server_state(nth, "healthy").unwrap();
        assert!(!read_key(&fleet, nth).contains(old_key.trim()));
    }
    let config = fleet.remuda(&["config", "inspect", "motd"]).unwrap();
    assert!(config.contains("aHVudGVyMg=="), "{config}");
    assert_eq!(containers(&fleet, 1).unwrap(), before);
    fleet.add_server().unwrap();
    assert_eq!(read_key(&fleet, 4), read_key(&fleet, 1));
}
