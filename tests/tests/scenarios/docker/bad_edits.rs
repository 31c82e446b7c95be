//! Bad edits to a healthy service, with real containers and clients. The simulation `bad_edits` covers every field.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use remuda_lab::image::{self, ARCHITECTURE};
use remuda_lab::wait_for;
use remuda_tests::probe::Connects;
use remuda_tests::stack::{Fleet, text};
use serde_json::{Value, json};

use super::swarm_import::cluster::{self, Cluster};
use super::{LIMIT, end};

/// Each service with its replicas and its published port.
const SERVICES: [(&str, u32, u16); 2] = [("one", 1, 8081), ("three", 3, 8083)];
/// The port of clients inside the fleet, on which every release listens.
const INNER_PORT: u16 = 7000;

/// A web server that listens on `ports`.
fn server(ports: &str, replicas: u32) -> Value {
    let listen = format!("echo ok >/tmp/index.html; for port in {ports} {INNER_PORT}; do httpd -p $port -h /tmp; done");
    let mut service = cluster::service(&listen);
    service["healthcheck"] = check("wget");
    service["deploy"]["replicas"] = replicas.into();
    service["deploy"]["update_config"] = json!({"order": "start-first", "failure_action": "rollback", "monitor": "3s"});
    service
}

fn check(program: &str) -> Value {
    let test = format!("{program} -qO- http://127.0.0.1:{INNER_PORT}/");
    json!({"test": test, "interval": "1s", "timeout": "20s", "retries": 2, "start_period": "2s"})
}

/// Where the stack's programs listen, and where its published ports and routes lead.
#[derive(Clone, Copy)]
struct Ports {
    listening: &'static str,
    target: u16,
    route: u16,
}

const FIRST: Ports = Ports { listening: "80 81", target: 80, route: 80 };

fn stack(ports: Ports, edit: &Value) -> Value {
    let mut services = json!({"client": cluster::service("true")});
    for (name, replicas, published) in SERVICES {
        let mut service = server(ports.listening, replicas);
        service["deploy"].as_object_mut().map(|deploy| deploy.remove("endpoint_mode"));
        service["ports"] = json!([format!("{published}:{}", ports.target)]);
        let route = json!({"host": format!("{name}.test"), "port": ports.route, "tls": false});
        service["x-remuda"] = json!({"http": route, "drain_timeout_ms": 2_000});
        services[name] = edited(service, edit);
    }
    json!({"services": services})
}

fn edited(mut service: Value, edit: &Value) -> Value {
    for (key, value) in edit.as_object().into_iter().flatten() {
        match key.as_str() {
            "health_check" => service["x-remuda"][key] = value.clone(),
            _ => service[key] = value.clone(),
        }
    }
    service
}

/// Whether `remuda up` succeeds, and its messages.
fn up(fleet: &Fleet, file: &Value, wait: &str) -> Result<(bool, String)> {
    let path = fleet.file("edit.yml", &file.to_string())?.display().to_string();
    let output = fleet.lab.remuda(&["up", "--resolve-image", "never", "-s", "s", "-f", &path, wait])?;
    Ok((output.status.success(), String::from_utf8_lossy(&output.stderr).into_owned()))
}

fn deploy(fleet: &Fleet, file: &Value) -> Result<()> {
    let (has_succeeded, messages) = up(fleet, file, "--timeout=5m")?;
    ensure!(has_succeeded, "{messages}");
    Ok(())
}

fn pids(fleet: &Fleet) -> Result<BTreeMap<String, Value>> {
    let own = fleet.containers()?.into_iter().filter(|one| one["stack"] == "s");
    Ok(own.map(|one| (text(&one, "name").to_owned(), one["pid"].clone())).collect())
}

/// Waits until `count` services are rolled back, and the containers of the failed release have gone.
fn await_rollback(fleet: &Fleet, count: usize, before: &BTreeMap<String, Value>) -> Result<()> {
    wait_for("the services are rolled back", LIMIT, || {
        let changes = fleet.changes()?;
        ensure!(changes.iter().filter(|change| change["state"] == "rolled-back").count() == count, "{changes:?}");
        let now = pids(fleet)?;
        ensure!(now == *before, "the containers were {before:?}, and are {now:?}");
        Ok(Some(()))
    })
}

/// Clients of each service's name, VIP, published port and route.
///
/// Four of them share one `httpd`, whose accept queue holds ten connections. At this rate, they have eight workers.
fn start_clients(fleet: &Fleet) -> Result<Vec<Connects>> {
    let (inside, outside) = (fleet.netns("s-client-1")?, fleet.lab.netns("client")?);
    let (services, mut clients) = (fleet.list(&["services"])?, Vec::new());
    for (name, _, published) in SERVICES {
        let vip = services.iter().find(|service| service["name"] == name).map_or("", |service| text(service, "vip"));
        let mut targets = vec![(&inside, format!("{name}.s:{INNER_PORT}")), (&inside, format!("{vip}:{INNER_PORT}"))];
        for host in &fleet.lab.state.hosts {
            targets.extend([published, 80].map(|port| (&outside, format!("{}:{port}", host.underlay_ip))));
        }
        for (from, to) in targets {
            clients.push(Connects::with_requests(from, &to, &format!("{name}.test"), 4)?);
        }
    }
    Ok(clients)
}

