//! The container of a restore drill: a service's image on restored data, cut off from everything else.
//!
//! It has none of a unit's labels, so the reconciler never sees it. Its own label lets [`sweep`] find it after a crash.

pub(super) mod cleanup;
mod isolation;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bollard::models::{ContainerState, ImageConfig};
use bollard::query_parameters::CreateContainerOptions;
use remuda_agent_model::action::UnitSpec;
use remuda_agent_model::desired::unit_spec;
use remuda_api::health::HealthCommand;
use remuda_api::volume::drill::Drill;
use tokio::sync::mpsc;

use self::cleanup::{OWNER, files_folder, files_owner, owner_label, remove_where};
use super::engine::LOOK_LIMIT;
use super::images::ImageRequest;
use super::shared::Shared;
use super::storage::Storage;
use super::streams::{exec, logs};
use super::{body, files};
use crate::contents::Filled;
use crate::exec::ExecOutput;
use crate::exit::{self, Cause};
use crate::interface::Command;

/// How much of the log of an exited container goes into the error.
const LAST_LINES: usize = 4;
/// Docker can finish creating a container after the agent that requested it has died, so one sweep is not enough.
const SWEEP_INTERVAL: Duration = Duration::from_secs(30);

/// Call [`DrillContainer::remove`] at the end. A container that is only dropped stays until the next sweep.
pub struct DrillContainer {
    shared: Arc<Shared>,
    spec: UnitSpec,
    files: Vec<Filled>,
    health_command: Option<HealthCommand>,
    left_out: Vec<String>,
}

impl Storage {
    /// Gets the images of a drill and isolates its container, but creates nothing. `copy` is the directory that has one
    /// subdirectory for each volume, in Docker's mount namespace.
    pub async fn prepare_drill(&self, drill: &Drill, copy: &Path) -> Result<DrillContainer, String> {
        let (shared, id) = (self.0.clone(), copy.file_name().unwrap_or_default().to_string_lossy());
        let name = format!("remuda-drill-{}-{}-{id}", shared.owner.fleet, shared.owner.node_id);
        let mut spec = UnitSpec { name, ..unit_spec(&drill.container) };
        let files = fill_files(drill)?;
        let image = get_images(&shared, &spec).await?;
        let uses_image_check = !spec.has_health_command && !spec.engine.no_healthcheck;
        let of_image = health_command(&image).filter(|_| uses_image_check);
        // Docker replaces an empty command with the image's, unless the request has an entrypoint.
        if spec.engine.clear_command && spec.entrypoint.is_empty() && !spec.engine.clear_entrypoint {
            spec.entrypoint = image.entrypoint.unwrap_or_default();
        }
        let (copy, volumes) = (copy.to_owned(), drill.volumes.clone());
        let isolated = self.in_namespace(move || isolation::isolate(spec, &copy, &volumes)).await;
        let (spec, left_out) = isolated.map_err(|error| format!("enter Docker's mount namespace: {error}"))?;
        shared.drills.lock().insert(spec.name.clone());
        let health_command = drill.container.health_command.clone().or(of_image);
        Ok(DrillContainer { shared, spec, files, health_command, left_out })
    }
}

fn fill_files(drill: &Drill) -> Result<Vec<Filled>, String> {
    let fill = |file: &remuda_api::assignment::File| match drill.blobs.iter().find(|blob| blob.id == file.blob) {
        Some(blob) => Ok((file.clone(), Arc::new(blob.content.clone()))),
        None => Err(format!("the server cannot read the secret or config for {}", file.target)),
    };
    drill.container.files.iter().map(fill).collect()
}

/// Pulls the missing images, and returns the configuration of the main one.
async fn get_images(shared: &Shared, spec: &UnitSpec) -> Result<ImageConfig, String> {
    let (engine, image) = (&spec.engine, spec.image.as_str());
    let pull = if engine.pull == "never" { "never" } else { "missing" };
    let mounted = engine.mounts.iter().filter(|mount| mount.kind == "image").map(|mount| (mount.source.as_str(), ""));
    for (image, platform) in mounted.chain([(image, engine.platform.as_str())]).collect::<Vec<_>>() {
        shared.images.prefetch(ImageRequest { image, platform, pull }).await?;
    }
    let found = shared.engine.inspect_image(image).await;
    Ok(found.map_err(|error| format!("inspect image {image}: {error}"))?.config.unwrap_or_default())
}

