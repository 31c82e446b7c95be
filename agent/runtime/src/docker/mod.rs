//! Runtime `docker`: images, run by a container engine (Docker 20.10 or newer).
//!
//! Most units are one container, which waits behind a [`gate`] until its network is connected. The others, and those of
//! earlier releases, are two: a holder, from an image of ours ([`hold_image`]) whose program only pauses, owns the
//! network namespace from before the first process until after the last; the unit's own joins that. Both bear labels
//! that say what they were made for ([`labels`]), so that any agent of this fleet's node finds them again. Containers
//! without them are never touched. The engine restarts nothing: that is for the plan.
//!
//! Reading order: [`DockerRuntime`] -> [`mod@engine`] (how it is asked) -> [`watch`] (what is) with [`container`], [`record`]
//! and [`table`] (how that is known), [`kept`] -> [`work`] (one task per unit): [`create`] with [`body`], [`mounts`],
//! [`volumes`], [`files`], [`images_of_unit`] with [`images`]; [`end`] -> [`streams`] (logs and commands), [`image_health`].

mod body;
mod container;
mod create;
mod data_sources;
mod drill;
mod end;
mod engine;
mod files;
mod gate;
mod hold_image;
mod image_health;
mod images;
mod images_of_unit;
mod kept;
mod labels;
mod layout;
pub mod leftovers;
mod logging;
mod mounts;
mod pauses;
mod pre_start;
mod record;
mod removals;
mod retention;
mod shared;
mod state;
mod storage;
mod streams;
mod suspension;
mod swarm;
mod table;
#[cfg(test)]
mod tests;
mod trouble;
mod volume_inventory;
mod volumes;
mod watch;
mod work;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use remuda_agent_model::action::{Action, UnitSpec};
use remuda_agent_model::observed::Unit;
use remuda_api::assignment::Registry;

pub use self::drill::DrillContainer;
pub use self::engine::{Engine, EngineError, EngineState};
use self::hold_image::HoldImage;
pub use self::images::{ImageRequest, ImageSource, Images, Needed};
pub use self::layout::ImageStore;
use self::record::{Record, WorkKind};
pub use self::retention::{leftover_keepers, remove_keeper};
pub use self::shared::DockerOptions;
use self::shared::{Job, Shared};
use self::state::Kept;
pub use self::storage::{ContainerInfo, Storage, VolumeInfo};
use self::streams::{exec, logs};
pub use self::suspension::Suspension;
pub use self::swarm::{Forwarder, Swarm};
use self::table::Table;
#[cfg(test)]
pub(super) use self::tests::spec as test_spec;
use super::contents::Contents;
use super::exec::{ExecSession, NotStarted};
use super::interface::{Changes, Command, Log, Runtime, RuntimeError, Tasks};
use super::past_logs::PastLogs;

/// A command can meet the pauses of a backup, a standby copy and an export in a row.
const EXEC_RETRIES_MAX: usize = 3;

/// How long a starting agent waits for an engine that answers to tell of every container.
const ADOPTION_LIMIT: Duration = Duration::from_secs(30);

/// Every unit of this host that an engine runs.
pub(super) struct DockerRuntime {
    shared: Arc<Shared>,
}

impl Runtime for DockerRuntime {
    fn holds(&self, name: &str) -> bool {
        self.shared.table.holds(name)
    }

    /// While the engine does not answer, units are as it told last, as far as the kernel does not know better.
    fn observe(&self) -> BTreeMap<String, Unit> {
        let problem = self.shared.engine.state().borrow().problem.clone();
        let is_seen = problem.is_none() && self.shared.is_seen.load(Ordering::Acquire);
        let now = |record: Record| if is_seen { record } else { record.seen_without_engine(problem.as_deref()) };
        self.shared.table.all().into_iter().map(|record| (record.spec.name.clone(), now(record).observed())).collect()
    }

    fn apply<'a>(&'a self, action: &'a Action) -> BoxFuture<'a, Result<(), RuntimeError>> {
        futures::future::ready(self.begin(action)).boxed()
    }

    fn namespace(&self, name: &str) -> Option<PathBuf> {
        self.shared.table.get(name)?.namespace()
    }

