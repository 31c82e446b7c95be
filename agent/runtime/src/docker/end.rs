//! Starting, stopping and removing a unit that is there.

use std::time::{Duration, Instant};

use bollard::query_parameters::{KillContainerOptions, RemoveContainerOptions};
use remuda_sys::problems::Problems;

use super::container::Container;
use super::engine::EngineError;
use super::labels::Role;
use super::record::Record;
use super::shared::{Job, Shared};
use super::streams::logs;
use super::trouble::Trouble;
use super::work::RETRY;
use crate::past_logs::{Key, LINES_MAX};

/// The kernel may need a moment for large units; then they are killed again.
const KILL_AGAIN: Duration = Duration::from_secs(10);

impl Job {
    pub(super) async fn start(self) -> Result<(), Trouble> {
        // The start after a suspension is no restart.
        let unit = self.record().filter(|record| record.suspended.is_none()).and_then(|record| record.unit);
        let has_run = unit.is_some_and(|unit| unit.started_ms != 0);
        self.when_there(|job| job.start_once(has_run)).await
    }

    /// Starts the application behind a gate that waits.
    pub(super) async fn release(self) -> Result<(), Trouble> {
        let Some(unit) = self.record().and_then(|record| record.unit) else { return Ok(()) };
        self.open_gate(&unit).await
    }

    async fn start_once(self, has_run: bool) -> Result<(), Trouble> {
        let name = &self.spec.name;
        self.place_files().await?;
        self.require_bind_sources().await?;
        match self.record().and_then(|record| record.unit).filter(|unit| unit.has_gate) {
            Some(unit) if unit.lives() => return Ok(()),
            Some(unit) => self.place_gate(unit.id).await?,
            None => {}
        }
        if let Some(unit) = self.record().and_then(|record| record.unit).filter(|unit| unit.started_ms == 0) {
            self.run_pre_start(&unit).await?;
        }
        let _place = self.shared.place().await;
        let unit = self.record().and_then(|record| record.unit);
        let unit = unit.ok_or_else(|| Trouble::new("the container was removed outside Remuda"))?;
        let id = unit.id.as_str();
        let started = self.shared.change(|docker| async move { docker.start_container(id, None).await }).await;
        // What a failed start left is seen too.
        let looked = self.shared.look(id).await;
        started.map_err(Trouble::of("start"))?;
        looked.map_err(Trouble::of("inspect the container"))?;
        if has_run {
            self.shared.table.update(name, |record| record.restarts += 1);
        }
        // What remains is removed with the unit.
        let _ = self.remove_pre_start(true).await;
        Ok(())
    }

    /// Signals until it has ended: SIGKILL when the grace time is over, also if the engine does not know the signal.
    pub(super) async fn stop(self, signal: String, grace: Duration) -> Result<(), Trouble> {
        let own = self.record().and_then(|record| record.unit).map(|unit| unit.stop_signal).unwrap_or_default();
        let signal = [signal, own, "SIGTERM".into()].into_iter().find(|signal| !signal.is_empty()).unwrap_or_default();
        let grace_over = Instant::now() + grace;
        let problem = JobProblem { problems: &self.shared.problems, subject: format!("stop {}", self.spec.name) };
        let mut backoff = RETRY;
        while let Some(unit) = self.record().and_then(|record| record.unit).filter(|unit| unit.is_running()) {
            let left = grace_over.saturating_duration_since(Instant::now());
            let (told, patience) = match left.is_zero() {
                false => (self.signal(&unit.id, &signal).await.map(drop), left),
                true => (self.kill(&unit).await, KILL_AGAIN),
            };
            match told {
                Ok(()) if self.has_ended_within(patience).await => break,
                Ok(()) => {}
                Err(error) => {
                    problem.set(&error);
                    let pause = if left.is_zero() { backoff.next_delay() } else { backoff.next_delay().min(left) };
                    self.has_ended_within(pause).await;
                }
            }
        }
        Ok(())
    }

    /// Stops it with the signal and the grace period that it was created with.
    pub(super) async fn stop_as_specified(self) -> Result<(), Trouble> {
        let (signal, grace) = (self.spec.stop_signal.clone(), Duration::from_millis(self.spec.stop_grace_ms));
        self.stop(signal, grace).await
    }

