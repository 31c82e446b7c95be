//! Upgrades a fleet of release e108c77f.

use super::protected::{AGENTS, SERVERS, router_error, upgrade};

fn upgrade_in_order(name: &str, order: [[&str; 3]; 2]) {
    upgrade("e108c77f", name, order, |crowd| {
        // On idle CPUs, the load is too short for a request to fail without this wait.
        assert!(crowd.fleet.lab.log("h2", 100_000).contains("upgrading the dataplane before connecting"));
        assert!(router_error(&crowd.fleet).contains("--activate site/page@admin"));
        crowd.fleet.remuda(&["ingress", "enable", "--activate", "site/page@admin"]).unwrap();
        assert_eq!(router_error(&crowd.fleet), "");
    });
}

#[test]
#[ignore = "needs --full"]
fn an_upgrade_with_the_servers_first_breaks_nothing() {
    upgrade_in_order("f-e108-s", [SERVERS, AGENTS]);
}

#[test]
#[ignore = "needs --full"]
fn an_upgrade_with_the_agents_first_breaks_nothing() {
    upgrade_in_order("f-e108-a", [AGENTS, SERVERS]);
}
