//! E36 at a size for every day: `cargo xtask bench scale` measures it with 1,000 hosts.

use std::time::Duration;

use remuda_lab::HollowFleet;
use remuda_lab::fault::Frozen;
use remuda_tests::size::short_or_full;

/// After this it is stuck.
const LIMIT: Duration = Duration::from_secs(120);
const REPLICAS: usize = 20;

#[test]
fn e36_a_restarted_server_has_its_hosts_back_and_what_lost_hosts_ran_runs_elsewhere() {
    let (staying, lost): (u16, u16) = short_or_full((10, 2), (54, 6));
    let hosts = usize::from(staying + lost);
    let containers = (hosts * REPLICAS) as u64;
    let mut fleet = HollowFleet::up(&format!("e36-{}", std::process::id()), &[staying, lost]).unwrap();
    fleet.wait_in_sync(hosts, 0, LIMIT).unwrap();
    fleet.declare("many", hosts, REPLICAS).unwrap();
    fleet.wait_running(containers, LIMIT).unwrap();
    let generation = fleet.wait_in_sync(hosts, 0, LIMIT).unwrap();
    let homes = |fleet: &HollowFleet| fleet.placements().unwrap();
    let before = homes(&fleet);

    fleet.kill_server();
    fleet.start_server().unwrap();
    fleet.wait_in_sync(hosts, generation, LIMIT).unwrap();
    assert_eq!(homes(&fleet), before, "a restart of the server moves nothing");

    fleet.kill_player(2);
    fleet.wait_in_sync(staying.into(), generation, LIMIT).unwrap();
    fleet.wait_running(containers, LIMIT).unwrap();
    let is_moved = |host: &str| host.starts_with("p2-");
    let after = homes(&fleet);
    for ((name, host), (_, now)) in before.iter().zip(&after) {
        assert!(!is_moved(now), "{name} is still on {now}");
        assert!(is_moved(host) || host == now, "{name} went from {host} to {now} without a reason");
    }
}

#[test]
fn a_server_that_runs_a_tenth_of_the_time_keeps_its_connections_and_moves_only_what_a_dead_host_ran() {
    let mut fleet = HollowFleet::up(&format!("overload-{}", std::process::id()), &[5, 1]).unwrap();
    fleet.wait_in_sync(6, 0, LIMIT).unwrap();
    fleet.declare("many", 3, REPLICAS).unwrap();
    fleet.wait_running(3 * REPLICAS as u64, LIMIT).unwrap();
    fleet.wait_in_sync(6, 0, LIMIT).unwrap();
    let (before, connections) = (fleet.placements().unwrap(), fleet.connections(1).unwrap());

    // The last pause is longer than the time in which an agent gives up a server that it cannot reach.
    for pause_ms in [900, 900, 900, 6_000] {
        let frozen = Frozen::begin(fleet.server_pid()).unwrap();
        std::thread::sleep(Duration::from_millis(pause_ms));
        drop(frozen);
        std::thread::sleep(Duration::from_millis(100));
        fleet.remuda(&["stacks"]).unwrap();
    }
    let status = fleet.remuda(&["status"]).unwrap_or_else(|error| error.to_string());
    assert!(status.contains("overloaded"), "{status}");
    assert!(fleet.connections(1).unwrap().keys().eq(connections.keys()));
    assert_eq!(fleet.placements().unwrap(), before);

    fleet.kill_player(2);
    fleet.wait_in_sync(5, 0, LIMIT).unwrap();
    fleet.wait_running(3 * REPLICAS as u64, LIMIT).unwrap();
    let after = fleet.placements().unwrap();
    assert!(before.difference(&after).all(|(_, host)| host == "p2-1"), "{before:?} became {after:?}");
}

#[test]
fn a_host_that_reconnects_to_a_restarted_server_receives_a_fraction_of_its_assignment() {
    let mut fleet = HollowFleet::up(&format!("resume-{}", std::process::id()), &[4]).unwrap();
    fleet.wait_in_sync(4, 0, LIMIT).unwrap();
    fleet.declare("many", 20, REPLICAS).unwrap();
    fleet.wait_running(20 * REPLICAS as u64, LIMIT).unwrap();
    let generation = fleet.wait_in_sync(4, 0, LIMIT).unwrap();
    let before = fleet.placements().unwrap();
    assert!(fleet.connections(1).unwrap().values().all(|sent_bytes| *sent_bytes > 40_000));

    fleet.kill_server();
    fleet.start_server().unwrap();
    fleet.wait_in_sync(4, generation, LIMIT).unwrap();
    let sent = fleet.connections(1).unwrap();
    assert!(sent.len() == 4 && sent.values().all(|sent_bytes| *sent_bytes < 20_000), "{sent:?}");
    assert_eq!(fleet.placements().unwrap(), before);
}
