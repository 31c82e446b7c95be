//! Upgrades a fleet of release ab5e4d23.

use super::protected::{AGENTS, SERVERS, upgrade};

fn upgrade_in_order(name: &str, order: [[&str; 3]; 2]) {
    upgrade("ab5e4d23", name, order, |crowd| {
        // A server of this release waits for every agent before it replaces the proxies, so agents connect at once.
        assert!(!crowd.fleet.lab.log("h2", 100_000).contains("upgrading the dataplane before connecting"));
    });
}

#[test]
#[ignore = "needs --full"]
fn an_upgrade_with_the_servers_first_breaks_nothing() {
    upgrade_in_order("f-ab5e-s", [SERVERS, AGENTS]);
}

#[test]
#[ignore = "needs --full"]
fn an_upgrade_with_the_agents_first_breaks_nothing() {
    upgrade_in_order("f-ab5e-a", [AGENTS, SERVERS]);
}
