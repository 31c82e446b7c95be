//! Upgrades a running fleet from the first release to this build, under traffic.

use super::{assert_not_restarted, installed_release, replace};
use crate::BACKEND;
use crate::disruption::Traffic;
use remuda_tests::crowd::Crowd;
use remuda_tests::stack::Fleet;

/// Restarts the server and the agents in this order.
fn upgrade_in_order(name: &str, order: [&str; 4]) {
    let program = installed_release(name, "REMUDA_RELEASED_BUILD");
    let mut crowd = Crowd::on(Fleet::with_program(name, 3, program.path()).unwrap(), 6, BACKEND, "").unwrap();
    let pids = crowd.pids().unwrap();
    let traffic = Traffic::start(&crowd);

    program.go_back().unwrap();
    for who in order {
        replace(&mut crowd, &program, who);
    }

    // The upgraded fleet still accepts changes, and declaring the stack again replaces nothing.
    crowd.change(7, BACKEND, "").unwrap();
    traffic.judge("upgrade from the release");
    assert_not_restarted(&pids, &crowd.pids().unwrap());
    crate::end(crowd);
}

#[test]
#[ignore = "needs --full"]
fn an_upgrade_from_the_release_with_the_server_first_breaks_nothing() {
    upgrade_in_order("f-rel-s", ["server", "h1", "h2", "h3"]);
}

#[test]
#[ignore = "needs --full"]
fn an_upgrade_from_the_release_with_the_agents_first_breaks_nothing() {
    upgrade_in_order("f-rel-a", ["h3", "h2", "h1", "server"]);
}
