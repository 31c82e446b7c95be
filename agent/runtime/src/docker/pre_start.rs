//! Runs the `pre_start` hooks of a unit, each in its own container, before the unit starts for the first time.
//!
//! The hook containers are created with the unit and removed after its start. Their states are the only record of
//! progress, so a restarted agent continues with the hook that was running.

use bollard::models::{ContainerCreateBody, ContainerInspectResponse, ContainerState, ContainerStateStatusEnum};
use bollard::query_parameters::{
    CreateContainerOptions, ListContainersOptions, RemoveContainerOptions, StopContainerOptions,
};
use remuda_agent_model::action::UnitSpec;
use remuda_api::engine::{EngineSpec, HOOK_OVERDUE, PreStartHook};
use remuda_api::units::duration_ms;
use remuda_sys::clock::now_ms;
use remuda_throttle::Backoff;

use super::container::{Container, unix_ms};
use super::engine::{CHANGE_LIMIT, Engine, EngineError, LOOK_LIMIT};
use super::labels::Owner;
use super::shared::Job;
use super::streams::logs;
use super::trouble::Trouble;
use super::{body, logging};

/// The label of a hook's container. Its value is `FLEET/NODE_ID`.
const OWNER: &str = "io.remuda.pre-start";
const POLL: Backoff = Backoff::from_millis(20, 1_000);
/// How much of a failed hook's output goes into the error.
const LAST_LINES: usize = 3;
/// The request to stop a hook must return within [`CHANGE_LIMIT`].
const GRACE_MAX_S: u64 = 100;
/// A hook without a time limit is reported after this time, which [`HOOK_OVERDUE`] names.
const OVERDUE_MS: u64 = 600_000;

/// The duration of a container's current or last run. Docker stores the times, so they outlast the agent.
fn run_time_ms(state: &ContainerState, now_ms: u64) -> u64 {
    let end_ms = if state.running == Some(true) { now_ms } else { unix_ms(state.finished_at.clone()) };
    match unix_ms(state.started_at.clone()) {
        0 => 0,
        start_ms => end_ms.saturating_sub(start_ms),
    }
}

fn container_name(spec: &UnitSpec, index: usize) -> String {
    format!("{}.pre-start-{index}", spec.name)
}

fn owner_label(owner: &Owner) -> String {
    format!("{}/{}", owner.fleet, owner.node_id)
}

/// As in Docker Compose, a hook gets the unit's mounts, network and variables, but not its user, entrypoint or options. It
/// does keep the unit's resource limits, user namespace and OCI runtime.
fn hook_body(spec: &UnitSpec, owner: &Owner, hook: &PreStartHook, unit_id: &str) -> ContainerCreateBody {
    let of_unit = spec.engine.clone();
    let engine = EngineSpec {
        privileged: hook.privileged,
        no_healthcheck: true,
        userns_mode: of_unit.userns_mode,
        oci_runtime: of_unit.oci_runtime,
        cgroup_parent: of_unit.cgroup_parent,
        cpuset: of_unit.cpuset,
        cpu_shares: of_unit.cpu_shares,
        memory_swap_bytes: of_unit.memory_swap_bytes,
        ulimits: of_unit.ulimits,
        storage_options: of_unit.storage_options,
        dns: of_unit.dns,
        dns_opt: of_unit.dns_opt,
        extra_hosts: of_unit.extra_hosts,
        ..EngineSpec::default()
    };
    let name = |pair: &String| pair.split('=').next().map(str::to_owned);
    let is_kept = |pair: &&String| hook.environment.iter().all(|own| name(own) != name(pair));
    let as_unit = UnitSpec {
        image: if hook.image.is_empty() { spec.image.clone() } else { hook.image.clone() },
        entrypoint: Vec::new(),
        command: hook.command.clone(),
        environment: spec.environment.iter().filter(is_kept).chain(&hook.environment).cloned().collect(),
        user: hook.user.clone(),
        working_dir: hook.working_dir.clone(),
        engine,
        files: Vec::new(),
        ..spec.clone()
    };
    let mut body = body::unit(&as_unit, owner);
    body.labels = Some([(OWNER.to_owned(), owner_label(owner))].into());
    body.host_config.get_or_insert_default().volumes_from = Some(vec![unit_id.to_owned()]);
    body
}

