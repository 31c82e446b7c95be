//! Units on this host: created, started, stopped, removed, listened to; by whichever runtime each asks for.
//!
//! Reading order: [`Runtimes`] (which of them?) -> [`process`] (programs of this host, held by `remuda hold`) and
//! [`docker`] (images, run by a container engine). What they have in common: [`log`] and [`exec`], what is read from a
//! unit and said to it; [`contents`], what its secrets and configs hold. Whichever it is, a unit and its network namespace outlive the agent.

mod api_socket;
mod contents;
pub mod docker;
mod exec;
mod exit;
mod hosts;
mod interface;
mod log;
mod oom;
mod ownership;
mod past_logs;
pub mod process;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use remuda_agent_model::action::Action;
use remuda_agent_model::observed::Unit;
use remuda_api::assignment::{Blob, Container, Registry};
use tokio::sync::{mpsc, watch};

pub use self::api_socket::Relay;
use self::contents::Contents;
use self::docker::DockerRuntime;
pub use self::docker::{DockerOptions, Engine, EngineState};
pub use self::exec::{ExecInput, ExecOutput, ExecSession, NotStarted};
use self::interface::{Changes, Command, Runtime};
pub use self::interface::{RuntimeError, Tasks};
pub use self::log::{LogChunk, Stream};
pub use self::ownership::{Attachment, Probe};
use self::past_logs::{Key, PastLogs};
use self::process::ProcessRuntime;

/// Every unit of this host.
pub struct Runtimes {
    process: ProcessRuntime,
    /// None = this agent was told to use no engine.
    docker: Option<DockerRuntime>,
    contents: Contents,
    changes: Changes,
    past_logs: PastLogs,
    oom_exits: oom::OomExits,
    data_dir: PathBuf,
}

impl Runtimes {
    /// Adopts every unit there is: of `data_dir/units`, and of the engine's containers those that bear this node's id.
    pub async fn open(data_dir: &Path, docker: Option<DockerOptions>) -> Result<Runtimes, RuntimeError> {
        let (runtimes, tasks) = Self::open_with_tasks(data_dir, docker).await?;
        for (_, task) in tasks {
            tokio::spawn(task);
        }
        Ok(runtimes)
    }

    /// As [`Runtimes::open`], but the caller must run the background tasks.
    pub async fn open_with_tasks(
        data_dir: &Path,
        docker: Option<DockerOptions>,
    ) -> Result<(Runtimes, Tasks), RuntimeError> {
        let mut runtimes = Self::with_program(data_dir, Path::new("/proc/self/exe")).await?;
        let Some(options) = docker else { return Ok((runtimes, Tasks::new())) };
        let (changes, contents) = (runtimes.changes.clone(), runtimes.contents.clone());
        let past_logs = runtimes.past_logs.clone();
        let (docker, tasks) = DockerRuntime::open(data_dir, options, changes, contents, past_logs).await?;
        runtimes.docker = Some(docker);
        Ok((runtimes, tasks))
    }

    /// ... without an engine, and with another program to run as holder: for tests, which are not `remuda`.
    pub async fn with_program(data_dir: &Path, program: &Path) -> Result<Runtimes, RuntimeError> {
        let (changes, contents) = (Changes::default(), Contents::default());
        let process = ProcessRuntime::open(data_dir, program, changes.clone(), contents.clone()).await?;
        let (past_logs, data_dir) = (PastLogs::open(data_dir), data_dir.to_owned());
        Ok(Runtimes { process, docker: None, contents, changes, past_logs, oom_exits: Default::default(), data_dir })
    }

    /// The agent's data directory.
    pub fn data_dir(&self) -> &Path {
        &self.data_dir
    }

    /// What is known of every unit. One whose holder was killed is gone, and so is its namespace.
    pub async fn observe(&self) -> BTreeMap<String, Unit> {
        let units = self.units();
        self.oom_exits.note(&units);
        units
    }

    /// How many runs of a container ended in an OOM kill, and the start of the last of them in Unix milliseconds.
    pub fn oom_exits(&self, name: &str) -> (u64, u64) {
        self.oom_exits.of(name)
    }

    fn units(&self) -> BTreeMap<String, Unit> {
        let mut units = self.process.observe();
        units.extend(self.docker.iter().flat_map(Runtime::observe));
        units
    }