#[test]
fn bad_edits_are_rolled_back_and_ports_move_while_every_client_is_served() -> Result<()> {
    let Some(mut fleet) = Fleet::with_docker("bad-edits", 2)? else { return Ok(()) };
    let (config, layer) = (json!({"Env": ["PATH=/bin"]}), remuda_tests::image::busybox()?);
    let archive = image::single_layer(&["localhost/busybox:1"], ARCHITECTURE, &config, &layer)?;
    fleet.lab.host_names().iter().try_for_each(|host| fleet.lab.engine(host)?.load(&archive))?;
    fleet.remuda(&["ingress", "enable", "--no-acme"])?;
    let unchanged = &json!({});
    deploy(&fleet, &stack(FIRST, unchanged))?;
    let (before, clients) = (pids(&fleet)?, start_clients(&fleet)?);

    let mistyped = stack(FIRST, &json!({"healthcheck": check("wgte")}));
    for (file, reason) in [
        (mistyped.clone(), "wgte: not found"),
        (stack(FIRST, &json!({"health_check": {"port": 8, "interval": 500}})), "connection refused"),
        (stack(Ports { target: 8, ..FIRST }, unchanged), "nothing listens on port 8"),
        (stack(Ports { route: 8, ..FIRST }, unchanged), "nothing listens on port 8"),
        (stack(Ports { listening: "3000", target: 3001, route: 3000 }, unchanged), "nothing listens on port 3001"),
        (stack(Ports { target: 3000, ..FIRST }, &json!({"command": ["false"]})), "exited with code 1"),
    ] {
        let (has_succeeded, messages) = up(&fleet, &file, "--timeout=5m")?;
        ensure!(!has_succeeded && messages.contains("was rolled back") && messages.contains(reason), "{messages}");
        await_rollback(&fleet, SERVICES.len(), &before)?;
    }
    ensure!(fleet.remuda(&["rollout", "status", "s/one"]).is_err(), "the latest deployment has failed");
    deploy(&fleet, &stack(FIRST, unchanged))?;
    fleet.remuda(&["rollout", "status", "s/one"])?;

    deploy(&fleet, &stack(Ports { target: 81, route: 81, ..FIRST }, unchanged))?;
    assert_eq!(pids(&fleet)?, before, "a working port replaces no container");
    let moved = Ports { listening: "3000", target: 3000, route: 3000 };
    deploy(&fleet, &stack(moved, unchanged))?;
    clients.into_iter().for_each(|client| client.stop().assert_clean());

    // The server and the agents are killed during a trial.
    let (before, mut slow) = (pids(&fleet)?, check("wgte"));
    slow["retries"] = 5.into();
    ensure!(up(&fleet, &stack(moved, &json!({"healthcheck": slow})), "--detach")?.0);
    for who in ["h2", "server"] {
        fleet.lab.kill(who)?;
        fleet.lab.start(who)?;
    }
    await_rollback(&fleet, SERVICES.len(), &before)?;
    end(fleet);
    Ok(())
}

#[test]
#[ignore = "needs --full"]
fn swarm_rolls_back_the_same_edits_and_keeps_the_same_replicas() -> Result<()> {
    let Some(cluster) = Cluster::of("bad-edits-swarm", &["h1"])? else { return Ok(()) };
    let services = |edit: &Value| -> Value {
        let mut all = json!({});
        for (name, replicas, _) in SERVICES {
            all[name] = edited(server("80", replicas), edit);
            // Swarm counts a failed health check only within this time.
            all[name]["deploy"]["update_config"]["monitor"] = "15s".into();
        }
        all
    };
    let tasks = || cluster.docker(&["ps", "--quiet", "--filter=health=healthy", "--filter=name=peer_"]);
    cluster.deploy("peer", services(&json!({})))?;
    cluster.wait_for_tasks(4)?;
    deploy(&cluster.fleet, &json!({"services": services(&json!({}))}))?;
    let (theirs, ours) = (tasks()?, pids(&cluster.fleet)?);
    assert_eq!((theirs.lines().count(), ours.len()), (4, 4));

    let mut last_updates = String::new();
    for edit in [json!({"healthcheck": check("wgte")}), json!({"command": ["false"]}), json!({"user": "missing"})] {
        cluster.deploy("peer", services(&edit))?;
        let (has_succeeded, messages) = up(&cluster.fleet, &json!({"services": services(&edit)}), "--timeout=5m")?;
        ensure!(!has_succeeded, "{edit}: {messages}");
        await_rollback(&cluster.fleet, SERVICES.len(), &ours)?;
        last_updates = wait_for("Swarm has rolled back", LIMIT, || {
            let updates =
                cluster.docker(&["service", "inspect", "--format={{json .UpdateStatus}}", "peer_one", "peer_three"])?;
            let is_new = |line: &str| line.contains("rollback_completed") && !last_updates.contains(line);
            ensure!(updates.lines().all(is_new), "{edit}: {updates}");
            Ok(Some(updates))
        })?;
        assert_eq!(tasks()?, theirs, "{edit}");
    }
    Ok(())
}
