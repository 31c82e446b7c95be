//! Upgrades a fleet of release ab5e4d23.

use anyhow::Result;
use remuda_lab::wait_for;
use remuda_tests::crowd::Crowd;
use remuda_tests::probe::Connects;
use remuda_tests::stack::Fleet;

use super::protected::{AGENTS, SERVERS, pids, router_error, upgrade};
use super::{assert_not_restarted, installed_release, replace};
use crate::{BACKEND, LIMIT};

fn upgrade_in_order(name: &str, order: [[&str; 3]; 2]) {
    upgrade("ab5e4d23", name, order, |crowd| {
        // A server of this release waits for every agent before it replaces the proxies, so agents connect at once.
        assert!(!crowd.fleet.lab.log("h2", 100_000).contains("upgrading the dataplane before connecting"));
        assert_eq!(router_error(&crowd.fleet), "");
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

/// Release ab5e4d23 applies a change of `interval_ms` or `target` at once, and keeps the revision.
fn site(published: u16, version: u32, interval_ms: u32, target: u16) -> String {
    format!(
        "services:
  web:
    command: [{BACKEND:?}]
    environment: {{VERSION: '{version}'}}
    ports: ['{published}:{target}']
    healthcheck: {{test: [CMD, 'true'], interval: {interval_ms}ms}}
    deploy: {{replicas: 3, update_config: {{order: start-first, delay: 10m, failure_action: rollback}}}}
    x-remuda: {{health_check: {{port: {target}, interval: {interval_ms}, healthy_threshold: 1}}}}
"
    )
}

#[test]
#[ignore = "needs --full"]
fn an_upgrade_during_an_update_and_a_restart_replaces_no_container() -> Result<()> {
    let program = installed_release("f-ab5e-u", "REMUDA_RELEASED_BUILD_AB5E4D23");
    let fleet = Fleet::with_program("f-ab5e-u", 3, program.path())?;
    for (stack, port) in [("settled", 8091), ("updating", 8092), ("restarting", 8093)] {
        fleet.deploy(stack, &site(port, 1, 500, 7001))?;
        fleet.deploy(stack, &site(port, 1, 600, 7000))?;
    }
    let path = fleet.file("next.yml", &site(8092, 2, 700, 7000))?.display().to_string();
    fleet.remuda(&["up", "--detach", "-s", "updating", "-f", &path])?;
    fleet.remuda(&["restart", "--detach", "restarting/web"])?;
    let mut crowd = Crowd::on(fleet, 3, BACKEND, "")?;
    let updated = |crowd: &Crowd| -> Result<Vec<u64>> {
        Ok(crowd.fleet.changes()?.iter().filter_map(|change| change["updated"].as_u64()).collect())
    };
    let before = wait_for("both changes wait after their first batch", LIMIT, || {
        let (progress, containers) = (updated(&crowd)?, crowd.fleet.containers()?);
        Ok((progress == [1, 1] && containers.len() == 15).then(|| pids(&crowd.fleet, false)))
    })?;
    let connect = |port| {
        let to = format!("{}:{port}", crowd.fleet.lab.state.hosts[2].underlay_ip);
        Connects::start(&to, &crowd.outside()?, &to, 10)
    };
    let clients = [8091, 8092, 8093].map(connect);

    program.go_back()?;
    ["h3", "server", "h2", "h1"].iter().for_each(|who| replace(&mut crowd, &program, who));
    crowd.fleet.deploy("settled", &site(8091, 1, 600, 7000))?;
    assert_eq!(updated(&crowd)?, [1, 1]);
    assert_eq!(pids(&crowd.fleet, false), before);

    // The update can still finish, and an old container can take on a new check.
    crowd.fleet.deploy("updating", &site(8092, 2, 700, 7000).replace("10m", "0s"))?;
    crowd.fleet.deploy("settled", &site(8091, 1, 800, 7000).replace("10m", "0s"))?;
    let settled = before.into_iter().filter(|(name, _)| name.starts_with("settled")).collect();
    assert_not_restarted(&settled, &pids(&crowd.fleet, false));
    for client in clients {
        client?.stop().assert_clean();
    }
    crate::end(crowd);
    Ok(())
}