    fn logs<'a>(&'a self, name: &'a str, follow: bool, tail: u32) -> BoxFuture<'a, Result<Log, RuntimeError>> {
        async move {
            let read = logs::read(&self.shared.engine, &self.container(name)?, follow, tail).await;
            read.map_err(|reason| RuntimeError::new(name, reason))
        }
        .boxed()
    }

    fn exec<'a>(&'a self, name: &'a str, command: Command<'a>) -> BoxFuture<'a, Result<ExecSession, NotStarted>> {
        async move {
            let id = self.container(name).map_err(|error| NotStarted::NotAsked(error.reason().to_owned()))?;
            for _ in 0..EXEC_RETRIES_MAX {
                let began_ms = remuda_sys::clock::now_ms();
                let opened = exec::open(&self.shared.engine, &id, command).await;
                // The engine rejects a command for a frozen container. It has not run, so it can be repeated.
                let is_rejected = !command.is_check && matches!(opened, Err(NotStarted::Refused(_)));
                if !is_rejected || !self.shared.pauses.wait_for_end(name, began_ms).await {
                    return opened;
                }
            }
            exec::open(&self.shared.engine, &id, command).await
        }
        .boxed()
    }
}

impl DockerRuntime {
    /// Adopts every container that bears this node's id, as the engine tells of them now, or as it last did.
    pub(super) async fn open(
        data_dir: &Path,
        options: DockerOptions,
        changes: Changes,
        contents: Contents,
        past_logs: PastLogs,
    ) -> Result<(DockerRuntime, Tasks), RuntimeError> {
        let kept = Kept::at(data_dir);
        let known = kept.load();
        let shared = Arc::new(Shared::new(options, Table::new(changes), kept, contents, past_logs));
        shared.table.remember(known.records());
        if shared.engine.state().borrow().is_there() {
            match tokio::time::timeout(ADOPTION_LIMIT, shared.list()).await {
                // Before any task can delete the copy that a leftover drill writes to.
                Ok(Ok(())) => drill::sweep(&shared).await,
                Ok(Err(error)) => shared.engine.lost(&error),
                Err(_) => tracing::warn!("Docker is slow to list containers; continuing with the cached list"),
            }
        }
        suspension::finish_stops(&shared);
        let tasks = vec![
            ("Docker drill cleanup", drill::watch(shared.clone()).boxed()),
            ("Docker events", watch::watch(shared.clone()).boxed()),
            ("Docker container cache", kept::keep(shared.clone()).boxed()),
            ("Docker volume inventory", volume_inventory::watch(shared.clone()).boxed()),
            ("Docker data sources", data_sources::watch(shared.clone()).boxed()),
        ];
        Ok((DockerRuntime { shared }, tasks))
    }

    pub(super) fn log_in(&self, registries: &[Registry]) {
        self.shared.images.log_in(registries);
    }

    pub(super) fn sockets(&self) -> &crate::api_socket::Sockets {
        &self.shared.sockets
    }

    pub(super) fn images(&self) -> Images {
        self.shared.images.clone()
    }

    pub(super) fn storage(&self) -> Storage {
        Storage(self.shared.clone())
    }

    pub(super) fn swarm(&self) -> Swarm {
        Swarm(self.shared.clone())
    }

    pub(super) fn was_paused(&self, name: &str, from_ms: u64, to_ms: u64) -> bool {
        self.shared.pauses.explain_failure(name, from_ms, to_ms)
    }

    pub(super) fn keep_volumes(&self, kept: Option<&remuda_api::link::KeptVolumes>) {
        self.shared.keep_volumes(kept);
    }

    pub(super) fn watch_sources(&self, sources: remuda_api::link::WatchedSources) {
        self.shared.watched_sources.send_if_modified(|stored| std::mem::replace(stored, sources) != *stored);
    }

    pub(super) async fn remove_volume(&self, name: &str) -> Result<(), RuntimeError> {
        let removed = self.shared.remove_kept_volume(name).await;
        removed.map_err(|error| RuntimeError::new(name, error.to_string()))
    }

    /// Containers are gone by now, by the plan; volumes stay.
    pub(super) async fn leave(&self) -> Result<(), RuntimeError> {
        let state = self.shared.engine.state().borrow().clone();
        let released = self.shared.release_volumes(state.is_there()).await;
        released.map_err(|error| RuntimeError::new("volume keepers", error.to_string()))?;
        if state.is_there() {
            drill::cleanup::remove_all(&self.shared.engine, &self.shared.owner).await;
            self.shared.images.leave().await;
            let removed = HoldImage::remove(&self.shared.engine).await;
            removed.map_err(|error| RuntimeError::new(HoldImage::name(), error.to_string()))?;
        }
        self.shared.kept.forget();
        Ok(())
    }

