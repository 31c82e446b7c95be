//! Names, one-shot containers and logs behave as Docker and Swarm users expect.

use std::time::Duration;

use anyhow::{Result, ensure};
use remuda_lab::image::{ARCHITECTURE, single_layer};
use remuda_lab::wait_for;
use remuda_tests::image::busybox;
use remuda_tests::stack::{Fleet, text};
use serde_json::{Value, json};

const LIMIT: Duration = Duration::from_secs(60);

const FILE: &str = r#"services:
  mta:
    image: localhost/busybox:1
    command: sh -c 'echo version VERSION; exec sleep 3000'
    stop_signal: SIGKILL
    hostname: mail
    domainname: example.test
    environment: {TASK: "{{.Task.Name}}"}
    volumes: ["data:/data"]
    networks: {default: {aliases: [smtp.example.test]}}
"#;

/// It fails, so only the agent prevents a second run.
const ONE_SHOT: &str = r#"  once:
    image: localhost/busybox:1
    command: sh -c 'echo run >> /data/runs; echo finished; exit 3'
    restart: "no"
    volumes: ["data:/data"]
volumes:
  data: {}
"#;

#[test]
fn docker_names_resolve_and_ended_containers_keep_their_outcome_and_log() -> Result<()> {
    let Some(mut fleet) = Fleet::with_docker("semantics", 1)? else { return Ok(()) };
    let config = json!({"Env": ["PATH=/bin"]});
    fleet.lab.engine("h1")?.load(&single_layer(&["localhost/busybox:1"], ARCHITECTURE, &config, &busybox()?)?)?;
    let mta = deploy(&fleet, "1")?;
    check_names(&fleet, text(&mta, "ip"))?;

    wait_for_failure(&fleet)?;
    let saved_logs = fleet.lab.host("h1")?.data_dir.join("past-logs");
    wait_for("the log of the one-shot container is saved", LIMIT, || {
        Ok(saved_logs.join("1/log").exists().then_some(()))
    })?;
    fleet.lab.engine("h1")?.docker(&["container", "prune", "--force"])?;
    fleet.lab.stop("h1")?;
    fleet.lab.start("h1")?;
    // The update takes the agent through many rounds, each of which could start the pruned container.
    deploy(&fleet, "2")?;
    wait_for_failure(&fleet)?;
    assert_eq!(exec(&fleet, &["cat", "/data/runs"])?, "run");
    let logs = fleet.remuda(&["logs", "app"])?;
    assert_eq!(["version 1", "version 2", "finished"].map(|line| logs.matches(line).count()), [1; 3], "{logs}");
    check_rollback(&fleet)?;

    fleet.remuda(&["down", "app"])?;
    wait_for("the saved logs are deleted", LIMIT, || Ok((!saved_logs.exists()).then_some(())))
}

/// Deploys the stack, and returns the container of `mta` once it runs this version.
fn deploy(fleet: &Fleet, version: &str) -> Result<Value> {
    let path = fleet.file("app.yml", &(FILE.replace("VERSION", version) + ONE_SHOT))?;
    fleet.remuda(&["up", "-d", "-f", &path.display().to_string(), "-s", "app"])?;
    wait_for(&format!("version {version} runs"), LIMIT, || {
        let logs = fleet.remuda(&["logs", "app"])?;
        ensure!(logs.contains(&format!("version {version}")), "{logs}");
        Ok(fleet.containers()?.into_iter().find(|it| it["name"] == "app-mta-1" && it["state"] == "running"))
    })
}

fn check_names(fleet: &Fleet, ip: &str) -> Result<()> {
    assert_eq!(exec(fleet, &["hostname", "-f"])?, "mail.example.test");
    let task = exec(fleet, &["sh", "-c", "echo $TASK"])?;
    assert!(task.starts_with("app_mta.1."), "{task}");
    for name in ["mta", "app_mta", "tasks.app_mta", "peers.mta", "mail", "smtp.example.test", &task] {
        wait_for(&format!("127.0.0.11 resolves {name}"), LIMIT, || {
            let answer = exec(fleet, &["nslookup", "-type=a", name, "127.0.0.11"])?;
            ensure!(answer.split_whitespace().any(|word| word == ip), "{answer}");
            Ok(Some(()))
        })?;
    }
    Ok(())
}

/// The first container and the one that a rollback starts have the same revision, and both keep their row and log.
fn check_rollback(fleet: &Fleet) -> Result<()> {
    let wait_for_logs = |expected: [usize; 3]| {
        wait_for("the log has every container once", LIMIT, || {
            let logs = fleet.remuda(&["logs", "app/mta"])?;
            ensure!([1, 2, 3].map(|n| logs.matches(&format!("version {n}")).count()) == expected, "{logs}");
            Ok(Some(()))
        })
    };
    let task = || exec(fleet, &["sh", "-c", "echo $TASK"]);
    let replaced = task()?;
    fleet.remuda(&["rollout", "undo", "--detach", "app/mta"])?;
    wait_for("the rollback starts a container", LIMIT, || Ok((task()? != replaced).then_some(())))?;
    wait_for_logs([2, 1, 0])?;
    deploy(fleet, "3")?;
    wait_for_logs([2, 1, 1])?;
    assert_eq!(fleet.remuda(&["service", "ps", "--quiet", "app_mta"])?.lines().count(), 4);
    Ok(())
}

fn wait_for_failure(fleet: &Fleet) -> Result<()> {
    wait_for("the one-shot container reports its exit code", LIMIT, || {
        let all = fleet.containers()?;
        let has_failed = |it: &Value| it["state"] == "failed" && text(it, "reason").contains("exited with code 3");
        ensure!(all.iter().any(has_failed), "{all:?}");
        Ok(Some(()))
    })
}

fn exec(fleet: &Fleet, argv: &[&str]) -> Result<String> {
    Ok(fleet.remuda(&[&["exec", "app-mta-1", "--"], argv].concat())?.trim().to_owned())
}
