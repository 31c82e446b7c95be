//! Starts the tasks of the assignment, cancels those that leave it, and reports their status.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, anyhow};
use futures::FutureExt;
use remuda_api::volume::report::TaskStatus;
use remuda_api::volume::task::{VolumeTask, Work};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;

use crate::host::Host;
use crate::job::Job;
use crate::{store, survey, work};

const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// The longest error in a report.
const ERROR_MAX_CHARS: usize = 1000;

/// The part of the live assignment that volume operations need.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Assigned {
    pub tasks: Vec<VolumeTask>,
    /// The overlay address of this host.
    pub address: Option<Ipv4Addr>,
    /// The assignment that brought these tasks is on disk.
    pub is_stored: bool,
}

pub(crate) async fn run(host: Arc<Host>, mut assigned: watch::Receiver<Assigned>) {
    // Dropping the sender cancels the job.
    let mut jobs: BTreeMap<String, (Job, oneshot::Sender<()>)> = BTreeMap::new();
    let mut running = JoinSet::new();
    loop {
        let tasks = assigned.borrow_and_update().tasks.clone();
        jobs.retain(|id, _| tasks.iter().any(|task| task.id == *id));
        for task in tasks {
            jobs.entry(task.id.clone()).or_insert_with(|| {
                let (job, (cancel, cancelled)) = (Job::new(host.clone(), task.id.clone()), oneshot::channel());
                running.spawn(run_task(job.clone(), task, assigned.clone(), cancelled));
                (job, cancel)
            });
        }
        let statuses = jobs.iter().map(|(id, (job, _))| (id.clone(), job.status())).collect();
        if !jobs.is_empty() || host.report.borrow().is_some() {
            host.edit_report(|report| report.tasks = statuses);
        }
        tokio::select! {
            changed = assigned.changed() => if changed.is_err() { return },
            Some(_) = running.join_next() => {}
            () = tokio::time::sleep(PROGRESS_INTERVAL), if !running.is_empty() => {}
        }
    }
}

async fn run_task(
    job: Job,
    task: VolumeTask,
    mut assigned: watch::Receiver<Assigned>,
    cancelled: oneshot::Receiver<()>,
) {
    let work = async {
        // The error of the parser could quote a password.
        let work = task.work().map_err(|_| anyhow!("this agent does not support the task: upgrade it"))?;
        job.set_waiting("the assignment cannot be stored: check the disk of the agent's data directory".into());
        // Deleting a copy may be what frees the disk.
        let may_start = |assigned: &Assigned| assigned.is_stored || matches!(work, Work::Discard { .. });
        let address = assigned.wait_for(may_start).await?.address;
        job.set_waiting("Docker is not responding".into());
        job.host.storage.state().wait_for(|state| state.is_there()).await.map(drop)?;
        job.set_progress(0, 0);
        work::run(&job, work, address).await
    };
    let status = match supervise(&job, work, cancelled).await {
        Ok(outcome) => TaskStatus::Done(outcome),
        Err(error) => {
            tracing::info!("volume task {} ended: {error}", task.id);
            TaskStatus::Failed(error)
        }
    };
    job.edit(|state| state.result = Some(status));
}

/// Runs a job until it ends or is cancelled, cleans up, and reports the copies as it has left them.
pub(crate) async fn supervise<T>(
    job: &Job,
    work: impl Future<Output = Result<T>>,
    cancelled: oneshot::Receiver<()>,
) -> Result<T, String> {
    let outcome = tokio::select! {
        outcome = AssertUnwindSafe(work).catch_unwind() => outcome.unwrap_or_else(|_| Err(anyhow!("internal error"))),
        _ = cancelled => Err(anyhow!("cancelled")),
    };
    store::conclude(job, outcome.is_ok()).await;
    survey::refresh(job).await;
    outcome.map_err(|error| format!("{error:#}").replace(char::is_control, " ").chars().take(ERROR_MAX_CHARS).collect())
}
