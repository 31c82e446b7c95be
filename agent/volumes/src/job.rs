//! One running task or request, with its progress and everything that has to end or be cleaned up after it.
//!
//! A job is cancelled by dropping its future. Its threads and processes end a little later, so each has an
//! [`Activity`], and the job's locks are released only when none is left.

use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use anyhow::{Context, Result};
use remuda_api::volume::report::TaskStatus;
use tokio::sync::{OwnedSemaphorePermit, watch};

use crate::host::Host;
use crate::locks::{Access, Key, lock};
use crate::stop::Stop;
use crate::tree::Directory;

#[derive(Clone)]
pub(crate) struct Job {
    pub host: Arc<Host>,
    /// The task's ID. Empty for a request.
    pub id: String,
    state: Arc<Mutex<State>>,
    activities: watch::Sender<()>,
}

#[derive(Default)]
pub(crate) struct State {
    pub done_bytes: u64,
    pub total_bytes: u64,
    pub waiting_for: Option<String>,
    pub result: Option<TaskStatus>,
    pub locks: Vec<OwnedSemaphorePermit>,
    /// The copy that is deleted unless the job succeeds.
    pub partial_copy: Option<String>,
    /// Directories of the store that are deleted when the job ends.
    pub trash: Vec<PathBuf>,
}

/// Proof that a thread or process of a job may still be running.
pub(crate) type Activity = watch::Receiver<()>;

impl Job {
    pub fn new(host: Arc<Host>, id: String) -> Job {
        Job { host, id, state: Arc::default(), activities: watch::Sender::new(()) }
    }

    pub fn edit<T>(&self, edit: impl FnOnce(&mut State) -> T) -> T {
        edit(&mut lock(&self.state))
    }

    pub fn status(&self) -> TaskStatus {
        let state = lock(&self.state);
        state.result.clone().unwrap_or_else(|| TaskStatus::Running {
            done_bytes: if state.total_bytes == 0 { state.done_bytes } else { state.done_bytes.min(state.total_bytes) },
            total_bytes: state.total_bytes,
            waiting_for: state.waiting_for.clone(),
        })
    }

    pub fn set_progress(&self, done_bytes: u64, total_bytes: u64) {
        self.edit(|state| (state.done_bytes, state.total_bytes, state.waiting_for) = (done_bytes, total_bytes, None));
    }

    pub fn set_waiting(&self, reason: String) {
        self.edit(|state| state.waiting_for = Some(reason));
    }

    pub async fn lock(&self, wanted: Vec<(Key, Access)>) {
        let permits = self.host.locks.acquire(wanted).await;
        self.edit(|state| state.locks.extend(permits));
    }

    pub fn activity(&self) -> Activity {
        self.activities.subscribe()
    }

    /// Waits until the job's threads and processes have ended.
    pub async fn settle(&self) {
        self.activities.closed().await;
    }

    /// Runs long file operations on a thread.
    pub async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Stop) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let (stop, activity) = (Stop::default(), self.activity());
        let _stop_on_drop = stop.clone();
        let thread = tokio::task::spawn_blocking(move || {
            let _activity = activity;
            work(&stop)
        });
        thread.await?
    }

    /// Runs short file operations on a thread that sees Docker's paths. It is never interrupted.
    pub async fn in_docker<T: Send + 'static>(&self, work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
        let activity = self.activity();
        let thread = self.host.storage.in_namespace(move || {
            let _activity = activity;
            work()
        });
        thread.await.context("enter Docker's mount namespace")?
    }

    /// Opens a directory by its path on the host.
    pub async fn open(&self, path: PathBuf) -> Result<Directory> {
        self.in_docker(move || Directory::open(&path)).await
    }

    /// The directory of all volumes, which is on the file system of the store.
    pub async fn volumes_directory(&self) -> Result<Directory> {
        self.open(self.host.storage.directory().context("Docker has not reported its data directory")?).await
    }
}