    /// Does `CreateUnit`, `StartUnit`, `StopUnit` or `RemoveUnit`; nothing for other actions.
    pub async fn apply(&self, action: &Action) -> Result<(), RuntimeError> {
        // The Docker runtime saves the log in its background task, because Docker can be slow.
        if let Action::RemoveUnit(name) = action
            && let Some(unit) = self.process.observe().get(name)
        {
            self.save_log(unit).await;
        }
        let Action::CreateUnit(spec) = action else {
            return match action.unit() {
                Some(name) => self.of(name).apply(action).await,
                None => Ok(()),
            };
        };
        match (spec.runtime.as_str(), &self.docker) {
            ("process", _) => self.process.apply(action).await,
            ("docker", Some(docker)) => docker.apply(action).await,
            ("docker", None) => Err(RuntimeError::new(&spec.name, NO_ENGINE)),
            (other, _) => Err(RuntimeError::new(&spec.name, format!("runtime {other} must be process or docker"))),
        }
    }

    /// The unit's network namespace, as long as its holder lives. Units in the host's own have none.
    pub fn namespace(&self, name: &str) -> Option<PathBuf> {
        self.of(name).namespace(name)
    }

    /// Whether the unit's address is in its namespace: the kernel lists it among the local ones. That takes far longer
    /// than all else that is observed of a unit, so it is asked apart.
    pub fn is_plugged(&self, unit: &Unit) -> bool {
        let (Some(ip), Some(namespace)) = (unit.ip, self.namespace(&unit.name)) else { return false };
        // From /proc/PID/ns/net.
        let table = std::fs::read_to_string(namespace.with_file_name("../net/fib_trie")).unwrap_or_default();
        table.lines().any(|line| line.trim_start().strip_prefix("|-- ") == Some(&ip.to_string()))
    }

