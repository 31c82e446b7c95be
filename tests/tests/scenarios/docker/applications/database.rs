//! A database keeps its data through every command, has one writer, and never starts silently on the wrong data.

use anyhow::{Context, Result, ensure};
use remuda_lab::image::{self, ARCHITECTURE};
use remuda_lab::{debian, wait_for};
use remuda_tests::stack::{Fleet, text};
use serde_json::{Value, json};

use super::support::{LIMIT, shell};
use crate::docker::readiness_check;

/// Shell commands for a program that stores rows below `/data`, which its image declares as a `VOLUME`.
struct Database {
    start: &'static str,
    stop: &'static str,
    /// `ROW` stands for the value.
    insert: &'static str,
    select: &'static str,
}

const FILES: Database =
    Database { start: "touch /data/rows", stop: "true", insert: "echo ROW >>/data/rows", select: "cat /data/rows" };

const POSTGRES: Database = Database {
    start: "install -d -o postgres -m 700 /data/pg; \
            test -e /data/pg/PG_VERSION || runuser -u postgres -- initdb --no-locale --no-sync -A trust; \
            runuser -u postgres -- pg_ctl --wait -o '-k /tmp' start && psql -c 'CREATE TABLE IF NOT EXISTS t (v text)'",
    stop: "runuser -u postgres -- pg_ctl --wait --mode fast stop",
    insert: "psql -c \"INSERT INTO t VALUES ('ROW')\"",
    select: "psql -At -c 'SELECT v FROM t ORDER BY v'",
};

#[test]
fn a_database_of_files_keeps_its_rows() -> Result<()> {
    run("files", &FILES, &remuda_tests::image::busybox()?)
}

#[test]
#[ignore = "needs --full"]
fn postgresql_keeps_its_rows() -> Result<()> {
    let unused = ["./usr/share/doc", "./usr/share/locale", "./usr/share/man", "./var/cache/apt", "./var/lib"];
    run("postgres", &POSTGRES, &debian::archive(&debian::POSTGRES.cached()?, &unused)?)
}

fn run(name: &str, database: &Database, layer: &[u8]) -> Result<()> {
    let Some(fleet) = Fleet::with_docker(name, 2)? else { return Ok(()) };
    let path = "PATH=/usr/lib/postgresql/15/bin:/usr/sbin:/usr/bin:/sbin:/bin";
    let config = json!({"Env": [path, "PGDATA=/data/pg", "PGHOST=/tmp", "PGUSER=postgres"], "Volumes": {"/data": {}}});
    let archive = image::single_layer(&["localhost/db:1"], ARCHITECTURE, &config, layer)?;
    ["h1", "h2"].iter().try_for_each(|host| fleet.lab.engine(host)?.load(&archive))?;
    let site = Site { fleet, database };
    an_anonymous_volume_outlives_its_containers(&site)?;
    a_bind_source_keeps_its_replica_until_it_is_abandoned(&site)?;
    a_renamed_service_is_the_only_writer(&site)?;
    existing_data_is_found_and_an_old_copy_is_not_used(&site)
}

struct Site<'a> {
    fleet: Fleet,
    database: &'a Database,
}

impl Site<'_> {
    /// Writes a Compose file with one service that has these additional keys. A second writer leaves `/data/overlap`.
    fn file(&self, service: &str, mut keys: Value) -> Result<String> {
        let Database { start, stop, .. } = self.database;
        let script = format!(
            "mkdir /data/lock || touch /data/overlap; trap \"{stop}; sleep $${{LINGER:-0}}; rmdir /data/lock; exit\" TERM; \
             {start} && touch /tmp/ready; sleep 3600 & wait"
        );
        (keys["image"], keys["command"]) = (json!("localhost/db:1"), json!(["sh", "-c", script]));
        keys["healthcheck"] = readiness_check();
        keys["stop_grace_period"] = json!("60s");
        let file = json!({"services": {service: keys}, "volumes": {"data": {}}});
        Ok(self.fleet.file("db.yml", &file.to_string())?.display().to_string())
    }

    /// Runs a command, and returns whether it succeeded and its standard error.
    fn remuda(&self, args: &[&str]) -> Result<(bool, String)> {
        let output = self.fleet.lab.remuda(args)?;
        Ok((output.status.success(), String::from_utf8_lossy(&output.stderr).into_owned()))
    }

    /// The output of a command, whatever its exit code.
    fn stdout(&self, args: &[&str]) -> Result<String> {
        Ok(String::from_utf8_lossy(&self.fleet.lab.remuda(args)?.stdout).into_owned())
    }

    /// Returns the warnings.
    fn up(&self, stack: &str, service: &str, keys: Value) -> Result<String> {
        let file = self.file(service, keys)?;
        let (is_up, stderr) =
            self.remuda(&["up", "--prune", "--timeout", "3m", "--resolve-image", "never", "-f", &file, "-s", stack])?;
        ensure!(is_up, "{stderr}");
        Ok(stderr)
    }

    fn insert(&self, container: &str, row: &str) -> Result<()> {
        shell(&self.fleet, container, &self.database.insert.replace("ROW", row)).map(drop)
    }

    fn rows(&self, container: &str) -> Result<String> {
        shell(&self.fleet, container, &format!("test ! -e /data/overlap && {}", self.database.select))
    }

    fn docker(&self, host: &str, args: &[&str]) -> Result<String> {
        Ok(self.fleet.lab.engine(host)?.docker(args)?.trim().to_owned())
    }

    fn stop_and_prune(&self, service: &str) -> Result<()> {
        self.fleet.remuda(&["stop", service])?;
        ["h1", "h2"].iter().try_for_each(|host| self.docker(host, &["volume", "prune", "--force"]).map(drop))
    }

    /// Copies `shop_data` from h1 to a new volume on h2.
    fn copy_to_h2(&self, volume: &str) -> Result<()> {
        self.docker("h2", &["volume", "create", volume])?;
        let path = |host, name| self.docker(host, &["volume", "inspect", "--format", "{{.Mountpoint}}/.", name]);
        let copied = std::process::Command::new("cp")
            .arg("-a")
            .args([path("h1", "shop_data")?, path("h2", volume)?])
            .status()?;
        ensure!(copied.success(), "cp failed");
        Ok(())
    }
}

