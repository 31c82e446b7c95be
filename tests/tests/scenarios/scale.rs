//! E36 at a size for every day: `cargo xtask bench scale` measures it with 1,000 hosts.

use std::time::Duration;

use remuda_lab::HollowFleet;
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
    let homes = |fleet: &HollowFleet| {
        let mut homes: Vec<_> =
            fleet.list(&["ps"]).unwrap().iter().map(|c| (c["name"].clone(), c["host"].clone())).collect();
        homes.sort_by_key(|(name, _)| name.to_string());
        homes
    };
    let before = homes(&fleet);

    fleet.kill_server();
    fleet.start_server().unwrap();
    fleet.wait_in_sync(hosts, generation, LIMIT).unwrap();
    assert_eq!(homes(&fleet), before, "a restart of the server moves nothing");

    fleet.kill_player(2);
    fleet.wait_in_sync(staying.into(), generation, LIMIT).unwrap();
    fleet.wait_running(containers, LIMIT).unwrap();
    let is_moved = |host: &serde_json::Value| host.as_str().is_some_and(|host| host.starts_with("p2-"));
    let after = homes(&fleet);
    for ((name, host), (_, now)) in before.iter().zip(&after) {
        assert!(!is_moved(now), "{name} is still on {now}");
        assert!(is_moved(host) || host == now, "{name} went from {host} to {now} without a reason");
    }
}
