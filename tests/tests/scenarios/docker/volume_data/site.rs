//! A fleet with the stack `shop`: a database on the volume `shop_data`, and a client on h1 that keeps adding rows.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use remuda_lab::image::{self, ARCHITECTURE};
use remuda_lab::{Engine, Options, wait_for};
use remuda_tests::share::Share;
use remuda_tests::stack::{Fleet, text};
use serde_json::{Value, json};

use super::database::Database;
use crate::docker::readiness_check;

/// After this, an operation is stuck.
pub const LIMIT: Duration = Duration::from_secs(180);
pub const VOLUME: &str = "shop_data";
/// The hosts that can run the database.
pub const DATA_HOSTS: [&str; 2] = ["h2", "h3"];

pub struct Site {
    pub fleet: Fleet,
    database: &'static Database,
    share: Share,
}

impl Site {
    /// `None`, and the test counts as skipped, if no engine can run.
    pub fn up(name: &str, database: &'static Database, servers: usize) -> Result<Option<Site>> {
        let options = Options::new(name, 3).with_servers(servers);
        let Some(fleet) = Fleet::start_with_docker(options)? else { return Ok(None) };
        let path = "PATH=/usr/lib/postgresql/15/bin:/usr/sbin:/usr/bin:/sbin:/bin";
        let config = json!({"Env": [path, "PGDATA=/data/pg", "PGHOST=/tmp", "PGUSER=postgres"]});
        let archive = image::single_layer(&["localhost/db:1"], ARCHITECTURE, &config, &database.layer()?)?;
        fleet.lab.host_names().iter().try_for_each(|host| fleet.lab.engine(host)?.load(&archive))?;
        Ok(Some(Site { fleet, database, share: Share::default() }))
    }

    /// `settings` is the volume's `x-remuda`. If `/data/linger` exists, it runs as a script at each start and stop.
    /// If `/data/fatal` exists, the database exits with 7.
    pub fn deploy(&self, settings: &Value) -> Result<()> {
        let Database { start, stop, insert, .. } = self.database;
        let linger = "test ! -e /data/linger || sh /data/linger";
        let server = format!(
            "finish() {{ {stop}; {linger}; exit 0; }}; trap finish TERM; test ! -e /data/fatal || exit 7; {linger}; {start} && touch /tmp/ready; sleep 9999 & wait"
        );
        let client =
            format!("row=0; while sleep 0.05; do row=$((row + 1)); {insert} && echo $row >>/tmp/acknowledged; done");
        let service = |script: String, constraint: &str| {
            json!({
                "image": "localhost/db:1",
                "command": ["sh", "-c", script.replace('$', "$$")],
                "deploy": {"placement": {"constraints": [constraint]}},
            })
        };
        let (mut db, mut client) = (service(server, "node.hostname != h1"), service(client, "node.hostname == h1"));
        db["volumes"] = json!(["data:/data", "log:/log"]);
        db["healthcheck"] = readiness_check();
        (db["stop_grace_period"], client["stop_grace_period"]) = (json!("60s"), json!("1s"));
        let file =
            json!({"services": {"db": db, "client": client}, "volumes": {"data": {"x-remuda": settings}, "log": {}}});
        let file = self.fleet.file("shop.yml", &file.to_string())?.display().to_string();
        self.remuda(&["up", "--timeout", "3m", "--resolve-image", "never", "-f", &file, "-s", "shop"]).map(drop)
    }

    pub fn remuda(&self, args: &[&str]) -> Result<String> {
        self.fleet.remuda(args)
    }

    pub fn json(&self, args: &[&str]) -> Result<Value> {
        Ok(serde_json::from_str(&self.remuda(&[args, &["-o", "json"]].concat())?)?)
    }

    /// The standard error of a command that must fail.
    pub fn rejected(&self, args: &[&str]) -> Result<String> {
        let output = self.fleet.lab.remuda(args)?;
        ensure!(!output.status.success(), "remuda {} succeeded", args.join(" "));
        Ok(String::from_utf8_lossy(&output.stderr).into_owned())
    }

    /// The output of a script in the database's container.
    pub fn shell(&self, script: &str) -> Result<String> {
        Ok(self.remuda(&["exec", "shop-db-1", "--", "sh", "-c", script])?.trim().to_owned())
    }

    /// Adds a directory as the target `disk`. Returns the repository and the password file.
    pub fn add_target(&self) -> Result<(String, String)> {
        let password = self.fleet.file("password", "correct horse\n")?.display().to_string();
        let repository = self.share.0.display().to_string();
        self.remuda(&["volume", "target", "add", "disk", &repository, "--password-file", &password])?;
        Ok((repository, password))
    }

    /// The message of the problem of this kind in the status.
    pub fn problem(&self, kind: &str) -> Result<Option<String>> {
        let status: Value = serde_json::from_slice(&self.fleet.lab.remuda(&["status", "-o", "json"])?.stdout)?;
        let found = status["problems"].as_array().context("no status")?.iter().find(|problem| problem["kind"] == kind);
        Ok(found.map(|problem| text(problem, "message").to_owned()))
    }

    pub fn volume(&self) -> Result<Value> {
        Ok(serde_json::from_str(&self.remuda(&["volume", "inspect", VOLUME])?)?)
    }