/// Removes the hook containers that this host created under an earlier identity.
pub(super) async fn remove_all(engine: &Engine, owner: &Owner) -> Result<(), EngineError> {
    let filters = Some([("label".to_owned(), vec![format!("{OWNER}={}", owner_label(owner))])].into());
    let options = Some(ListContainersOptions { all: true, filters, ..Default::default() });
    for found in engine.ask(LOOK_LIMIT, |docker| async move { docker.list_containers(options).await }).await? {
        remove(engine, &found.id.unwrap_or_default(), false).await?;
    }
    Ok(())
}

async fn remove(engine: &Engine, id: &str, with_volumes: bool) -> Result<(), EngineError> {
    let options = Some(RemoveContainerOptions { v: with_volumes, force: true, link: false });
    match engine.ask(CHANGE_LIMIT, |docker| async move { docker.remove_container(id, options).await }).await {
        Err(error) if error.is_missing() => Ok(()),
        removed => removed,
    }
}

impl Job {
    /// Creates the hook containers for the new container `unit_id`, in place of those of an earlier one.
    pub(super) async fn create_pre_start(&self, unit_id: &str) -> Result<(), Trouble> {
        self.remove_pre_start(false).await.map_err(Trouble::of("remove the earlier pre_start containers"))?;
        for (index, hook) in self.spec.engine.pre_start.iter().enumerate() {
            let mut body = hook_body(&self.spec, &self.shared.owner, hook, unit_id);
            let daemon = self.shared.daemon_log_config().await?;
            body.host_config.get_or_insert_default().log_config =
                Some(logging::config(&EngineSpec::default(), &daemon));
            self.join_gated_primary(&mut body);
            let platform = if hook.image.is_empty() { self.spec.engine.platform.clone() } else { String::new() };
            let options = Some(CreateContainerOptions { name: Some(container_name(&self.spec, index)), platform });
            let _place = self.shared.place().await;
            let created =
                self.shared.change(|docker| async move { docker.create_container(options, body).await }).await;
            created.map_err(Trouble::of(format!("create the container of pre_start[{index}]")))?;
        }
        Ok(())
    }

    /// Runs the hooks that have not succeeded yet. `unit` has never started.
    pub(super) async fn run_pre_start(&self, unit: &Container) -> Result<(), Trouble> {
        for index in 0..self.spec.engine.pre_start.len() {
            if !self.run_hook(index).await? {
                // Only the creation of a unit has the variables, so the unit must be created again.
                self.shared.remove_container(&unit.id).await.map_err(Trouble::of("remove the container"))?;
                return Err(Trouble::new(format!("the container of pre_start[{index}] is missing")));
            }
        }
        Ok(())
    }

