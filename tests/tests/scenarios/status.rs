//! `remuda status` against real faults and real clients.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use remuda_lab::engine::release::ENGINE_28;
use remuda_lab::wait_for;
use remuda_tests::engine::CONTAINERD_STORE;
use remuda_tests::stack::{Fleet, text};
use serde_json::Value;

const LIMIT: Duration = Duration::from_secs(90);

/// Waits until the problems of these kinds have exactly these IDs, and returns them.
fn until_problems(fleet: &Fleet, kinds: &str, ids: &[&str]) -> Result<Vec<Value>> {
    let mut status = Value::Null;
    let found = wait_for(&format!("the problems are {ids:?}"), LIMIT, || {
        std::thread::sleep(Duration::from_millis(300));
        status = serde_json::from_slice(&fleet.lab.remuda(&["status", "-o", "json"])?.stdout)?;
        let all = status["problems"].as_array().context("no problems")?.iter();
        let found: Vec<Value> = all.filter(|problem| text(problem, "kind").starts_with(kinds)).cloned().collect();
        Ok(found.iter().map(|problem| text(problem, "id")).eq(ids.iter().copied()).then_some(found))
    });
    found.with_context(|| format!("{status:#}"))
}

/// Runs a shell script in the mount namespace of a host's Docker, in the directory of its volumes.
fn in_volumes(fleet: &Fleet, host: &str, script: &str) -> Result<()> {
    let engine = fleet.lab.engine(host)?;
    let (pid, info) = (engine.pid().context("no dockerd")?.to_string(), engine.ask("/info")?);
    let script = format!("cd {}/volumes && {script}", text(&info, "DockerRootDir"));
    let output = std::process::Command::new("nsenter").args(["-m", "-t", &pid, "sh", "-c", &script]).output()?;
    ensure!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

#[test]
fn a_host_whose_docker_disk_is_full_is_reported_and_gets_no_new_containers() -> Result<()> {
    let Some(fleet) = Fleet::with_docker("disk", 2)? else { return Ok(()) };
    in_volumes(&fleet, "h2", "mount -t tmpfs -o size=8m,nr_inodes=200 small $PWD")?;
    in_volumes(&fleet, "h2", "dd if=/dev/zero of=fill bs=1M count=9; true")?;
    let full = until_problems(&fleet, "disk-full", &["disk-full:h2:volumes"])?.remove(0);
    ensure!(text(&full, "message").contains("100% used") && full["severity"] == "critical", "{full}");
    let hosts = fleet.lab.remuda(&["hosts"])?;
    ensure!(String::from_utf8_lossy(&hosts.stderr).contains("note: h2: the disk of Docker's data"), "{hosts:?}");

    fleet.deploy("a", "services: {idle: {command: [sleep, '86400'], deploy: {replicas: 2}}}")?;
    ensure!(fleet.containers()?.iter().all(|container| container["host"] == "h1"));

    in_volumes(&fleet, "h2", "rm fill && { touch $(seq 300); true; }")?;
    wait_for("the inodes are reported", LIMIT, || {
        let full = until_problems(&fleet, "disk-full", &["disk-full:h2:volumes"])?.remove(0);
        Ok(text(&full, "message").contains("full: 0 inodes left").then_some(()))
    })?;

    in_volumes(&fleet, "h2", "rm -f $(seq 300)")?;
    until_problems(&fleet, "disk-full", &[])?;
    fleet.remuda(&["scale", "a/idle=3"])?;
    ensure!(fleet.containers()?.iter().any(|container| container["host"] == "h2"));
    a_full_bind_mount_is_reported(&fleet, "h2")?;
    a_full_image_store_is_reported(&fleet, "h1")
}

/// The disk is mounted only in the mount namespace of the host's Docker.
fn a_full_bind_mount_is_reported(fleet: &Fleet, host: &str) -> Result<()> {
    let source = fleet.lab.dir().join("bound").display().to_string();
    in_volumes(fleet, host, &format!("mkdir {source} && mount -t tmpfs -o size=8m small {source}"))?;
    fleet.lab.load_image("localhost/web", 80)?;
    let placement = format!("placement: {{constraints: [node.hostname == {host}]}}");
    let service = format!("image: localhost/web, volumes: ['{source}:/data'], deploy: {{{placement}}}");
    fleet.deploy("b", &format!("services: {{web: {{{service}}}}}"))?;
    in_volumes(fleet, host, &format!("dd if=/dev/zero of={source}/fill bs=1M count=9; true"))?;
    let full = until_problems(fleet, "disk-full", &[&format!("disk-full:{host}:volume:{source}")])?.remove(0);
    let expected = format!("the disk of a bind mount ({source}) is full: 100% used, 0 left");
    ensure!(text(&full, "message") == expected, "{full}");
    in_volumes(fleet, host, &format!("rm {source}/fill"))?;
    until_problems(fleet, "disk-full", &[]).map(drop)
}

/// Restarts the host's Docker as Engine 28, with the containerd image store on a small disk, and fills that disk.
fn a_full_image_store_is_reported(fleet: &Fleet, host: &str) -> Result<()> {
    const LAYERS: &str = "../containerd/daemon/io.containerd.snapshotter.v1.overlayfs";
    in_volumes(fleet, host, &format!("echo '{CONTAINERD_STORE}' > ../../daemon.json"))?;
    let engine = fleet.lab.engine(host)?.with_env("PATH", ENGINE_28.path()?);
    engine.stop()?;
    engine.start()?;
    // Not earlier, because a stopping engine unmounts everything below its directory.
    in_volumes(fleet, host, &format!("mount -t tmpfs -o size=8m small {LAYERS}"))?;
    in_volumes(fleet, host, &format!("dd if=/dev/zero of={LAYERS}/fill bs=1M count=9; true"))?;
    let full = until_problems(fleet, "disk-full", &[&format!("disk-full:{host}:containerd")])?.remove(0);
    ensure!(text(&full, "message").contains("io.containerd.snapshotter.v1.overlayfs) is full"), "{full}");
    Ok(())
}

/// Logs each connection that it accepts.
const SERVER: &str = "import socket, sys
listener = socket.create_server((sys.argv[1], 80))
while True:
    listener.accept()[0].close()
    print('connection', flush=True)
";

#[test]
fn closed_ports_and_crash_loops_are_found_without_a_connection_to_any_application() -> Result<()> {
    let fleet = Fleet::up("ports", 1)?;
    let script = fleet.file("server.py", SERVER)?.display().to_string();
    let service =
        |address: &str, port: u16| format!("{{command: [python3, -S, {script}, {address}], ports: ['{port}:80']}}");
    let crash = "{command: [sh, -c, 'sleep 2; exit 3']}";
    let stack = |local: &str| {
        format!("services: {{good: {}, local: {}, crash: {crash}}}", service("0.0.0.0", 8080), service(local, 8081))
    };
    let up = |local: &str| {
        fleet.remuda(&["up", "-d", "-s", "a", "-f", &fleet.file("a.yml", &stack(local))?.display().to_string()])
    };
    let connects = |port: u16| -> Result<bool> {
        let connect = format!("exec 3<>/dev/tcp/{}/{port}", fleet.lab.host("h1")?.underlay_ip);
        Ok(fleet.lab.run("client", &["timeout", "5", "bash", "-c", &connect])?.status.success())
    };
    up("127.0.0.1")?;
    let closed = until_problems(&fleet, "port-closed", &["port-closed:a/local"])?.remove(0);
    ensure!(closed["severity"] == "critical" && !connects(8081)?, "{closed}");
    ensure!(!fleet.remuda(&["logs", "a/good"])?.contains("connection"), "a check reached the application");
    ensure!(connects(8080)?);
    let crashing = until_problems(&fleet, "service-restarting", &["service-restarting:a/crash"])?.remove(0);
    ensure!(text(&crashing, "message").contains("a-crash-1 keeps restarting"), "{crashing}");
    let services = fleet.remuda(&["services"])?;
    ensure!(services.lines().any(|row| row.starts_with("a/local ") && row.contains(" degraded ")), "{services}");

    up("0.0.0.0")?;
    wait_for("the port answers", LIMIT, || Ok(connects(8081)?.then_some(())))?;
    until_problems(&fleet, "port-closed", &[]).map(drop)
}
