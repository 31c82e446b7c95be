//! A full disk makes the agent's network setup fail. The affected containers must not count as working.

use std::time::Duration;

use anyhow::{Result, ensure};
use remuda_lab::{netns, wait_for};
use remuda_tests::stack::{Fleet, text};
use serde_json::Value;

const LIMIT: Duration = Duration::from_secs(60);

/// Waits until the service's container on `host` has this state.
fn container(fleet: &Fleet, service: &str, host: &str, state: &str) -> Result<Value> {
    fleet.wait(&format!("{service} on {host} is {state}"), |all| {
        all.iter().find(|c| c["service"] == service && c["host"] == host && c["state"] == state).cloned()
    })
}

/// Waits until the service's container on h2 has failed for lack of space, and `why` says so too.
fn disconnected(fleet: &Fleet, service: &str) -> Result<Value> {
    let is_cause = |reason: &str| reason.contains("network setup failed") && reason.contains("No space left");
    let found = fleet.wait(&format!("{service} on h2 reports its network"), |all| {
        all.iter().find(|c| c["service"] == service && c["host"] == "h2" && is_cause(text(c, "reason"))).cloned()
    })?;
    assert_eq!((text(&found, "state"), text(&found, "health")), ("failed", "unhealthy"));
    let why = fleet.remuda(&["why", text(&found, "name")])?;
    assert!(is_cause(&why), "{why}");
    Ok(found)
}

/// Waits until both hosts resolve `name` to this many addresses.
fn resolves_to(fleet: &Fleet, name: &str, count: usize) -> Result<()> {
    ["h1", "h2"].into_iter().try_for_each(|host| {
        let namespace = fleet.netns(text(&container(fleet, "web", host, "running")?, "name"))?;
        wait_for(&format!("{name} has {count} addresses on {host}"), LIMIT, || {
            let answer = netns::output(&namespace, &["dig", "+short", "+time=2", "@169.254.169.250", name])?;
            ensure!(answer.lines().count() == count, "{answer}");
            Ok(Some(()))
        })
    })
}

/// `runs` is the Compose key that says what each container runs.
fn check(fleet: &Fleet, runs: &str) -> Result<()> {
    let service = |name: &str, more: &str| format!("  {name}: {{{runs}, deploy: {{mode: global}}{more}}}\n");
    let declare = |stack: &str, service: String| {
        let file = fleet.file(&format!("{stack}.yml"), &format!("services:\n{service}"))?;
        fleet.remuda(&["up", "-d", "-s", stack, "-f", &file.display().to_string()])
    };
    fleet.deploy("app", &format!("services:\n{}{}", service("web", ""), service("db", "")))?;
    let (web, db) = (container(fleet, "web", "h2", "running")?, container(fleet, "db", "h2", "running")?);
    // The agent writes its record to this file and renames it. Every write now fails with ENOSPC.
    let record = fleet.lab.host("h2")?.data_dir.join("kernel.new");
    std::os::unix::fs::symlink("/dev/full", &record)?;

    declare("late", service("new", ""))?;
    disconnected(fleet, "new")?;
    container(fleet, "new", "h1", "running")?;
    resolves_to(fleet, "tasks.new.late", 1)?;

    // If the interface vanishes while the agent inspects it, the agent replaces it without a write. Delete it again then.
    let namespace = fleet.netns(text(&db, "name"))?;
    fleet.wait("db on h2 stays without its interface", |all| {
        let has_failed = all.iter().any(|c| c["name"] == db["name"] && c["state"] == "failed");
        if !has_failed {
            drop(netns::output(&namespace, &["ip", "link", "del", "eth0"]));
        }
        has_failed.then_some(())
    })?;
    assert_eq!(disconnected(fleet, "db")?["pid"], db["pid"]);
    resolves_to(fleet, "tasks.db.app", 1)?;

    // A new published port makes the host's own setup fail, which must not disconnect the containers that work.
    declare("edge", service("public", ", ports: ['8080:80']"))?;
    disconnected(fleet, "public")?;
    resolves_to(fleet, "tasks.web.app", 2)?;
    assert_eq!(container(fleet, "web", "h2", "running")?, web);
    assert_eq!(disconnected(fleet, "new")?["started"], Value::Null, "it was started without a network");

    std::fs::remove_file(&record)?;
    fleet.wait("all containers are healthy", |all| {
        (all.len() == 8 && all.iter().all(|c| c["state"] == "running" && c["health"] == "healthy")).then_some(())
    })?;
    assert_eq!(container(fleet, "db", "h2", "running")?["pid"], db["pid"]);
    ["tasks.db.app", "tasks.new.late"].into_iter().try_for_each(|name| resolves_to(fleet, name, 2))
}

#[test]
#[ignore = "needs --full"]
fn a_process_without_a_network_is_reported_as_failed_until_the_disk_has_space() -> Result<()> {
    check(&Fleet::up("full", 2)?, "command: [sleep, '86400']")
}

#[test]
#[ignore = "needs --full"]
fn a_docker_container_without_a_network_is_reported_as_failed_until_the_disk_has_space() -> Result<()> {
    let Some(fleet) = Fleet::with_docker("dfull", 2)? else { return Ok(()) };
    fleet.lab.load_image("localhost/web", 80)?;
    check(&fleet, "image: localhost/web")
}
