//! `pre_start` hooks run as in Docker Compose, and image mounts reach the engine.

use std::process::Command;

use anyhow::{Result, ensure};
use remuda_lab::conda::PEERS;
use remuda_lab::image::{ARCHITECTURE, single_layer};
use remuda_lab::wait_for;
use remuda_tests::image::busybox;
use remuda_tests::stack::{Fleet, text};
use serde_json::json;

use super::{LIMIT, name};

/// Each container appends what it sees to a file in the volume.
const TRACED: &str = r#"services:
  app:
    image: localhost/busybox:1
    network_mode: none
    user: "1000"
    working_dir: /tmp
    cap_drop: [ALL]
    environment: {A: service, B: service}
    command: sh -c 'echo "app $$(id -u) $$A $$B" >>/data/trace; exec sleep 3000'
    stop_signal: SIGKILL
    volumes: ["data:/data"]
    deploy: {replicas: 2}
    pre_start:
      - command: sh -c 'echo "first $$(id -u) $$PWD $$A $$B $$IMAGE" >>/data/trace; chown 1000 /data/trace'
        environment: {B: hook}
      - image: localhost/other:1
        user: "1000"
        working_dir: /data
        command: sh -c 'echo "second $$(id -u) $$PWD $$A $$B $$IMAGE" >>trace'
volumes: {data: {}}
"#;

/// The second hook needs the network, fails until `/data/fixed` exists, and then waits for `/data/go`.
const GATED: &str = r#"services:
  db:
    image: localhost/busybox:1
    command: sh -c 'echo schema >/tmp/index.html; exec httpd -f -h /tmp'
    stop_signal: SIGKILL
  app:
    image: localhost/busybox:1
    command: sleep 3000
    stop_signal: SIGKILL
    volumes: ["data:/data"]
    deploy: {replicas: 2}
    pre_start:
      - command: sh -c 'echo first >>/data/trace'
      - environment: {PASSWORD: hunter2}
        command:
          - sh
          - -c
          - test -e /data/fixed || { echo the table is locked; exit 3; };
            wget -qO- http://db >>/data/trace || exit 4; until test -e /data/go; do sleep 0.1; done
volumes: {data: {}}
"#;

/// The hook and the job never end, and exit with code 0 on their stop signal.
const HUNG: &str = r#"services:
  app:
    image: localhost/busybox:1
    command: sleep 3000
    restart: "no"
    pre_start:
      - command: &hang [sh, -c, "trap 'exit 0' TERM; while sleep 0.1; do :; done"]
        x-remuda: {time_limit: 1s}
  job:
    image: localhost/busybox:1
    command: *hang
    deploy: {mode: replicated-job}
    x-remuda: {time_limit: 1s}
"#;

#[test]
fn pre_start_hooks_run_once_in_order_and_hold_the_service_back() -> Result<()> {
    let Some(mut fleet) = Fleet::with_docker("d-hooks", 1)? else { return Ok(()) };
    let engine = fleet.lab.engine("h1")?;
    for image in ["busybox", "other"] {
        let config = json!({"Env": ["PATH=/bin", format!("IMAGE={image}")]});
        engine.load(&single_layer(&[&format!("localhost/{image}:1")], ARCHITECTURE, &config, &busybox()?)?)?;
    }
    like_compose(&fleet)?;
    gated(&mut fleet)?;
    image_mount(&fleet)?;
    time_limits(&fleet)?;
    for stack in ["traced", "gated", "mounted", "hung"] {
        fleet.remuda(&["down", stack])?;
    }
    let names: Vec<_> = engine.containers()?.iter().map(name).collect();
    assert!(!names.iter().any(|name| name.contains("pre-start")), "{names:?}");
    Ok(())
}

fn volume(fleet: &Fleet, name: &str) -> Result<std::path::PathBuf> {
    Ok(fleet.lab.engine("h1")?.docker(&["volume", "inspect", "--format", "{{.Mountpoint}}", name])?.trim().into())
}

fn trace(fleet: &Fleet, name: &str, lines: usize) -> Result<String> {
    wait_for(&format!("{name} has {lines} lines"), LIMIT, || {
        let trace = std::fs::read_to_string(volume(fleet, name)?.join("trace"))?;
        ensure!(trace.lines().count() >= lines, "{trace}");
        Ok(Some(trace))
    })
}