    /// Returns false if the hook has no container.
    async fn run_hook(&self, index: usize) -> Result<bool, Trouble> {
        let (what, mut has_run, mut backoff) = (format!("pre_start[{index}]"), false, POLL);
        let (limit_ms, mut is_reported) = (self.spec.engine.pre_start[index].time_limit_ms, false);
        self.say(format!("running {what}"));
        loop {
            let found = self.hook_container(index).await.map_err(Trouble::of(format!("inspect {what}")))?;
            let Some(ContainerInspectResponse { id: Some(id), state: Some(state), .. }) = found else {
                return Ok(false);
            };
            let code = state.exit_code.unwrap_or_default();
            let (is_running, ran_ms) = (state.running == Some(true), run_time_ms(&state, now_ms()));
            let exceeded_ms = limit_ms.filter(|limit_ms| ran_ms >= *limit_ms);
            if let Some(limit_ms) = exceeded_ms.filter(|_| is_running || has_run) {
                self.stop_pre_start().await;
                return Err(Trouble::new(format!("{what} exceeded its time limit of {}", duration_ms(limit_ms))));
            }
            // A hook that was stopped at its limit may have exited with code 0.
            let has_passed =
                state.status == Some(ContainerStateStatusEnum::EXITED) && code == 0 && exceeded_ms.is_none();
            if is_running {
                has_run = true;
                if limit_ms.is_none() && ran_ms >= OVERDUE_MS && !is_reported {
                    is_reported = true;
                    self.say(format!("{what} {HOOK_OVERDUE}"));
                }
                tokio::time::sleep(backoff.next_delay()).await;
            } else if has_passed {
                return Ok(true);
            } else if has_run {
                let since_ms = unix_ms(state.started_at).saturating_sub(super::work::DATED_LATE_MS);
                let read = logs::last_lines(&self.shared.engine, &id, since_ms, LAST_LINES);
                let lines = tokio::time::timeout(LOOK_LIMIT, read).await.unwrap_or_default();
                let output = if lines.is_empty() { String::new() } else { format!(": {}", lines.join(" | ")) };
                return Err(Trouble::new(format!("{what} exited with code {code}{output}")));
            } else {
                let _place = self.shared.place().await;
                let started = self.shared.change(|docker| async move { docker.start_container(&id, None).await }).await;
                started.map_err(Trouble::of(format!("start {what}")))?;
                has_run = true;
            }
        }
    }

    /// Gives a running hook the unit's grace period. If that fails, the removal kills it.
    pub(super) async fn stop_pre_start(&self) {
        let grace_s = i32::try_from(self.spec.stop_grace_ms.div_ceil(1000).min(GRACE_MAX_S)).ok();
        for index in 0..self.spec.engine.pre_start.len() {
            let Ok(Some(ContainerInspectResponse { id: Some(id), .. })) = self.hook_container(index).await else {
                continue;
            };
            let options = Some(StopContainerOptions { signal: None, t: grace_s });
            let _ = self.shared.change(|docker| async move { docker.stop_container(&id, options).await }).await;
        }
    }

    /// Removes the hook containers. Their own anonymous volumes may go only while the unit runs, which protects its own.
    pub(super) async fn remove_pre_start(&self, with_volumes: bool) -> Result<(), EngineError> {
        for index in 0..self.spec.engine.pre_start.len() {
            let Some(id) = self.hook_container(index).await?.and_then(|found| found.id) else { continue };
            remove(&self.shared.engine, &id, with_volumes).await?;
        }
        Ok(())
    }

    /// None if there is none, or if another program's container has the name.
    async fn hook_container(&self, index: usize) -> Result<Option<ContainerInspectResponse>, EngineError> {
        let (name, owner) = (container_name(&self.spec, index), owner_label(&self.shared.owner));
        let is_ours = |found: &ContainerInspectResponse| {
            found.config.as_ref().and_then(|config| config.labels.as_ref()?.get(OWNER)) == Some(&owner)
        };
        let inspect = |docker: bollard::Docker| async move { docker.inspect_container(&name, None).await };
        match self.shared.engine.ask(LOOK_LIMIT, inspect).await {
            Err(error) if error.is_missing() => Ok(None),
            found => found.map(|found| Some(found).filter(is_ours)),
        }
    }
}

#[test]
fn a_run_lasts_from_its_start_to_its_end_or_until_now() {
    let state = |running, started: &str, finished: &str| ContainerState {
        running: Some(running),
        started_at: Some(started.into()),
        finished_at: Some(finished.into()),
        ..ContainerState::default()
    };
    let (never, start, end) = ("0001-01-01T00:00:00Z", "1970-01-01T00:00:10Z", "1970-01-01T00:00:13Z");
    let states = [state(false, never, never), state(true, start, never), state(false, start, end)];
    assert_eq!(states.map(|state| run_time_ms(&state, 60_000)), [0, 50_000, 3_000]);
}
