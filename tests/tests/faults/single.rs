//! A service of which two must not run (`on_partition: stop_after`), whose host is cut off.

use std::time::Instant;

use remuda_lab::wait_for;
use remuda_tests::figure;
use remuda_tests::stack::{Fleet, text};

use super::LIMIT;

/// Only a running agent stops the container, so the lease must outlast a restart, which takes 10 s on a busy machine.
const LEASE_S: u64 = 20;

#[test]
fn a_host_that_is_cut_off_stops_its_copy_before_another_one_starts() {
    let mut fleet = Fleet::up("f-single", 3).unwrap();
    // All hosts have the same files: each copy writes down whether it got the lock, which it holds for as long as it lives.
    let diary = fleet.file("diary", "").unwrap();
    let file = format!(
        "services:
  db:
    command: [sh, -c, 'exec >> {}; flock -n 1 && echo alone || echo twice; exec sleep 86400']
    stop_grace_period: 1s
    deploy: {{placement: {{constraints: ['node.hostname != h1']}}}}
    x-remuda: {{on_partition: stop_after {LEASE_S}s}}
",
        diary.display()
    );
    fleet.deploy("app", &file).unwrap();
    let first = text(&fleet.containers().unwrap()[0], "host").to_owned();
    let begin = Instant::now();
    fleet.lab.cut(&first).unwrap();
    // Its time does not begin anew with its agent.
    fleet.lab.stop(&first).unwrap();
    fleet.lab.spawn(&first).unwrap();
    let said = || std::fs::read_to_string(&diary).unwrap();
    wait_for("another copy starts", LIMIT, || Ok((said().lines().count() > 1).then_some(()))).unwrap();
    figure::seconds(&format!("stop_after {LEASE_S}s: host cut off until another copy runs"), begin.elapsed());
    fleet.lab.heal(&first).unwrap();
    let are_ready = || Ok(fleet.list(&["hosts"])?.iter().all(|host| host["state"] == "ready").then_some(()));
    wait_for("the host is back", LIMIT, are_ready).unwrap();
    fleet.remuda(&["wait", "app"]).unwrap();
    assert_ne!(text(&fleet.containers().unwrap()[0], "host"), first);
    assert_eq!(said(), "alone\nalone\n");
}
