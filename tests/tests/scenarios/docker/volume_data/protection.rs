//! Backups to an append-only server are pruned, checked and drilled, and a restore that breaks the service can be undone.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};
use remuda_lab::{netns, wait_for};
use remuda_tests::stack::text;
use serde_json::{Value, json};

use super::database::FILES;
use super::site::{LIMIT, Site, VOLUME, writer};

/// rclone on the lab's outside client.
struct RestServer(Child);

impl Drop for RestServer {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// Returns the server, the location of its repository and a file with its credentials.
fn serve(site: &Site, data: &Path, port: u16, options: &[&str]) -> Result<(RestServer, String, String)> {
    let (lab, password) = (&site.fleet.lab, format!("secret-of-{port}"));
    let address = format!("{}:{port}", lab.state.client.ip);
    let mut command = netns::command(&lab.netns("client")?, "rclone")?;
    command.args(["serve", "restic", "--config=", "--cache-objects=false", "--addr", &address]);
    command.args(["--user=user", "--pass", &password]).args(options).arg(data);
    let server = RestServer(command.stdin(Stdio::null()).spawn()?);
    wait_for("rclone listens", LIMIT, || lab.output("client", &["curl", "--silent", &address]).map(Some))?;
    let variables = format!("RESTIC_REST_USERNAME=user\nRESTIC_REST_PASSWORD={password}\n");
    let file = site.fleet.file(&format!("{port}.env"), &variables)?.display().to_string();
    Ok((server, format!("rest:http://{address}/shop"), file))
}

fn snapshots(site: &Site) -> Result<Vec<Value>> {
    site.fleet.list(&["volume", "snapshots", VOLUME])
}

#[test]
fn an_append_only_target_is_pruned_checked_and_drilled_and_a_bad_restore_is_reverted() -> Result<()> {
    let Some(site) = Site::up("protect", &FILES, 1)? else { return Ok(()) };
    let data = site.fleet.lab.dir().join("served");
    std::fs::create_dir(&data)?;
    let (_hosts, location, variables) = serve(&site, &data, 8000, &["--append-only"])?;
    let (_servers, prune_location, prune_variables) = serve(&site, &data, 8001, &[])?;
    let password = site.fleet.file("password", "correct horse\n")?.display().to_string();
    let add = ["volume", "target", "add", "vault", &location, "--password-file", &password, "--env-file", &variables];
    site.remuda(&[&add[..], &["--prune-repository", &prune_location, "--prune-env-file", &prune_variables]].concat())?;

    site.deploy(&json!({"backup": {"target": "vault", "schedule": "@every 10s", "keep": {"last": 1}}}))?;
    wait_for("the server prunes a snapshot", LIMIT, || {
        Ok(site.remuda(&["events"])?.contains("retention deleted snapshot").then_some(()))
    })?;
    site.deploy(&json!({"backup": {"target": "vault"}, "snapshot": {"mode": "direct"}}))?;

    let (rows, before) = (site.wait_for_writes()?, site.incarnation()?);
    let snapshot = text(&site.json(&["volume", "backup", VOLUME])?, "snapshot").to_owned();
    ensure!(site.incarnation()? != before, "`mode: direct` has not stopped the service");
    site.require_rows(&rows)?;

    let before = site.incarnation()?;
    let passed = site.remuda(&["volume", "verify", VOLUME, "--", "test", "-s", "/data/rows"])?;
    assert!(passed.contains("the recovery took") && site.incarnation()? == before, "{passed}");
    let last = snapshots(&site)?.pop().context("no snapshot")?;
    assert_eq!((text(&last, "id"), text(&last, "origin")), (snapshot.as_str(), "current"));
    assert!(last["size_bytes"].as_u64() > Some(0) && last["verified"].is_string(), "{last}");

    a_bad_import_is_reverted(&site)?;
    assert!(snapshots(&site)?.iter().all(|one| one["origin"] == "earlier"));

    std::fs::remove_file(newest_pack(&data.join("shop"))?)?;
    assert!(site.rejected(&["volume", "target", "check", "vault"])?.contains("damaged"));
    ensure!(site.problem("target-unhealthy")?.is_some() && site.volume()?["backup"]["verified"].is_null());
    Ok(())
}

/// The imported data makes the service exit at its start.
fn a_bad_import_is_reverted(site: &Site) -> Result<()> {
    let (rows, archive) = (site.wait_for_writes()?, site.fleet.lab.dir().join("bad.tar"));
    let script = "mkdir -p backup/data && touch backup/data/fatal && tar -cf bad.tar backup";
    ensure!(Command::new("sh").args(["-c", script]).current_dir(site.fleet.lab.dir()).status()?.success());
    let archive = archive.display().to_string();
    let error = site.rejected(&["volume", "import", VOLUME, &archive, "--directory", "backup/data", "--yes"])?;
    assert!(error.contains("exited with code 7"), "{error}");
    let way_back =
        error.split('`').find_map(|part| part.strip_prefix("remuda volume revert ")).context(error.clone())?;
    site.remuda(&[&["volume", "revert", "--yes"], &way_back.split(' ').collect::<Vec<_>>()[..]].concat())?;
    site.require_rows(&rows)
}

/// The data file of a repository that was written last.
pub fn newest_pack(repository: &Path) -> Result<PathBuf> {
    let mut packs = Vec::new();
    for directory in repository.join("data").read_dir()? {
        for pack in directory?.path().read_dir()? {
            let pack = pack?;
            packs.push((pack.metadata()?.modified()?, pack.path()));
        }
    }
    Ok(packs.into_iter().max().context("the repository is empty")?.1)
}

#[test]
#[ignore = "needs --full"]
fn a_stopped_service_starts_again_without_the_server() -> Result<()> {
    let Some(mut site) = Site::up("stop", &FILES, 1)? else { return Ok(()) };
    site.add_target()?;
    site.deploy(&json!({"backup": {"target": "disk"}, "snapshot": {"mode": "direct"}}))?;
    site.shell("head -c 4000000 /dev/urandom >/data/noise")?;
    let (rows, engine) = (site.wait_for_writes()?, site.fleet.lab.engine(site.hosts()?.0)?);
    let id = text(&site.json(&["volume", "backup", VOLUME, "--limit", "500KB", "--detach"])?, "id").to_owned();
    wait_for("the service stops", LIMIT, || Ok(writer(&engine).is_none().then_some(())))?;
    site.fleet.lab.kill("server")?;
    wait_for("the service runs again", LIMIT, || Ok(writer(&engine)))?;
    let client = site.fleet.lab.engine("h1")?;
    let count = || -> Result<usize> {
        let running = client.docker(&["ps", "--quiet", "--filter", "ancestor=localhost/db:1"])?;
        Ok(client.docker(&["exec", running.trim(), "cat", "/tmp/acknowledged"])?.lines().count())
    };
    let before = count()?;
    wait_for("the client adds rows", LIMIT, || Ok((count()? > before).then_some(())))?;
    site.fleet.lab.start("server")?;
    assert_eq!(site.wait_ended(&id, LIMIT)?["state"], "succeeded");
    site.require_rows(&rows)?;
    a_drained_replica_starts_again_without_the_server(&mut site)
}

/// Each replica answers with its name, and the client logs every answer and failure.
const PAIR: &str = r#"services:
  web:
    image: localhost/db:1
    command: [sh, -c, "mkdir -p /www; cat /proc/sys/kernel/hostname >/www/index.html; httpd -h /www; trap 'exit 0' TERM; sleep 9999 & wait"]
    volumes: ["data:/data"]
    healthcheck: {test: "wget -qO- http://127.0.0.1/", interval: 5s, start_interval: 500ms, start_period: 120s}
    deploy: {replicas: 2}
    x-remuda: {drain_timeout_ms: 2000}
  client:
    image: localhost/db:1
    command: [sh, -c, "while sleep 0.05; do timeout 10 wget -qO- http://web/ || echo failed; done >>/tmp/answers"]
    stop_grace_period: 1s
volumes:
  data:
    per_container: true
    x-remuda: {backup: {target: disk}, snapshot: {mode: direct}}
"#;

fn a_drained_replica_starts_again_without_the_server(site: &mut Site) -> Result<()> {
    const DATA: &str = "pair_data_web_1";
    let file = site.fleet.file("pair.yml", PAIR)?.display().to_string();
    site.remuda(&["up", "--timeout", "3m", "--resolve-image", "never", "-f", &file, "-s", "pair"])?;
    site.remuda(&["exec", "pair-web-1", "--", "sh", "-c", "head -c 4000000 /dev/urandom >/data/noise"])?;
    let answers = |site: &Site| site.remuda(&["exec", "pair-client-1", "--", "cat", "/tmp/answers"]);
    let both_answer = |site: &Site, skipped: usize| {
        wait_for("both replicas answer", LIMIT, || {
            let all = answers(site)?;
            let has = |name: &str| all.lines().skip(skipped).any(|line| line == name);
            Ok((has("pair-web-1") && has("pair-web-2")).then_some(all.lines().count()))
        })
    };
    let skipped = both_answer(site, 0)?;

    let volume: Value = serde_json::from_str(&site.remuda(&["volume", "inspect", DATA])?)?;
    let (engine, filter) = (site.fleet.lab.engine(text(&volume, "host"))?, format!("volume={DATA}"));
    let runs = || -> Result<bool> { Ok(!engine.docker(&["ps", "--quiet", "--filter", &filter])?.trim().is_empty()) };
    let id = text(&site.json(&["volume", "backup", DATA, "--limit", "500KB", "--detach"])?, "id").to_owned();
    wait_for("the replica stops", LIMIT, || Ok((!runs()?).then_some(())))?;
    site.fleet.lab.kill("server")?;
    wait_for("the replica runs again", LIMIT, || Ok(runs()?.then_some(())))?;
    site.fleet.lab.start("server")?;
    assert_eq!(site.wait_ended(&id, LIMIT)?["state"], "succeeded");

    let so_far = wait_for("the client's log is readable", LIMIT, || answers(site).map(Some))?;
    both_answer(site, so_far.lines().count())?;
    ensure!(answers(site)?.lines().skip(skipped).all(|line| line != "failed"), "a request has failed");
    Ok(())
}
