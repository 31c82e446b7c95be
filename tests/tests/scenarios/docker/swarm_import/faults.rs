//! Imports that are killed, fail or compete, and undos that must be refused.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, ensure};
use remuda_lab::wait_for;
use serde_json::json;

use super::cluster::{Cluster, LIMIT, service};
use super::traffic;

/// Kills the command `delay` after each line of progress that is new, and repeats it until it ends by itself.
fn kill_at_each_step(cluster: &Cluster, args: &[&str], delay: Duration) -> Result<()> {
    let mut steps = BTreeSet::new();
    loop {
        let known = steps.len();
        let (has_succeeded, progress) = cluster.watch(args, |line| {
            let is_new = !line.starts_with("warning") && !line.starts_with("error") && steps.insert(line.to_owned());
            std::thread::sleep(if is_new { delay } else { Duration::ZERO });
            Ok(!is_new)
        })?;
        if has_succeeded {
            ensure!(steps.len() > 5, "{steps:?}");
            return Ok(());
        }
        ensure!(steps.len() > known && !progress.contains("error: "), "{progress}");
    }
}

#[test]
#[ignore = "needs --full"]
fn an_import_and_its_undo_finish_after_a_kill_at_each_step_with_one_writer() -> Result<()> {
    let Some(cluster) = Cluster::up("import-kill")? else { return Ok(()) };
    cluster.deploy_shop(traffic::front())?;
    cluster.wait_for_tasks(4)?;
    for (delay_ms, starts) in [(0, 2), (150, 4)] {
        kill_at_each_step(&cluster, &["--drain", "1s"], Duration::from_millis(delay_ms))?;
        cluster.require_database(true, starts)?;
        cluster.wait_for_tasks(0)?;
        kill_at_each_step(&cluster, &["--undo", "--drain", "1s"], Duration::from_millis(delay_ms))?;
        cluster.require_database(false, starts + 1)?;
        cluster.wait_for_tasks(4)?;
    }

    // A second command takes over, and the first one stops without undoing anything.
    let (has_succeeded, progress) = cluster.watch(&["--drain", "5s"], |line| {
        line.starts_with("Draining").then(|| cluster.import(&["--drain", "1s"])).transpose().map(|_| true)
    })?;
    ensure!(!has_succeeded && progress.contains("another command"), "{progress}");
    cluster.require_database(true, 6)
}

#[test]
#[ignore = "needs --full"]
fn a_failed_import_undoes_itself_and_an_undo_refuses_other_data() -> Result<()> {
    let Some(cluster) = Cluster::up("import-fail")? else { return Ok(()) };
    let mut app = service("true");
    app["healthcheck"] = json!({"test": "grep 127.0.0.11 /etc/resolv.conf", "interval": "1s"});
    cluster.deploy_shop(app)?;
    let mut logs = service("echo start >>/cache/starts");
    (logs["volumes"], logs["deploy"]["mode"]) = (json!(["/cache"]), json!("global"));
    cluster.deploy("logs", json!({"agent": logs}))?;
    let job = ["service", "create", "--detach", "--no-resolve-image", "--name=once", "--mode=replicated-job"];
    cluster.docker(&[&job[..], &["localhost/busybox:1", "true"]].concat())?;
    let runs = || cluster.docker(&["service", "ps", "--format", "{{.ID}} {{.CurrentState}}", "once"]);
    let first_run =
        wait_for("the job completes", LIMIT, || Ok(runs()?.split_once(" Complete").map(|(id, _)| id.to_owned())))?;
    cluster.wait_for_tasks(5)?;

    let progress = cluster.rejected(&["--timeout", "15s", "shop"])?;
    ensure!(progress.contains("shop_app to become healthy") && progress.contains("was undone"), "{progress}");
    cluster.require_database(false, 3)?;

    cluster.import(&["logs", "standalone"])?;
    let mut containers = cluster.fleet.containers()?;
    containers.retain(|container| !container["host"].is_null());
    assert_eq!(containers.len(), 3, "the job must not run: {containers:?}");
    for container in &containers {
        assert_eq!(cluster.shell(remuda_tests::stack::text(container, "name"), "wc -l </cache/starts")?, "2");
    }
    ensure!(cluster.rejected(&["--undo"])?.contains("Swarm would start on other data"));
    cluster.import(&["--undo", "--force"])?;
    cluster.wait_for_tasks(5)?;
    assert_eq!(cluster.docker(&["service", "ps", "--format", "{{.ID}}", "once"])?.trim(), first_run);
    Ok(())
}
