//! A container engine behind its unix socket: asked with a limit of time, heard in its own words.

use std::future::Future;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bollard::errors::Error;
use bollard::models::ImageInspect;
use bollard::query_parameters::InspectImageOptions;
use bollard::{API_DEFAULT_VERSION, Docker};
use remuda_agent_model::action::UnitSpec;
use remuda_api::link::{AnonymousVolume, DataSource, VolumeInventory};
use remuda_sys::activation::{self, Daemon};
use tokio::sync::{Notify, watch};

use super::layout::{ImageStore, Layout};

/// The oldest API this agent speaks: Docker 20.10's.
const OLDEST_API: (usize, usize) = (1, 41);
/// An engine that lives says its version at once; a loaded host may take a moment.
const VERSION_LIMIT: Duration = Duration::from_secs(5);
/// What reads: lists and looks.
pub(crate) const LOOK_LIMIT: Duration = Duration::from_secs(20);
/// What changes something: a slow disk, a volume on another machine, a large image's layers.
pub(crate) const CHANGE_LIMIT: Duration = Duration::from_secs(120);

/// One engine; clones are the same.
#[derive(Clone)]
pub struct Engine(Arc<Inner>);

struct Inner {
    socket: PathBuf,
    daemon: Mutex<Daemon>,
    /// What both sides speak; the newest of ours until the engine was heard.
    api: Mutex<(usize, usize)>,
    state: watch::Sender<EngineState>,
    volumes_changed: Notify,
    /// See [`super::gate::suits_engine`]. False until the engine has described itself.
    allows_gate: AtomicBool,
    is_host_shutting_down: AtomicBool,
    greetings: AtomicU64,
    layout: Mutex<Option<Layout>>,
}

/// How the engine is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EngineState {
    /// `docker 20.10.24`, of the last time it answered; empty = it never did.
    pub version: String,
    /// `key=value`, as its operator gave them to it; of the last time it said. None = it never did.
    pub labels: Option<Vec<String>>,
    /// Why it cannot be used at the moment, in words; None = it can.
    pub problem: Option<String>,
    /// Its volumes when they were last listed. None until the first listing.
    pub volumes: Option<VolumeInventory>,
    /// The anonymous volumes that this host keeps for replicas.
    pub anonymous_volumes: Vec<AnonymousVolume>,
    /// The bind sources and anonymous volumes as they were last inspected.
    pub data_sources: Vec<DataSource>,
}

impl EngineState {
    /// It answers now and is new enough.
    pub fn is_there(&self) -> bool {
        self.problem.is_none() && !self.version.is_empty()
    }
}

impl Engine {
    /// Nothing is asked yet. `version` is what it said to an agent before; empty = none heard it.
    pub fn at(socket: &Path, version: &str) -> Engine {
        let problem = Some("Docker has not been contacted yet".into());
        let state = EngineState { version: version.into(), problem, ..EngineState::default() };
        let state = watch::Sender::new(state);
        Engine(Arc::new(Inner {
            socket: socket.into(),
            daemon: Mutex::default(),
            api: Mutex::new(newest_api()),
            state,
            volumes_changed: Notify::new(),
            allows_gate: AtomicBool::new(false),
            is_host_shutting_down: AtomicBool::new(false),
            greetings: AtomicU64::new(0),
            layout: Mutex::new(None),
        }))
    }

    pub fn socket(&self) -> &Path {
        &self.0.socket
    }

    /// The socket for a new connection. Fails if Docker has been stopped, because connecting would start it again.
    pub fn active_socket(&self) -> Result<&Path, EngineError> {
        if self.0.daemon.lock().unwrap_or_else(PoisonError::into_inner).is_stopped(&self.0.socket) {
            return Err(EngineError::Silent(activation::STOPPED.into()));
        }
        Ok(&self.0.socket)
    }

    /// The directory of its images, containers and volumes, in its own mount namespace. None until it has answered.
    pub fn root_dir(&self) -> Option<PathBuf> {
        self.layout()?.root_dir
    }

    /// None unless the engine uses the containerd image store.
    pub fn image_store(&self) -> Option<ImageStore> {
        self.layout()?.image_store
    }

