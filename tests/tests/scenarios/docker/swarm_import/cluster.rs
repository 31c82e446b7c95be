//! Three hosts that are both a fleet and a Swarm, and the stack `shop` with a database on h2.

use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use remuda_lab::image::{self, ARCHITECTURE};
use remuda_lab::{Engine, Options, wait_for};
use remuda_tests::stack::Fleet;
use serde_json::{Value, json};

/// After this, a step is stuck.
pub const LIMIT: Duration = Duration::from_secs(180);
pub const HOSTS: [&str; 3] = ["h1", "h2", "h3"];
pub const PASSWORD: &str = "correct-horse-battery";
pub const TUNNEL_PORT: u16 = 4790;

/// It holds a lock on its volume until a second after SIGTERM, and notes if another writer has that lock.
const DATABASE: &str = "mkdir /data/lock || touch /data/two-writers; trap 'sleep 1; rmdir /data/lock; exit 0' TERM; \
    echo start | tee -a /data/starts >>/scratch/starts; httpd -p 5432 -h /data";

pub struct Cluster {
    pub fleet: Fleet,
    /// In the order of [`HOSTS`]. The first is the manager.
    pub engines: Vec<Engine>,
}

/// A BusyBox service that runs `script`, and ends a second after SIGTERM.
pub fn service(script: &str) -> Value {
    let script = format!("trap 'sleep 1; exit 0' TERM; {script}; sleep 9999 & wait").replace('$', "$$");
    json!({"image": "localhost/busybox:1", "command": ["sh", "-c", script], "deploy": {"endpoint_mode": "dnsrr"}})
}

impl Cluster {
    /// `None`, and the test counts as skipped, if no engine can run.
    pub fn up(name: &str) -> Result<Option<Cluster>> {
        Cluster::of(name, &HOSTS)
    }

    /// The same with `hosts`, which must be a prefix of [`HOSTS`].
    pub fn of(name: &str, hosts: &[&str]) -> Result<Option<Cluster>> {
        let mut options = Options::new(name, hosts.len());
        options.server_args = vec!["--tunnel-port".into(), TUNNEL_PORT.to_string()];
        let Some(fleet) = Fleet::start_with_docker(options)? else { return Ok(None) };
        let layer = remuda_tests::image::busybox()?;
        let archive =
            image::single_layer(&["localhost/busybox:1"], ARCHITECTURE, &json!({"Env": ["PATH=/bin"]}), &layer)?;
        let restart = |host| {
            let engine = fleet.lab.engine(host)?.without_live_restore().with_bridge();
            engine.stop()?;
            engine.start()?;
            engine.load(&archive).map(|()| engine)
        };
        let engines = std::thread::scope(|scope| {
            let threads: Vec<_> = hosts.iter().map(|host| scope.spawn(move || restart(*host))).collect();
            threads.into_iter().map(|thread| thread.join().expect("no panic")).collect::<Result<Vec<_>>>()
        })?;
        let cluster = Cluster { fleet, engines };
        let address = &cluster.fleet.lab.host("h1")?.underlay_ip;
        cluster.docker(&["swarm", "init", "--advertise-addr", address])?;
        let token = cluster.docker(&["swarm", "join-token", "--quiet", "worker"])?;
        for (engine, host) in cluster.engines.iter().zip(HOSTS) {
            if host != "h1" {
                engine.docker(&["swarm", "join", "--token", token.trim(), address])?;
            }
            let node = engine.docker(&["info", "--format", "{{.Swarm.NodeID}}"])?;
            cluster.docker(&["node", "update", "--label-add", &format!("name={host}"), node.trim()])?;
        }
        for &host in hosts {
            wait_for("the agent has found its engine again", LIMIT, || {
                let host: Value = serde_json::from_str(&cluster.fleet.remuda(&["host", "inspect", host])?)?;
                ensure!(host["engine"].is_string(), "{host}");
                Ok(Some(()))
            })?;
        }
        Ok(Some(cluster))
    }

    pub fn docker(&self, args: &[&str]) -> Result<String> {
        self.engines[0].docker(args)
    }

    /// Deploys a stack to Swarm, and deletes its files. It can use the secret `password` and the config `motd`.
    pub fn deploy(&self, stack: &str, services: Value) -> Result<()> {
        let uses = |key: &str| services.as_object().is_some_and(|all| all.values().any(|one| one[key].is_array()));
        let mut file = json!({"version": "3.8", "services": services, "volumes": {"data": {}}});
        let mut paths = Vec::new();
        for (section, name, content) in [("secrets", "password", PASSWORD), ("configs", "motd", "costs $5\n")] {
            if uses(section) {
                paths.push(self.fleet.file(name, content)?);
                file[section] = json!({name: {"file": paths.last()}});
            }
        }
        let path = self.fleet.file("stack.yml", &file.to_string())?;
        self.docker(&["stack", "deploy", "--resolve-image", "never", "-c", &path.to_string_lossy(), stack])?;
        Ok(paths.iter().chain([&path]).try_for_each(std::fs::remove_file)?)
    }