/// The image's `HEALTHCHECK`. Docker would run it only after its interval, which would count as recovery time.
fn health_command(image: &ImageConfig) -> Option<HealthCommand> {
    let check = image.healthcheck.as_ref()?;
    let (form, words) = check.test.as_ref()?.split_first()?;
    let shell = image.shell.clone().unwrap_or_else(|| vec!["/bin/sh".into(), "-c".into()]);
    let mut command = HealthCommand::new(match form.as_str() {
        "CMD" => words.to_vec(),
        "CMD-SHELL" => [shell.as_slice(), words].concat(),
        _ => return None,
    });
    if let Some(timeout_ns) = check.timeout.filter(|timeout_ns| *timeout_ns > 0) {
        command.timeout_ms = timeout_ns.cast_unsigned() / 1_000_000;
    }
    Some(command)
}

impl DrillContainer {
    /// The service's health command, or else the image's.
    pub fn health_command(&self) -> Option<&HealthCommand> {
        self.health_command.as_ref()
    }

    /// The targets of the service's mounts whose contents this container lacks.
    pub fn left_out(&self) -> &[String] {
        &self.left_out
    }

    pub async fn start(&self) -> Result<(), String> {
        let (shared, name) = (&self.shared, self.spec.name.as_str());
        self.remove().await?;
        if !self.files.is_empty() {
            let (folder, contents) = (files_folder(&shared.owner).join(name), self.files.clone());
            let root_ids = shared.engine.root_ids(&self.spec).await?;
            let placed =
                files::where_the_engine_is(&shared.engine, move || files::put(&folder, &contents, root_ids)).await;
            placed.map_err(|error| format!("write secrets and configs to memory: {error}"))?;
        }
        let mut body = body::unit(&self.spec, &files_owner(&shared.owner));
        body.labels = Some([(OWNER.to_owned(), owner_label(&shared.owner))].into());
        let options = CreateContainerOptions { name: Some(name.into()), platform: self.spec.engine.platform.clone() };
        let created = shared.change(|docker| async move { docker.create_container(Some(options), body).await }).await;
        created.map_err(|error| format!("create the container from {}: {error}", self.spec.image))?;
        let started = shared.change(|docker| async move { docker.start_container(name, None).await }).await;
        started.map(drop).map_err(|error| format!("start the container: {error}"))
    }

    /// The path of its network namespace.
    ///
    /// # Errors
    ///
    /// If it does not run, with its exit code and the end of its log.
    pub async fn namespace(&self) -> Result<PathBuf, String> {
        let (engine, name) = (&self.shared.engine, self.spec.name.as_str());
        let found = engine.ask(LOOK_LIMIT, |docker| async move { docker.inspect_container(name, None).await }).await;
        let state = found.map_err(|error| format!("inspect the container: {error}"))?.state.unwrap_or_default();
        if let ContainerState { running: Some(true), pid: Some(pid), .. } = state {
            return Ok(format!("/proc/{pid}/ns/net").into());
        }
        let code = state.exit_code.and_then(|code| i32::try_from(code).ok()).unwrap_or_default();
        let cause = if state.oom_killed == Some(true) { Cause::OutOfMemory } else { Cause::Own };
        let lines = logs::last_lines(engine, name, 1, LAST_LINES).await.join(" | ");
        let reason = exit::reason(code, cause, Some(lines.as_str()).filter(|lines| !lines.is_empty()));
        Err(format!("the container has ended: {reason}"))
    }

    /// Starts a command without input. Dropping its output kills it.
    pub async fn exec(&self, argv: &[String]) -> Result<mpsc::Receiver<ExecOutput>, String> {
        let command = Command { argv, terminal: None, is_check: true, settings: None };
        let session = exec::open(&self.shared.engine, &self.spec.name, command).await;
        session.map(|session| session.output).map_err(|error| error.reason().to_owned())
    }

    /// Removes the container with its scratch volumes and its secrets.
    pub async fn remove(&self) -> Result<(), String> {
        let (Shared { engine, owner, .. }, name) = (&*self.shared, self.spec.name.clone());
        let removed = remove_where(engine, owner, move |other| other == name).await;
        removed.map_err(|error| format!("remove the drill's container: {error}"))
    }
}

impl Drop for DrillContainer {
    fn drop(&mut self) {
        self.shared.drills.lock().remove(&self.spec.name);
    }
}

/// Removes what remains of the drills that this agent is not running.
pub(super) async fn sweep(shared: &Arc<Shared>) {
    let own = shared.clone();
    let is_over = move |name: &str| !own.drills.lock().contains(name);
    if let Err(error) = remove_where(&shared.engine, &shared.owner, is_over).await {
        tracing::debug!("remove the leftovers of restore drills: {error}");
    }
}

/// Sweeps for as long as the agent runs.
pub(super) async fn watch(shared: Arc<Shared>) {
    loop {
        tokio::time::sleep(SWEEP_INTERVAL).await;
        if shared.engine.state().wait_for(|state| state.is_there()).await.is_err() {
            return;
        }
        sweep(&shared).await;
    }
}