    /// The volume's host, and the other one that can run the database.
    pub fn hosts(&self) -> Result<(&'static str, &'static str)> {
        let [first, second] = DATA_HOSTS;
        Ok(if self.volume()?["host"] == first { (first, second) } else { (second, first) })
    }

    /// The directory of a Docker volume.
    pub fn path(&self, host: &str, volume: &str) -> Result<PathBuf> {
        let path =
            self.fleet.lab.engine(host)?.docker(&["volume", "inspect", "--format", "{{.Mountpoint}}", volume])?;
        Ok(path.trim().into())
    }

    pub fn operation(&self, id: &str) -> Result<Value> {
        let all = self.fleet.list(&["volume", "operations"])?;
        all.into_iter().find(|operation| operation["id"] == id).context("the operation is not listed")
    }

    pub fn wait_ended(&self, id: &str, limit: Duration) -> Result<Value> {
        wait_for("the operation ends", limit, || {
            let operation = self.operation(id)?;
            ensure!(operation["state"] != "running", "{operation}");
            Ok(Some(operation))
        })
    }

    /// The rows for which the client has had an acknowledgement.
    pub fn acknowledged(&self) -> Result<BTreeSet<String>> {
        let rows = self.remuda(&["exec", "shop-client-1", "--", "cat", "/tmp/acknowledged"])?;
        Ok(rows.lines().map(str::to_owned).collect())
    }

    /// Waits until the database accepts new rows, and returns all acknowledged ones.
    pub fn wait_for_writes(&self) -> Result<BTreeSet<String>> {
        let before = wait_for("the client has a row", LIMIT, || self.acknowledged().map(Some))?.len();
        wait_for(
            "the client adds rows",
            LIMIT,
            || Ok(Some(self.acknowledged()?).filter(|rows| rows.len() > before + 1)),
        )
    }

    /// The database's rows, after its integrity check.
    pub fn rows(&self) -> Result<BTreeSet<String>> {
        self.remuda(&["wait", "shop/db", "--timeout", "3m"])?;
        self.shell(self.database.check)?;
        Ok(self.shell(self.database.select)?.lines().map(str::to_owned).collect())
    }

    pub fn require_rows(&self, expected: &BTreeSet<String>) -> Result<()> {
        let missing = expected - &self.rows()?;
        ensure!(missing.is_empty(), "acknowledged rows are missing: {missing:?}");
        Ok(())
    }

    /// The ID and the restart count of the database's container.
    pub fn incarnation(&self) -> Result<String> {
        let container =
            self.fleet.containers()?.into_iter().find(|one| one["name"] == "shop-db-1").context("no database")?;
        Ok(format!("{} {} {}", text(&container, "started"), container["pid"], container["restarts"]))
    }

    /// Runs `work`, and fails if the database ran on both hosts at any time.
    pub fn with_one_writer(&mut self, work: impl FnOnce(&mut Site) -> Result<()>) -> Result<()> {
        let [first, second] = DATA_HOSTS.map(|host| self.fleet.lab.engine(host));
        let (first, second, is_over) = (first?, second?, AtomicBool::new(false));
        std::thread::scope(|scope| {
            let watch = scope.spawn(|| {
                while !is_over.load(Ordering::Relaxed) {
                    // The same container before and after, so a switch between two requests does not count.
                    let (before, other, after) = (writer(&first), writer(&second), writer(&first));
                    if before.is_some() && other.is_some() && before == after {
                        bail!("the database ran on two hosts");
                    }
                    std::thread::sleep(Duration::from_millis(100));
                }
                Ok(())
            });
            let done = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| work(self)));
            is_over.store(true, Ordering::Relaxed);
            watch.join().expect("the watch does not panic")?;
            done.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }
}

/// The ID of a running container that mounts the volume.
pub fn writer(engine: &Engine) -> Option<String> {
    let mounts =
        |one: &&Value| one["Mounts"].as_array().is_some_and(|all| all.iter().any(|mount| mount["Name"] == VOLUME));
    let running = engine.ask("/containers/json").ok()?;
    Some(text(running.as_array()?.iter().find(mounts)?, "Id").to_owned())
}

/// Creates files of every kind in the directory `sample`.
pub const SAMPLE: &str = "mkdir -m 2750 /data/sample && cd /data/sample && echo text >file && chown 1234:29 file && \
    chmod 4711 file && ln file link && ln -s /etc/shadow outside && mkfifo pipe && echo x >\"$(printf 'a\\nb \\377')\" && \
    dd if=/dev/urandom of=sparse bs=4k count=1 seek=25000 2>/dev/null && touch -d '2001-02-03 04:05:06' file";

/// Lists everything about those files that has to survive a copy.
pub fn describe_sample(volume: &std::path::Path) -> Result<String> {
    let script = "find . -printf '%p %y %m %U:%G %n %T@ %l\\n' | sort && sha256sum file sparse && test $(stat -c %b sparse) -lt 9999";
    let output = std::process::Command::new("sh").args(["-c", script]).current_dir(volume.join("sample")).output()?;
    ensure!(output.status.success(), "the sample is not sparse or incomplete: {output:?}");
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