    /// A number that grows whenever any unit changes.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.changes.0.subscribe()
    }

    /// The last `tail` lines (0 = all kept), then new ones while `follow` and anybody listens.
    pub async fn logs(&self, name: &str, follow: bool, tail: u32) -> Result<mpsc::Receiver<LogChunk>, RuntimeError> {
        match self.of(name).logs(name, follow, tail).await {
            // A finished container may have been pruned.
            Err(error) => self.past_logs.read_assigned(name, tail).await.ok_or(error),
            log => log,
        }
    }

    /// The last `tail` lines (0 = all saved) of a removed container. The log is empty if none is saved.
    pub async fn past_logs(
        &self,
        name: &str,
        endpoint_id: u32,
        spec_revision: u64,
        tail: u32,
    ) -> Result<mpsc::Receiver<LogChunk>, RuntimeError> {
        let log = self.past_logs.read(name, endpoint_id, spec_revision, tail).await;
        log.map_err(|error| RuntimeError::new(name, format!("read the saved log: {error}")))
    }

    /// Saves the end of a container's log, so that it outlives the container. `RemoveUnit` does this by itself.
    pub async fn save_log(&self, unit: &Unit) {
        let open = async { self.of(&unit.name).logs(&unit.name, false, past_logs::LINES_MAX).await.ok() };
        self.past_logs.save(Key::of_unit(unit), open).await;
    }

    /// Sets the containers that are assigned to this host. Only their logs are saved when they are removed.
    pub fn assign(&self, containers: &[Container]) {
        self.past_logs.assign(containers, &self.units().values().map(Key::of_unit).collect());
    }

    /// Deletes the saved logs of every service for which `exists(stack, service)` is false.
    pub fn retain_past_logs(&self, exists: impl Fn(&str, &str) -> bool) {
        self.past_logs.retain(exists);
    }

    /// Runs a command in a running unit; `terminal` is (rows, columns).
    pub async fn exec(
        &self,
        name: &str,
        argv: &[String],
        terminal: Option<(u16, u16)>,
    ) -> Result<ExecSession, RuntimeError> {
        self.exec_with(name, argv, terminal, None).await
    }

    /// Like [`Self::exec`], with another user, directory or variables.
    pub async fn exec_with(
        &self,
        name: &str,
        argv: &[String],
        terminal: Option<(u16, u16)>,
        settings: Option<&remuda_api::link::ExecSettings>,
    ) -> Result<ExecSession, RuntimeError> {
        if settings.is_some() && !self.docker.as_ref().is_some_and(|docker| docker.holds(name)) {
            return Err(RuntimeError::new(name, "only Docker can set the user, directory or variables of a command"));
        }
        let command = Command { argv, terminal, is_check: false, settings };
        self.of(name).exec(name, command).await.map_err(|error| RuntimeError::new(name, error.reason()))
    }

    /// ... without input, and kills it with all it started when its output is dropped or the command ends: for health.
    pub async fn check(&self, name: &str, argv: &[String]) -> Result<mpsc::Receiver<ExecOutput>, NotStarted> {
        let command = Command { argv, terminal: None, is_check: true, settings: None };
        Ok(self.of(name).exec(name, command).await?.output)
    }

    /// Who this host is to registries of images, from now on.
    pub fn log_in(&self, registries: &[Registry]) {
        self.docker.iter().for_each(|docker| docker.log_in(registries));
    }

    /// Sets how requests to the containers' read-only Docker sockets reach the server. Only the first call counts.
    pub fn relay_docker_api(&self, relay: Relay) {
        if let Some(docker) = &self.docker {
            docker.sockets().relay_through(relay);
        }
    }

    /// The images of the container engine, if this agent uses one.
    pub fn images(&self) -> Option<docker::Images> {
        self.docker.as_ref().map(DockerRuntime::images)
    }

    /// The volumes of the container engine, if this agent uses one.
    pub fn storage(&self) -> Option<docker::Storage> {
        self.docker.as_ref().map(DockerRuntime::storage)
    }

    /// The Swarm tasks of the container engine, if this agent uses one.
    pub fn swarm(&self) -> Option<docker::Swarm> {
        self.docker.as_ref().map(DockerRuntime::swarm)
    }

    /// Whether a pause for a copy explains the failure of a health check that ran in this period of Unix milliseconds.
    pub fn was_paused(&self, name: &str, from_ms: u64, to_ms: u64) -> bool {
        self.docker.as_ref().is_some_and(|docker| docker.was_paused(name, from_ms, to_ms))
    }

    /// What secrets and configs of this host's units hold, from now on.
    pub fn learn(&self, blobs: &[Blob]) {
        let changed = self.contents.learn(blobs);
        if !changed.is_empty() {
            self.process.refresh_files(&changed);
            self.docker.iter().for_each(|docker| docker.refresh_files(&changed));
        }
    }

    /// Sets which volumes are protected from pruning and which are retired. With None, every volume stays as it is.
    pub fn keep_volumes(&self, kept: Option<&remuda_api::link::KeptVolumes>) {
        self.docker.iter().for_each(|docker| docker.keep_volumes(kept));
    }

    /// Sets the sources that are inspected for data besides those of this host's containers.
    pub fn watch_sources(&self, sources: Option<&remuda_api::link::WatchedSources>) {
        self.docker.iter().for_each(|docker| docker.watch_sources(sources.cloned().unwrap_or_default()));
    }

    /// Removes a volume of the container engine's; one that is not there is removed already.
    pub async fn remove_volume(&self, name: &str) -> Result<(), RuntimeError> {
        match &self.docker {
            Some(docker) => docker.remove_volume(name).await,
            None => Err(RuntimeError::new(name, NO_ENGINE)),
        }
    }

    /// What keeps units from being stopped and removed now, in words.
    pub fn trouble(&self) -> Option<String> {
        self.docker.as_ref().and_then(DockerRuntime::trouble)
    }

    /// Removes what is no unit's: done last, when this host leaves the fleet.
    pub async fn leave(&self) -> Result<(), RuntimeError> {
        match &self.docker {
            Some(docker) => docker.leave().await,
            None => Ok(()),
        }
    }

    fn of(&self, name: &str) -> &dyn Runtime {
        match &self.docker {
            Some(docker) if docker.holds(name) => docker,
            _ => &self.process,
        }
    }
}

/// Said of what only an engine can do, where there is none.
const NO_ENGINE: &str =
    "no container engine is running on this host: install Docker 20.10 or newer, or set its socket with --docker";