    /// The engine does not answer, and has containers of ours; or it does not remove one.
    pub(super) fn trouble(&self) -> Option<String> {
        let records = self.shared.table.all();
        match self.shared.engine.state().borrow().problem.clone() {
            Some(problem) => {
                let count = records.len();
                (count > 0).then(|| format!("{problem}; {count} containers on this host are affected"))
            }
            None => records.iter().find_map(|record| {
                let about = end::removal_of(&record.spec.name);
                Some(format!("{about}: {}", self.shared.problems.get(&about)?))
            }),
        }
    }

    /// Begins the work; what comes of it is observed.
    fn begin(&self, action: &Action) -> Result<(), RuntimeError> {
        match action {
            Action::CreateUnit(spec) => self.create(spec),
            Action::StartUnit(name) => {
                let record = self.record(name)?;
                let lives = record.unit.as_ref().is_some_and(|unit| unit.lives() && !unit.is_waiting);
                // One that has just ended is seen to have before who stopped it is done.
                let is_free = record.work.as_ref().is_none_or(|work| work.kind == WorkKind::Stopping);
                if is_free && !lives && record.unit.as_ref().is_some_and(|unit| unit.is_waiting) {
                    self.shared.begin(&record.spec, WorkKind::Starting, Job::release);
                } else if is_free && !lives {
                    self.shared.begin(&record.spec, WorkKind::Starting, Job::start);
                }
                Ok(())
            }
            Action::StopUnit { name, signal, grace_ms } => {
                let record = self.record(name)?;
                let (signal, grace) = (signal.clone(), Duration::from_millis(*grace_ms));
                if record.work.is_none() && record.is_running() {
                    self.shared.begin(&record.spec, WorkKind::Stopping, |job| job.stop(signal, grace));
                } else {
                    self.shared.table.update(name, Record::cancel_resumption);
                }
                Ok(())
            }
            Action::RemoveUnit(name) => {
                let Ok(record) = self.record(name) else { return Ok(()) };
                if record.work.is_none_or(|work| work.kind != WorkKind::Removing) {
                    self.shared.begin(&record.spec, WorkKind::Removing, Job::remove);
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn create(&self, spec: &UnitSpec) -> Result<(), RuntimeError> {
        let refuse = |reason: &str| Err(RuntimeError::new(&spec.name, reason));
        if !matches!(spec.network_mode.as_str(), "managed" | "host" | "none" | "shared") {
            return refuse(&format!("network mode {} must be managed, host, none or shared", spec.network_mode));
        }
        if spec.network_mode == "shared" && self.shared.table.get(&spec.beside).is_none() {
            return refuse(&format!(
                "cannot share the network of {}, which does not run in Docker: use the same runtime for both services",
                spec.beside
            ));
        }
        match self.shared.table.get(&spec.name) {
            Some(held) if held.work.is_some() => return Ok(()),
            Some(held) if held.spec.spec_revision != spec.spec_revision => {
                return refuse("another revision of this container must be removed first");
            }
            _ => {}
        }
        self.shared.begin(&Arc::new(spec.clone()), WorkKind::Creating, Job::create);
        Ok(())
    }

    fn record(&self, name: &str) -> Result<Record, RuntimeError> {
        self.shared.table.get(name).ok_or_else(|| RuntimeError::new(name, "no such container on this host"))
    }

    /// The engine's id of the unit's own container.
    fn container(&self, name: &str) -> Result<String, RuntimeError> {
        let unit = self.record(name)?.unit;
        unit.map(|unit| unit.id).ok_or_else(|| RuntimeError::new(name, "the container has not been created yet"))
    }
}

/// The engine at `socket`, greeted once; what an agent before knew of it is in `data_dir`. None = none is to be used.
pub async fn engine(data_dir: &Path, socket: Option<&Path>) -> Option<Engine> {
    let engine = Engine::at(socket?, &Kept::at(data_dir).load().engine);
    // One that does not answer yet is greeted again later.
    let _ = engine.greet().await;
    Some(engine)
}