    pub fn deploy_shop(&self, app: Value) -> Result<()> {
        let mut db = service(DATABASE);
        (db["volumes"], db["secrets"]) = (json!(["data:/data", "/scratch"]), json!(["password"]));
        db["deploy"]["placement"] = json!({"constraints": ["node.labels.name == h2"]});
        self.deploy("shop", json!({"db": db, "app": app}))
    }

    pub fn wait_for_tasks(&self, count: usize) -> Result<()> {
        wait_for(&format!("{count} tasks are running in Swarm"), LIMIT, || {
            let tasks = self.engines[0].ask("/tasks")?;
            let states: Vec<&Value> = tasks.as_array().context("a list")?.iter().map(|task| &task["Status"]).collect();
            ensure!(states.iter().filter(|status| status["State"] == "running").count() == count, "{states:?}");
            Ok(Some(()))
        })
    }

    /// The IDs of the running containers of a Swarm service on a host.
    pub fn tasks(&self, host: usize, service: &str) -> Result<Vec<String>> {
        let filter = format!("label=com.docker.swarm.service.name={service}");
        Ok(self.engines[host].docker(&["ps", "--quiet", "--filter", &filter])?.lines().map(str::to_owned).collect())
    }

    /// Runs `remuda swarm import ARGS`, and kills it once `watch` returns false for a line of its progress. Returns
    /// whether it succeeded, and its progress.
    pub fn watch(&self, args: &[&str], mut watch: impl FnMut(&str) -> Result<bool>) -> Result<(bool, String)> {
        let from = self.engines[0].url();
        let mut command = self.fleet.lab.command(&[&["swarm", "import", "--from", &from], args].concat())?;
        let (mut child, mut progress) = (command.stderr(Stdio::piped()).spawn()?, String::new());
        let begin = std::time::Instant::now();
        for line in BufReader::new(child.stderr.take().context("a pipe")?).lines() {
            let line = line?;
            println!("{:5.1} s  {line}", begin.elapsed().as_secs_f64());
            progress += &format!("{line}\n");
            let continues = watch(&line);
            if !matches!(continues, Ok(true)) {
                child.kill()?;
                child.wait()?;
                return continues.map(|_| (false, progress));
            }
        }
        Ok((child.wait()?.success(), progress))
    }

    pub fn import(&self, args: &[&str]) -> Result<()> {
        let (has_succeeded, progress) = self.watch(args, |_| Ok(true))?;
        ensure!(has_succeeded, "{progress}");
        Ok(())
    }

    /// The standard error of an import that must fail.
    pub fn rejected(&self, args: &[&str]) -> Result<String> {
        let (has_succeeded, progress) = self.watch(args, |_| Ok(true))?;
        ensure!(!has_succeeded, "it succeeded: {progress}");
        Ok(progress)
    }

    pub fn shell(&self, container: &str, script: &str) -> Result<String> {
        Ok(self.fleet.remuda(&["exec", container, "--", "sh", "-c", script])?.trim().to_owned())
    }

    /// Requires that the database runs in exactly one place, with its secret, and that both of its volumes have seen
    /// all of its `starts` and never two writers.
    pub fn require_database(&self, is_imported: bool, starts: usize) -> Result<()> {
        let script = "ls /data/two-writers 2>/dev/null; echo $(wc -l </data/starts) $(wc -l </scratch/starts) $(cat /run/secrets/password)";
        wait_for("the database has its data", Duration::from_secs(20), || {
            let ours = self.fleet.containers()?.into_iter().find(|one| one["service"] == "db");
            let found = match (is_imported, &self.tasks(1, "shop_db")?[..], ours) {
                (true, [], Some(ours)) if ours["host"] == "h2" => self.shell("shop-db-1", script)?,
                (false, [task], None) => self.engines[1].docker(&["exec", task, "sh", "-c", script])?,
                (_, tasks, ours) => anyhow::bail!("Swarm runs {tasks:?} and the fleet {ours:?}"),
            };
            ensure!(found.trim() == format!("{starts} {starts} {PASSWORD}"), "{found}");
            Ok(Some(()))
        })
    }
}
