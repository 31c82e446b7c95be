//! Connections to a published port while its Maglev table follows the load.

use std::time::Instant;

use remuda_lab::queueing::{self, Connection, Mix, Path};
use remuda_lab::wait_for;
use remuda_tests::figure;

use super::{ADAPTIVE, LIMIT, fleet, get};

/// Holds 200 connections while the slow replica changes. Half of the way, the router sends them to other ingress hosts.
fn hold_connections(name: &str, hosts: usize, changes: usize) {
    let fleet = fleet(name, hosts);
    let services = queueing::deploy(&fleet.lab, &[("web", &format!("{ADAPTIVE}, warmup: 0s"))], 6).unwrap();
    let web = &services[0];
    web.wait_until_served(Path::PublishedPort).unwrap();
    let names = fleet.lab.host_names();
    fleet.lab.announce(&names[..1]).unwrap();
    let open = |_| {
        let mut connection = web.connect(0, Path::External).unwrap();
        (connection.request(0).unwrap(), connection)
    };
    let mut held: Vec<(usize, Connection)> = (0..200).map(open).collect();
    let (began, traffic) = (Instant::now(), web.traffic(Path::PublishedPort, 100.0, Mix::Equal));
    let generation = || {
        get(&fleet, "/metrics").unwrap().lines().find(|line| line.starts_with("remuda_generation")).unwrap().to_owned()
    };
    for change in 0..changes {
        // Two replicas take turns at becoming slow and recovering.
        let (replica, is_slow) = (change / 2 % 6, change % 2 == 0);
        let before = generation();
        web.replicas[replica].slow_down(if is_slow { 10 } else { 1 });
        if change == changes / 2 {
            fleet.lab.announce(&names[1..]).unwrap();
        }
        wait_for("the table changes", LIMIT, || Ok((generation() != before).then_some(()))).unwrap();
        for (replica, connection) in &mut held {
            assert_eq!(connection.request(0).map_err(|error| error.kind()), Ok(*replica), "after change {change}");
        }
        // Connections that began under each table must survive too.
        held[change % 200] = open(0);
    }
    figure::count("requests during the changes", traffic.stop(began).count());
    assert!(get(&fleet, "/metrics").unwrap().contains("\nremuda_ring_owners_forgotten 0\n"));
}

#[test]
fn held_connections_survive_changes_of_load_and_of_the_ingress_host() {
    hold_connections("adaptive-held", 3, 4);
}

#[test]
#[ignore = "needs --full"]
fn held_connections_on_six_hosts_survive_a_hundred_changes_of_load() {
    hold_connections("adaptive-held-long", 6, 100);
}
