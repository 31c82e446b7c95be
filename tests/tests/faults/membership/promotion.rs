//! `node promote` and `node demote`, on hosts with real agents.

use std::net::TcpStream;
use std::path::Path;

use anyhow::{Result, ensure};
use remuda_lab::{wait_for, wait_until};
use remuda_tests::stack::{Fleet, running_by_host};

use super::{LIMIT, stderr};

const STACK: &str = "services:
  managers:
    command: [sleep, '86400']
    deploy: {mode: global, placement: {constraints: [node.role == manager]}}
";

/// Runs `remuda` against the server on h2, with its own credentials.
fn at_h2(fleet: &Fleet, args: &[&str]) -> Result<String> {
    let host = fleet.lab.host("h2")?;
    let mut command = fleet.lab.command(args)?;
    command.env("REMUDA_API", format!("https://{}:8443", host.underlay_ip));
    command.env("REMUDA_CA", host.data_dir.join("server/ca.pem"));
    let output = command.env("REMUDA_KEY_FILE", host.data_dir.join("server/admin.key")).output()?;
    ensure!(output.status.success(), "remuda {}: {}", args.join(" "), stderr(&output));
    Ok(String::from_utf8(output.stdout)?)
}

/// Waits until exactly these hosts are managers and run the container for managers.
fn wait_managers(fleet: &Fleet, wanted: &[&str]) {
    let waited = wait_for("the roles follow", LIMIT, || {
        let nodes = at_h2(fleet, &["node", "ls", "--format", "{{.Hostname}} {{.ManagerStatus}}"])?;
        let is_manager = |line: &&str| line.ends_with("Leader") || line.ends_with("Reachable");
        let managers: Vec<&str> = nodes.lines().filter(is_manager).map(|line| &line[..2]).collect();
        ensure!(managers == wanted && nodes.matches("Leader").count() == 1, "{nodes}");
        let running = running_by_host(&serde_json::from_str::<Vec<_>>(&at_h2(fleet, &["ps", "-o", "json"])?)?);
        ensure!(running.keys().eq(wanted), "{running:?}");
        Ok(Some(()))
    });
    let log = |host: &str| std::fs::read_to_string(fleet.lab.dir().join(host).join("server/server.log"));
    assert!(waited.is_ok(), "{waited:?}\n{:?}\n{:?}", log("h2"), log("h3"));
}

#[test]
fn hosts_are_promoted_and_demoted_and_role_constraints_follow() {
    let fleet = Fleet::up("promote", 3).unwrap();
    let listens =
        |host: &str, port: u16| TcpStream::connect((fleet.lab.host(host).unwrap().underlay_ip.as_str(), port)).is_ok();
    fleet.deploy("app", STACK).unwrap();
    fleet.remuda(&["node", "promote", "h2", "h3"]).unwrap();
    wait_managers(&fleet, &["h1", "h2", "h3"]);
    assert!(fleet.remuda(&["node", "promote", "h2"]).unwrap().contains("already"));
    assert!(listens("h2", 8446) && !listens("h2", 8447), "etcd's client port is on loopback only");
    let on_etcd_port = fleet.deploy("other", "services: {web: {command: [sleep, '1'], ports: ['8446:80']}}");
    assert!(on_etcd_port.unwrap_err().to_string().contains("reserved for the servers' etcd"));

    // The first server supervises its host's agent, and goes on doing so.
    at_h2(&fleet, &["node", "demote", "h3", "h1"]).unwrap();
    let is_closed = |host| !listens(host, 8443) && !listens(host, 8446);
    wait_until("both servers have stopped", LIMIT, || is_closed("h1") && is_closed("h3")).unwrap();
    wait_managers(&fleet, &["h2"]);
    assert!(at_h2(&fleet, &["node", "demote", "h2"]).unwrap_err().to_string().contains("the only server"));
    let agent = fleet.lab.pid("h1").unwrap();
    remuda_lab::process::kill_all(&[agent]);
    let is_replaced = |pid: u32| pid != agent && Path::new(&format!("/proc/{pid}")).exists();
    wait_until("h1's agent is started again", LIMIT, || fleet.lab.pid("h1").is_ok_and(is_replaced)).unwrap();

    wait_for("h1 and h3 are promoted again", LIMIT, || at_h2(&fleet, &["node", "promote", "h1", "h3"]).map(Some))
        .unwrap();
    wait_managers(&fleet, &["h1", "h2", "h3"]);
}
