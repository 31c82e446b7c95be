//! Copies, backs up and replaces the data of Docker volumes, as the server's tasks and requests direct.
//!
//! `runner` starts and cancels tasks, `work` and `requests` dispatch them, and each runs as a `job`. Copies are in the
//! `store`. A `pass` of rsync fills one, for a `snapshot` on this host or in a `transfer` from another. `restic` and
//! `archive` read and fill them too. All those programs run in a `sandbox`. `survey` reports copies and sizes.

mod archive;
mod command;
mod disk;
mod drill;
mod host;
mod job;
mod locks;
mod pass;
mod preflight;
mod requests;
mod restic;
mod runner;
mod sandbox;
mod snapshot;
mod source;
mod space;
mod stop;
mod stopped;
mod store;
mod survey;
mod transfer;
mod tree;
mod work;

use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use remuda_agent_runtime::Runtimes;
use remuda_api::volume::report::VolumeReport;
use remuda_api::volume::task::Request;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;

pub use self::archive::Input;
use self::host::Host;
use self::job::Job;
pub use self::runner::Assigned;

/// The volume operations of one host.
#[derive(Clone)]
pub struct Volumes(Arc<Host>);

impl Volumes {
    /// Runs the assigned tasks until `tasks` is dropped. None if the agent does not use Docker.
    pub fn spawn(
        tasks: &mut JoinSet<()>,
        runtimes: Arc<Runtimes>,
        assigned: watch::Receiver<Assigned>,
    ) -> Option<Volumes> {
        let (volumes, jobs, survey) = Volumes::with_tasks(runtimes, assigned)?;
        tasks.spawn(jobs);
        tasks.spawn(survey);
        Some(volumes)
    }

    /// As [`Volumes::spawn`], but the caller must run the two futures: the assigned tasks, and the survey of volumes.
    pub fn with_tasks(
        runtimes: Arc<Runtimes>,
        assigned: watch::Receiver<Assigned>,
    ) -> Option<(Volumes, BoxFuture<'static, ()>, BoxFuture<'static, ()>)> {
        let host = Arc::new(Host::new(runtimes.storage()?, runtimes));
        Some((Volumes(host.clone()), runner::run(host.clone(), assigned).boxed(), survey::run(host).boxed()))
    }

    /// The current report. None until there is something to report.
    pub fn reports(&self) -> watch::Receiver<Option<VolumeReport>> {
        self.0.report.subscribe()
    }

    /// Runs a request. Dropping the future cancels it.
    pub async fn answer(
        &self,
        request: Request,
        input: mpsc::Receiver<Input>,
        output: mpsc::Sender<Vec<u8>>,
    ) -> Result<(), String> {
        let (job, (_cancel, cancelled)) = (Job::new(self.0.clone(), String::new()), oneshot::channel());
        // A cancelled request still has to clean up.
        let answered = tokio::spawn(async move {
            runner::supervise(&job, requests::run(&job, request, input, output), cancelled).await
        });
        answered.await.unwrap_or_else(|error| Err(format!("internal error: {error}")))
    }
}