    /// None until the engine has described itself.
    pub(super) fn layout(&self) -> Option<Layout> {
        self.0.layout.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The user and group on the host that are root in the container of `spec`.
    pub(super) async fn root_ids(&self, spec: &UnitSpec) -> Result<(u32, u32), String> {
        if self.layout().is_none() {
            self.labels().await;
        }
        let ids = self.layout().and_then(|layout| layout.root_ids(spec));
        ids.ok_or_else(|| "Docker has not reported how it maps user IDs: check `docker info`".to_owned())
    }

    /// How it was when last heard, and the next time that changes.
    pub fn state(&self) -> watch::Receiver<EngineState> {
        self.0.state.subscribe()
    }

    /// Asks for its version, and agrees on an API with it. Errors if it does not answer or is too old.
    pub async fn greet(&self) -> Result<(), EngineError> {
        *self.api() = newest_api();
        let greeted = self.ask(VERSION_LIMIT, |docker| async move { docker.version().await }).await;
        let state = greeted.and_then(|version| {
            let api = version.api_version.unwrap_or_default();
            let version = format!("docker {}", version.version.unwrap_or_default());
            match api_of(&api) {
                Some(theirs) if theirs >= OLDEST_API => *self.api() = theirs.min(newest_api()),
                _ => return Err(EngineError::TooOld { version, api }),
            }
            Ok(EngineState { version, ..EngineState::default() })
        });
        match state {
            Ok(state) => {
                let labels = self.labels().await;
                self.0.greetings.fetch_add(1, Ordering::Relaxed);
                self.0
                    .state
                    .send_modify(|held| (held.version, held.labels, held.problem) = (state.version, labels, None));
                self.0.volumes_changed.notify_one();
                Ok(())
            }
            Err(error) => {
                self.lost(&error);
                Err(error)
            }
        }
    }

    /// What its operator labelled it with; as it was last known where it does not say.
    async fn labels(&self) -> Option<Vec<String>> {
        let info = self.ask(VERSION_LIMIT, |docker| async move { docker.info().await }).await;
        match info {
            Ok(info) => {
                self.0.allows_gate.store(super::gate::suits_engine(&info), Ordering::Relaxed);
                *self.0.layout.lock().unwrap_or_else(PoisonError::into_inner) = Some(Layout::of(&info));
                Some(info.labels.unwrap_or_default())
            }
            Err(_) => self.0.state.borrow().labels.clone(),
        }
    }

    /// From now on, a container that the agent stops counts as interrupted, so its restart policy applies after the boot.
    pub fn note_host_shutdown(&self) {
        self.0.is_host_shutting_down.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_host_shutting_down(&self) -> bool {
        self.0.is_host_shutting_down.load(Ordering::Relaxed)
    }

    /// Whether containers can start behind a gate on this engine.
    pub(super) fn allows_gate(&self) -> bool {
        self.0.allows_gate.load(Ordering::Relaxed)
    }

    /// Asks whether it is there, and changes nothing of what is known of it.
    pub(super) async fn answers(&self) -> bool {
        self.ask(VERSION_LIMIT, |docker| async move { docker.version().await }).await.is_ok()
    }

    /// Notified when the volumes have to be listed again.
    pub(super) fn volumes_changed(&self) -> &Notify {
        &self.0.volumes_changed
    }

    pub(super) fn set_volumes(&self, inventory: VolumeInventory) {
        self.0.state.send_if_modified(|state| state.volumes.replace(inventory) != state.volumes);
    }

    pub(super) fn set_anonymous_volumes(&self, all: Vec<AnonymousVolume>) {
        self.0
            .state
            .send_if_modified(|state| std::mem::replace(&mut state.anonymous_volumes, all) != state.anonymous_volumes);
    }

    pub(super) fn set_data_sources(&self, all: Vec<DataSource>) {
        self.0.state.send_if_modified(|state| std::mem::replace(&mut state.data_sources, all) != state.data_sources);
    }

    /// A number that changes whenever the engine may have been restarted with another configuration.
    pub(super) fn connection(&self) -> u64 {
        self.0.greetings.load(Ordering::Relaxed)
    }

    /// It cannot be used until it was greeted again.
    pub(super) fn lost(&self, error: &EngineError) {
        self.0.state.send_modify(|state| state.problem = Some(error.to_string()));
    }

    /// Asks for something that takes at most `limit`. Where the answer is a stream, only its beginning counts.
    pub(super) async fn ask<T, F>(&self, limit: Duration, question: impl FnOnce(Docker) -> F) -> Result<T, EngineError>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let client = self.client(limit)?;
        match tokio::time::timeout(limit, question(client)).await {
            Ok(answer) => answer.map_err(|error| self.error(error)),
            Err(_) => Err(EngineError::Silent(format!("no response from {} within {limit:?}", self.name()))),
        }
    }

    pub(super) async fn inspect_image(&self, name: &str) -> Result<ImageInspect, EngineError> {
        self.ask(LOOK_LIMIT, |docker| async move { docker.inspect_image(name, None::<InspectImageOptions>).await })
            .await
    }

    /// Engine 28 added them, with API version 1.48.
    pub(super) fn has_image_mounts(&self) -> bool {
        *self.api() >= (1, 48)
    }

    /// From Engine 28 on, a container with `NetworkDisabled` gets no `/etc/hostname`.
    pub(super) fn omits_hostname_file(&self) -> bool {
        *self.api() >= (1, 48)
    }

    /// For what is streamed: the caller watches its time.
    pub(super) fn client(&self, limit: Duration) -> Result<Docker, EngineError> {
        // These requests name no API version, so they also work before the engine's version is known.
        let client = Docker::connect_with_host(&format!("unix://{}", self.active_socket()?.display()));
        client.map(|client| client.with_timeout(limit)).map_err(|error| self.error(error))
    }

    /// In the engine's own words where it said any.
    pub(super) fn error(&self, error: Error) -> EngineError {
        match error {
            Error::DockerResponseServerError { status_code, message } => {
                EngineError::Refused { code: status_code, words: message.trim().to_owned() }
            }
            Error::DockerStreamError { error } => EngineError::Refused { code: 500, words: error.trim().to_owned() },
            Error::RequestTimeoutError => EngineError::Silent(format!("no response from {}", self.name())),
            Error::SocketNotFoundError(path) => EngineError::Silent(format!("Docker is not listening at {path}")),
            other => EngineError::Silent(format!("{}: {}", self.name(), innermost(&other))),
        }
    }

    /// Somebody counts on it: it was there once, or something is at its socket.
    pub(super) fn is_expected(&self) -> bool {
        !self.0.state.borrow().version.is_empty() || self.0.socket.exists()
    }

    pub(super) fn name(&self) -> String {
        format!("Docker at {}", self.0.socket.display())
    }

    fn api(&self) -> std::sync::MutexGuard<'_, (usize, usize)> {
        self.0.api.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Why the engine did not do something.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EngineError {
    /// It said no; `code` is that of HTTP.
    #[error("{words}")]
    Refused { code: u16, words: String },
    /// It could not be asked, or did not answer; whether it did it is not known.
    #[error("{0}")]
    Silent(String),
    #[error("{version} is too old (API {api}): Docker 20.10 or newer (API 1.41) is required")]
    TooOld { version: String, api: String },
}

impl EngineError {
    /// There is no such container, image or volume.
    pub(super) fn is_missing(&self) -> bool {
        matches!(self, Self::Refused { code: 404, .. })
    }

    /// It exists already, is in use, or is in a state in which this cannot be done.
    pub(super) fn is_conflict(&self) -> bool {
        matches!(self, Self::Refused { code: 409, .. })
    }
}

fn newest_api() -> (usize, usize) {
    (API_DEFAULT_VERSION.major_version, API_DEFAULT_VERSION.minor_version)
}

fn api_of(text: &str) -> Option<(usize, usize)> {
    let (major, minor) = text.split_once('.')?;
    Some((major.parse().ok()?, minor.parse().ok()?))
}

/// What a library's error is about: the operating system's word at its end.
fn innermost(error: &dyn std::error::Error) -> String {
    let mut error = error;
    while let Some(cause) = error.source() {
        error = cause;
    }
    error.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_compared_as_numbers() {
        assert!(api_of("1.41") >= Some(OLDEST_API) && api_of("1.9") < Some(OLDEST_API));
        assert_eq!(api_of("new"), None);
    }

    #[tokio::test]
    async fn an_engine_that_is_not_there_is_said_so() {
        let engine = Engine::at(Path::new("/nonexistent/docker.sock"), "");
        assert!(engine.greet().await.is_err());
        let state = engine.state().borrow().clone();
        assert!(!state.is_there());
        assert_eq!(state.problem.as_deref(), Some("Docker is not listening at /nonexistent/docker.sock"));
    }
}