fn on(host: &str) -> Value {
    json!({"placement": {"constraints": [format!("node.hostname == {host}")]}})
}

fn an_anonymous_volume_outlives_its_containers(site: &Site) -> Result<()> {
    let warnings = site.up("own", "db", json!({"deploy": on("h2")}))?;
    assert!(warnings.contains("no mount covers the image's VOLUME /data"), "{warnings}");
    site.insert("own-db-1", "a")?;
    // Without its volume, the container would now go to h1, and start beside the old one.
    let start_first = json!({"update_config": {"order": "start-first", "monitor": "1ms"}});
    site.up("own", "db", json!({"environment": {"V": "2"}, "deploy": start_first}))?;
    site.fleet.remuda(&["restart", "own/db", "--timeout", "3m"])?;
    site.stop_and_prune("own/db")?;
    site.fleet.remuda(&["start", "own/db", "--timeout", "3m"])?;
    assert_eq!(site.rows("own-db-1")?, "a");

    let volume = site.docker("h2", &["volume", "ls", "--quiet"])?;
    let moved = site.file("db", json!({"deploy": on("h1")}))?;
    let (_, plan) = site.remuda(&["up", "--plan", "--resolve-image", "never", "-f", &moved, "-s", "own"])?;
    assert!(
        plan.contains(&format!("/data: h2 keeps the data for at least 7 days, in the Docker volume {volume}")),
        "{plan}"
    );
    site.fleet.remuda(&["down", "own"])?;
    site.up("own", "db", json!({"deploy": on("h2")}))?;
    assert_eq!(site.rows("own-db-1")?, "", "as in Compose, `down` ends the use of an anonymous volume");
    site.docker("h2", &["volume", "prune", "--force"])?;
    site.docker("h2", &["volume", "inspect", &volume])?;
    let is_reported = || Ok::<_, anyhow::Error>(site.stdout(&["status", "-o", "json"])?.contains(&volume));
    wait_for("the status names the volume that stayed behind", LIMIT, || Ok(is_reported()?.then_some(())))?;
    site.fleet.remuda(&["volume", "abandon", "own/db", "h2"])?;
    assert!(!is_reported()?);
    site.fleet.remuda(&["down", "--detach", "own"]).map(drop)
}

fn a_bind_source_keeps_its_replica_until_it_is_abandoned(site: &Site) -> Result<()> {
    let fleet = &site.fleet;
    // The lab's hosts share all directories except /run.
    let disk = fleet.file("disk", "")?.with_file_name("own-disk");
    std::os::unix::fs::symlink("/run", &disk)?;
    let volumes = [format!("{}/db:/data", disk.display())];
    site.up("dir", "db", json!({"volumes": volumes, "deploy": on("h2")}))?;
    site.insert("dir-db-1", "a")?;
    site.up("dir", "db", json!({"volumes": volumes, "deploy": {"placement": {"max_replicas_per_node": 1}}}))?;
    let advice = "remuda volume abandon dir/db h2";
    wait_for("the plan of a drain names the data", LIMIT, || {
        Ok(site.stdout(&["host", "drain", "h2", "--plan", "-o", "json"])?.contains(advice).then_some(()))
    })?;
    an_added_replica_waits_for_its_directory(site)?;
    fleet.remuda(&["down", "dir"])?;
    site.up("dir", "db", json!({"volumes": volumes}))?;
    assert_eq!(site.rows("dir-db-1")?, "a");

    let moved = site.file("db", json!({"volumes": volumes, "deploy": on("h1")}))?;
    fleet.remuda(&["up", "--detach", "--resolve-image", "never", "-f", &moved, "-s", "dir"])?;
    fleet.wait("the replacement waits", |all| {
        all.iter().any(|one| text(one, "reason").contains(advice)).then_some(())
    })?;
    fleet.remuda(&["volume", "abandon", "dir/db", "h2"])?;
    let has_moved = |one: &Value| one["stack"] == "dir" && one["host"] == "h1" && one["state"] == "running";
    fleet.wait("the replacement runs on h1", |all| all.iter().any(has_moved).then_some(()))?;
    fleet.remuda(&["down", "--detach", "dir"]).map(drop)
}