fn like_compose(fleet: &Fleet) -> Result<()> {
    fleet.deploy("traced", TRACED)?;
    let ours = trace(fleet, "traced_data", 4)?;
    let app = "app 1000 service service\n";
    assert_eq!(ours, format!("first 0 / service hook busybox\nsecond 1000 /data service service other\n{app}{app}"));
    fleet.remuda(&["scale", "traced/app=3"])?;
    assert_eq!(trace(fleet, "traced_data", 5)?, format!("{ours}{app}"));

    let Some(compose) = PEERS.find("docker-compose") else {
        println!("not compared with Docker Compose, which is not installed");
        return Ok(());
    };
    let mut up = Command::new(compose);
    up.env("DOCKER_HOST", fleet.lab.engine("h1")?.url()).arg("-f").arg(fleet.file("peer.yml", TRACED)?);
    let output = up.args(["-p", "peer", "up", "--detach", "--pull", "never"]).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert_eq!(ours, trace(fleet, "peer_data", 4)?);
    Ok(())
}

fn wait_for_reason(fleet: &Fleet, reason: &str) -> Result<()> {
    fleet.wait(reason, |all| all.iter().any(|one| text(one, "reason").contains(reason)).then_some(()))
}

fn deploy_detached(fleet: &Fleet, stack: &str, file: &str) -> Result<String> {
    fleet.remuda(&["up", "--detach", "-s", stack, "-f", &fleet.file("detached.yml", file)?.display().to_string()])
}

fn gated(fleet: &mut Fleet) -> Result<()> {
    deploy_detached(fleet, "gated", GATED)?;
    wait_for_reason(fleet, "pre_start[1] exited with code 3: the table is locked")?;
    wait_for_reason(fleet, "waiting for the pre_start hooks of gated-app-1")?;
    let labels = fleet.lab.engine("h1")?.docker(&["inspect", "--format", "{{.Config.Labels}}", "gated-app-1"])?;
    assert!(!labels.contains("hunter2"), "{labels}");
    let data = volume(fleet, "gated_data")?;
    std::fs::write(data.join("fixed"), "")?;
    trace(fleet, "gated_data", 2)?;
    fleet.lab.kill("h1")?;
    fleet.lab.start("h1")?;
    wait_for_reason(fleet, "running pre_start[1]")?;
    std::fs::write(data.join("go"), "")?;
    fleet.remuda(&["wait", "gated/app"])?;
    assert_eq!(trace(fleet, "gated_data", 2)?, "first\nschema\n", "a hook that has passed or runs is not repeated");
    Ok(())
}

fn time_limits(fleet: &Fleet) -> Result<()> {
    deploy_detached(fleet, "hung", HUNG)?;
    wait_for_reason(fleet, "pre_start[0] exceeded its time limit of 1")?;
    wait_for_reason(fleet, "stopped because it exceeded its time limit")?;
    wait_for("the hook and the job have stopped", LIMIT, || {
        let running = fleet.lab.engine("h1")?.docker(&["ps", "--format", "{{.Names}}"])?;
        Ok(running.lines().all(|name| name != "hung-job-1" && name != "hung-app-1.pre-start-0").then_some(()))
    })
}

fn image_mount(fleet: &Fleet) -> Result<()> {
    let mount = json!({"type": "image", "source": "localhost/other:1", "target": "/mnt", "image": {"subpath": "bin"}});
    let app =
        json!({"image": "localhost/busybox:1", "command": "sleep 3000", "stop_signal": "SIGKILL", "volumes": [mount]});
    deploy_detached(fleet, "mounted", &json!({"services": {"app": app}}).to_string())?;
    let version = fleet.lab.engine("h1")?.ask("/version")?;
    if text(&version, "ApiVersion") < "1.48" {
        return wait_for_reason(fleet, "image mounts need Docker Engine 28");
    }
    fleet.remuda(&["wait", "mounted/app"])?;
    fleet.remuda(&["exec", "mounted-app-1", "--", "test", "-e", "/mnt/sh"]).map(drop)
}
