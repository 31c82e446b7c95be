//! A host loses its agent's data directory while its containers and its dataplane keep running.

use std::fs;
use std::process::Output;
use std::time::Duration;

use anyhow::{Context, Result};
use remuda_lab::{netns, process, wait_for};
use remuda_tests::stack::{Fleet, text};
use remuda_tests::talk::{Mirror, ask_tcp};
use serde_json::Value;

const LIMIT: Duration = Duration::from_secs(60);

/// `runs` is the Compose key that says what each container runs.
fn stack(runs: &str) -> String {
    format!(
        "services:
  web: {{{runs}, ports: ['8080:7000'], deploy: {{placement: {{constraints: [node.hostname == h1]}}}}}}
  idle: {{{runs}, deploy: {{mode: global}}}}
"
    )
}

/// The processes of the running containers on a host.
fn pids(fleet: &Fleet, host: &str) -> Result<Vec<u32>> {
    let running = fleet.containers()?.into_iter().filter(|c| c["host"] == host && c["state"] == "running");
    Ok(running.filter_map(|c| u32::try_from(c["pid"].as_u64()?).ok()).collect())
}

/// Empties h2's directory, except for the files of the lab's Docker.
fn lose_directory(fleet: &Fleet) -> Result<()> {
    for entry in fs::read_dir(&fleet.lab.host("h2")?.data_dir)? {
        let path = entry?.path();
        match path.file_name().and_then(|name| name.to_str()) {
            Some("docker" | "docker.sock" | "remuda.log") => {}
            _ if path.is_dir() => fs::remove_dir_all(path)?,
            _ => fs::remove_file(path)?,
        }
    }
    Ok(())
}

/// `remuda leave --force` on h2, with a data directory that does not exist.
fn leave(fleet: &Fleet) -> Result<Output> {
    let host = fleet.lab.host("h2")?;
    let pins = format!("REMUDA_BPF_ROOT={}", host.bpf_dir.parent().context("the pin root")?.display());
    let docker = format!("DOCKER_HOST=unix://{}/docker.sock", host.data_dir.display());
    let missing = host.data_dir.join("missing").display().to_string();
    fleet.lab.run("h2", &["env", &pins, &docker, &host.argv[0], "leave", "--force", "--data-dir", &missing])
}

/// Checks that 20 requests in a row to the published port of `host` are answered.
fn assert_serves(fleet: &Fleet, host: &str) -> Result<()> {
    let (client, port) = (fleet.lab.netns("client")?, format!("{}:8080", fleet.lab.host(host)?.underlay_ip));
    wait_for("the published port answers", LIMIT, || ask_tcp(&client, &port).map(Some))?;
    (0..20).try_for_each(|_| ask_tcp(&client, &port).map(drop))
}

/// Loses the directory and joins again, then loses it once more and leaves. h1 shares the kernel and must not notice.
fn rejoin_and_leave(fleet: &mut Fleet) -> Result<()> {
    let _web = Mirror::start(&fleet.netns("app-web-1")?, "web", "0.0.0.0:7000".parse()?)?;
    let (h2, neighbours, old) = (fleet.lab.host("h2")?.clone(), pids(fleet, "h1")?, pids(fleet, "h2")?);
    assert!(!old.is_empty() && neighbours.len() == 2);
    fleet.lab.kill("h2")?;
    lose_directory(fleet)?;
    fleet.remuda(&["host", "rm", "--force", "h2"])?;
    let line = fleet.remuda(&["token", "create"])?;
    fleet.lab.join("h2", &line, &[])?;
    let new = fleet.wait("the global service runs on h2 again", |all| {
        all.iter().find(|c| c["host"] == "h2" && c["service"] == "idle" && c["state"] == "running")?["pid"].as_u64()
    })? as u32;
    let node_id = fleet.lab.ask("h2", "status")?["node_id"].to_string();
    let tables = || netns::output(&h2.netns, &["nft", "list", "tables"]);
    assert!(!old.iter().any(|pid| process::is_alive(*pid)), "an old container is running");
    assert!(!h2.bpf_dir.exists(), "the old programs are pinned");
    assert!(!tables()?.contains(&format!("remuda_{}", h2.node_id)));
    assert_serves(fleet, "h2")?;

    let rejected = leave(fleet)?;
    assert!(String::from_utf8_lossy(&rejected.stderr).contains("another agent"), "{rejected:?}");
    assert!(!rejected.status.success() && process::is_alive(new));

    fleet.lab.kill("h2")?;
    lose_directory(fleet)?;
    let left = leave(fleet)?;
    assert!(left.status.success(), "{left:?}");
    assert!(!process::is_alive(new) && !h2.bpf_dir.with_file_name(node_id).exists());
    assert!(!netns::has_link(&h2.netns, "remuda0") && !tables()?.contains("remuda"));
    assert!(String::from_utf8_lossy(&leave(fleet)?.stderr).contains("nothing to clean up"));
    assert_eq!(pids(fleet, "h1")?, neighbours);
    assert_serves(fleet, "h1")
}

#[test]
fn a_host_that_lost_its_directory_removes_its_old_state_when_it_joins_or_leaves() -> Result<()> {
    let mut fleet = Fleet::up("lost", 2)?;
    fleet.deploy("app", &stack("command: [sleep, '86400']"))?;
    rejoin_and_leave(&mut fleet)
}

#[test]
#[ignore = "needs --full"]
fn a_host_that_lost_its_directory_keeps_its_volumes_and_other_docker_containers() -> Result<()> {
    let Some(mut fleet) = Fleet::with_docker("dlost", 2)? else { return Ok(()) };
    fleet.lab.load_image("localhost/web", 80)?;
    fleet.deploy("app", &stack("image: localhost/web"))?;
    let db = "{image: localhost/web, volumes: ['data:/data', /cache], deploy: {placement: {constraints: [node.hostname == h2]}}}";
    fleet.deploy("store", &format!("services:\n  db: {db}\nvolumes: {{data: {{}}}}\n"))?;
    let engine = fleet.lab.engine("h2")?;
    engine.docker(&["run", "-d", "--network", "none", "--name", "mine", "localhost/web"])?;
    // A container of another fleet's agent on the same engine.
    let labels =
        ["fleet=other", "node=2", "unit=theirs", "role=unit"].map(|label| format!("--label=io.remuda.{label}"));
    let run = ["run", "-d", "--network", "none", "--name", "theirs"].into_iter();
    engine.docker(&run.chain(labels.iter().map(String::as_str)).chain(["localhost/web"]).collect::<Vec<_>>())?;
    // That agent's keeper of a volume.
    engine.docker(&["create", "--label=io.remuda.keeper=/other", "--name", "remuda-keep-other", "localhost/web"])?;
    let volumes = engine.docker(&["volume", "ls", "-q"])?;
    assert_eq!(volumes.lines().count(), 2, "{volumes}");

    rejoin_and_leave(&mut fleet)?;
    let describe = |c: &Value| format!("{} {}", c["Names"][0].as_str().unwrap_or_default(), text(c, "State"));
    let mut remaining: Vec<String> = engine.containers()?.iter().map(describe).collect();
    remaining.sort();
    assert_eq!(remaining, ["/mine running", "/remuda-keep-other created", "/theirs running"]);
    let now = engine.docker(&["volume", "ls", "-q"])?;
    assert!(volumes.lines().all(|volume| now.contains(volume)), "{now}");
    Ok(())
}