/// `dir/db` has its data in `/run/db` on h2, which takes no second replica.
fn an_added_replica_waits_for_its_directory(site: &Site) -> Result<()> {
    let fleet = &site.fleet;
    fleet.remuda(&["scale", "--detach", "dir/db=2"])?;
    let is_waiting = |one: &Value| text(one, "reason").contains("another replica has data in");
    fleet.wait("the added replica waits", |all| all.iter().any(is_waiting).then_some(()))?;
    // Only its engine sees a host's /run. The command fails if the directory has been created already.
    let mkdir =
        ["run", "--rm", "--network=none", "--volume=/run:/host", "localhost/db:1", "sh", "-c", "mkdir /host/db"];
    site.docker("h1", &mkdir)?;
    fleet.remuda(&["wait", "dir/db", "--timeout", "3m"])?;
    assert_eq!((site.rows("dir-db-1")?.as_str(), site.rows("dir-db-2")?.as_str()), ("a", ""));
    // Until it is recorded, the directory would count as a copy of the first replica's.
    wait_for("the data of the added replica is recorded", LIMIT, || {
        let plan = site.stdout(&["host", "drain", "h1", "--plan", "-o", "json"])?;
        Ok(plan.contains("remuda volume abandon dir/db h1").then_some(()))
    })
}

fn a_renamed_service_is_the_only_writer(site: &Site) -> Result<()> {
    site.up("shop", "old", json!({"volumes": ["data:/data"], "environment": {"LINGER": "4"}, "deploy": on("h1")}))?;
    site.insert("shop-old-1", "v1")?;
    site.up("shop", "db", json!({"volumes": ["data:/data"]}))?;
    assert_eq!(site.rows("shop-db-1")?, "v1");
    site.stop_and_prune("shop/db")
}

fn existing_data_is_found_and_an_old_copy_is_not_used(site: &Site) -> Result<()> {
    let fleet = &site.fleet;
    let missing = fleet.file("disk", "")?.with_file_name("not-mounted");
    let file = site.file("db", json!({"volumes": [format!("{}:/data", missing.display())]}))?;
    fleet.remuda(&["stack", "deploy", "--detach", "--resolve-image", "never", "-c", &file, "bind"])?;
    ["swarm_data", "shop_data"].iter().try_for_each(|volume| site.copy_to_h2(volume))?;
    wait_for("h2 reports the volumes", LIMIT, || fleet.remuda(&["volume", "adopt", "shop_data", "h2"]).map(Some))?;
    let is_rejected = |container: &Value| text(container, "reason").contains("bind source path does not exist");
    fleet.wait("the bind mount is rejected", |all| all.iter().any(is_rejected).then_some(()))?;
    assert!(!missing.exists());
    fleet.remuda(&["down", "bind"])?;

    fleet.remuda(&["start", "shop/db", "--timeout", "3m"])?;
    let warnings = site.up("swarm", "db", json!({"volumes": ["data:/data"]}))?;
    assert!(warnings.contains("remuda volume adopt swarm_data h2"), "{warnings}");
    assert_eq!((site.rows("swarm-db-1")?.as_str(), site.rows("shop-db-1")?.as_str()), ("v1", "v1"));

    let _cut = fleet.lab.cut_off(&["h2"])?;
    wait_for("the host of shop_data is down", LIMIT, || {
        Ok(fleet.remuda(&["volume", "inspect", "shop_data"])?.contains("host-down").then_some(()))
    })?;
    let (is_removed, why) = site.remuda(&["volume", "rm", "--force-move", "shop_data"])?;
    assert!(!is_removed && why.contains("h1 has another volume named shop_data"), "{why}");
    wait_for("the old copy is deleted", LIMIT, || site.docker("h1", &["volume", "rm", "shop_data"]).map(Some))?;
    wait_for("the data is abandoned", LIMIT, || {
        fleet.remuda(&["volume", "rm", "--force-move", "shop_data"]).map(Some)
    })?;
    fleet.remuda(&["wait", "shop/db", "--timeout", "3m"]).context("the database starts on h1")?;
    assert_eq!(site.rows("shop-db-1")?, "");
    Ok(())
}
