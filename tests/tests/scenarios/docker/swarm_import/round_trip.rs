//! A Swarm is planned, exported, imported and handed back.

use anyhow::{Context, Result, ensure};
use remuda_lab::wait_for;
use serde_json::{Value, json};

use super::cluster::{Cluster, LIMIT, PASSWORD, TUNNEL_PORT, service};
use super::traffic::{self, Server};

#[test]
fn a_swarm_is_imported_with_its_data_and_handed_back_without_a_failed_request() -> Result<()> {
    let Some(cluster) = Cluster::up("import")? else { return Ok(()) };
    cluster.deploy_shop(service("true"))?;
    cluster.deploy("web", json!({"front": traffic::front()}))?;
    cluster.wait_for_tasks(5)?;
    a_joining_host_learns_the_tunnel_port(&cluster)?;
    plan_without_a_fleet(&cluster)?;

    traffic::switch(&cluster, &["--drain", "2s", "web"], [Server::Swarm, Server::Fleet])?;
    cluster.require_database(false, 1)?;
    cluster.import(&[])?;
    cluster.require_database(true, 2)?;
    assert_eq!(cluster.shell("web/front", "cat /etc/motd")?, "costs $5");
    let reaches = |name: &str| format!("timeout 3 wget -qO- {name}:5432/starts");
    for name in ["db", "shop_db", "tasks.shop_db"] {
        wait_for(&format!("{name} answers"), LIMIT, || cluster.shell("shop/app", &reaches(name)).map(Some))?;
    }
    ensure!(cluster.shell("web/front", &reaches("shop_db")).is_err(), "another stack reaches the database");
    let audit = cluster.fleet.remuda(&["audit", "-o", "json"])?;
    ensure!(audit.contains("swarm.import-secret") && !audit.contains(PASSWORD), "{audit}");

    // Swarm's definition stays without tasks, even if a script scales it.
    cluster.docker(&["service", "scale", "--detach", "shop_db=1"])?;
    wait_for("Swarm finds no node", LIMIT, || {
        Ok(cluster.docker(&["service", "ps", "--no-trunc", "shop_db"])?.contains("no suitable node").then_some(()))
    })?;
    cluster.import(&["--undo", "shop"])?;
    cluster.require_database(false, 3)?;
    traffic::switch(&cluster, &["--undo", "--drain", "2s"], [Server::Fleet, Server::Swarm])?;
    assert_eq!(cluster.fleet.list(&["services"])?, Vec::<Value>::new());
    let specs = cluster.docker(&["service", "inspect", "--format", "{{json .Spec}}", "shop_db", "web_front"])?;
    ensure!(!specs.contains("remuda"), "a label or a constraint remains: {specs}");
    Ok(())
}

fn a_joining_host_learns_the_tunnel_port(cluster: &Cluster) -> Result<()> {
    let token = remuda_agent::link::Token::parse(cluster.fleet.remuda(&["swarm", "join-token", "-q"])?.trim())?;
    let server = cluster.fleet.lab.state.api.as_deref().context("a server")?.trim_start_matches("https://");
    let port = tokio::runtime::Runtime::new()?.block_on(remuda_agent::link::tunnel_port(server, token.ca_digest));
    assert_eq!(port, Some(TUNNEL_PORT));
    Ok(())
}

/// The plan changes nothing, and the exported files load.
fn plan_without_a_fleet(cluster: &Cluster) -> Result<()> {
    let (lab, from) = (&cluster.fleet.lab, cluster.engines[0].url());
    let (directory, before) = (lab.dir().join("export"), cluster.engines[0].ask("/services")?);
    let args = ["swarm", "import", "--from", &from, "--plan", "-o", "json", "--export", &directory.to_string_lossy()];
    let output = lab.command(&args)?.env("REMUDA_KEY_FILE", lab.dir().join("missing.key")).output()?;
    ensure!(output.status.success(), "{output:?}");
    let plan: Value = serde_json::from_slice(&output.stdout)?;
    let kinds =
        [(0, 0), (0, 1), (1, 0)].map(|(stack, service)| plan["stacks"][stack]["services"][service]["kind"].clone());
    assert_eq!(kinds, ["stateless", "stateful", "stateless"], "{plan}");
    ensure!(plan["notes"].to_string().contains("no fleet"), "{plan}");
    assert_eq!(cluster.engines[0].ask("/services")?, before);
    for stack in ["shop", "web"] {
        cluster.fleet.remuda_in(&directory.join(stack), &["config"])?;
    }
    assert_eq!(std::fs::read_to_string(directory.join("web/configs/web_motd"))?, "costs $5\n");
    Ok(())
}