    /// Its end is seen before the engine says that it killed it: what it died of is noted first, and taken back if the
    /// engine did not.
    async fn kill(&self, unit: &Container) -> Result<(), EngineError> {
        let before = self.record().and_then(|record| record.killed_run_ms);
        let note = |run_ms| self.shared.table.update(&self.spec.name, |record| record.killed_run_ms = run_ms);
        note(Some(unit.started_ms));
        let told = self.signal(&unit.id, "SIGKILL").await;
        if !matches!(told, Ok(true)) {
            note(before);
        }
        told.map(drop)
    }

    /// Whether it was told; one that does not run any more is not.
    async fn signal(&self, id: &str, signal: &str) -> Result<bool, EngineError> {
        let options = Some(KillContainerOptions { signal: signal.to_owned() });
        match self.shared.change(|docker| async move { docker.kill_container(id, options).await }).await {
            Err(error) if error.is_conflict() || error.is_missing() => self.shared.look(id).await.map(|_| false),
            told => told.map(|()| true),
        }
    }

    async fn has_ended_within(&self, patience: Duration) -> bool {
        let mut changes = self.shared.table.changes();
        let ended = async {
            while self.record().is_some_and(|record| record.is_running()) {
                if changes.changed().await.is_err() {
                    return;
                }
            }
        };
        tokio::time::timeout(patience, ended).await.is_ok()
    }

    /// Removes its containers, until they are gone. One that has none yet, at an engine that is away, is gone already:
    /// should the engine have made one all the same, that is seen when it is back.
    pub(super) async fn remove(self) -> Result<(), Trouble> {
        let has_any = self.record().is_some_and(|record| record.holder.is_some() || record.unit.is_some());
        if !has_any && !self.shared.engine.state().borrow().is_there() {
            self.shared.table.forget(&self.spec.name);
            return Ok(());
        }
        // The plan does not see that a suspended container is still shutting down.
        if self.record().is_some_and(|record| record.suspended.is_some()) {
            self.clone().stop_as_specified().await?;
        }
        self.stop_pre_start().await;
        self.save_log().await;
        let problem = JobProblem { problems: &self.shared.problems, subject: removal_of(&self.spec.name) };
        let mut backoff = RETRY;
        while let Err(error) = self.remove_once().await {
            problem.set(&error);
            tokio::time::sleep(backoff.next_delay()).await;
        }
        drop(problem);
        self.shared.table.forget(&self.spec.name);
        Ok(())
    }

    async fn save_log(&self) {
        let unit = self.record().and_then(|record| record.unit);
        let Some(unit) = unit.filter(|unit| unit.started_ms != 0) else { return };
        let _place = self.shared.place().await;
        let open = async { logs::read(&self.shared.engine, &unit.id, false, LINES_MAX).await.ok() };
        self.shared.past_logs.save(Key::of_spec(&self.spec), open).await;
    }

    async fn remove_once(&self) -> Result<(), EngineError> {
        let _place = self.shared.place().await;
        self.remove_pre_start(false).await?;
        for role in [Role::Unit, Role::Holder] {
            // Work that was given up may have made one that nobody has seen yet.
            let known = self.record().and_then(|record| record.container(role).map(|container| container.id.clone()));
            let id = match known {
                Some(id) => Some(id),
                None => {
                    let found = self.shared.look(&role.container_name(&self.spec.name)).await?;
                    found.map(|container| container.id)
                }
            };
            if let Some(id) = id {
                self.shared.remove_container(&id).await?;
            }
        }
        self.shared.remove_files(&self.spec.name).await
    }

    pub(super) fn record(&self) -> Option<Record> {
        self.shared.table.get(&self.spec.name)
    }
}

/// A problem of the host that ends with its job, also if a later job for the container cancels that one.
struct JobProblem<'a> {
    problems: &'a Problems,
    subject: String,
}

impl JobProblem<'_> {
    fn set(&self, error: &EngineError) {
        self.problems.set(&self.subject, error.to_string());
    }
}

impl Drop for JobProblem<'_> {
    fn drop(&mut self) {
        self.problems.clear(&self.subject);
    }
}

/// What the problem is about if a unit's containers cannot be removed.
pub(super) fn removal_of(name: &str) -> String {
    format!("remove {name}")
}

impl Shared {
    /// With what runs in it, but not its volumes; one that is not there is removed already.
    pub(super) async fn remove_container(&self, id: &str) -> Result<(), EngineError> {
        self.preserve_volumes(id).await?;
        let options = Some(RemoveContainerOptions { v: false, force: true, link: false });
        match self.change(|docker| async move { docker.remove_container(id, options).await }).await {
            Err(error) if !error.is_missing() => Err(error),
            _ => {
                self.table.drop_container(id);
                Ok(())
            }
        }
    }
}
