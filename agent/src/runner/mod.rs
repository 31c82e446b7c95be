//! Runs the agent's long-lived tasks, which [`crate::tasks`] declares, and deletes their files when the host leaves.
//!
//! A task is either a [`Step`] that the runner repeats on a [`Schedule`], or a future, for servers and streams.

mod health;
mod step;
#[cfg(test)]
mod tests;
mod trigger;

use std::io;
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use remuda_sys::supervise::panic_message;
use tokio::sync::watch;
use tokio::task::{JoinError, JoinSet};
use tokio::time::{sleep, timeout};

pub(crate) use self::health::Health;
pub(crate) use self::step::{Next, Outcome, Schedule, Step};
pub(crate) use self::trigger::{NetlinkEvents, PinEvents, Trigger};
use crate::problems::Problems;

/// A task that ends has usually lost its input to another one that failed. That one gets this long to be named first.
const CAUSE_WAIT: Duration = Duration::from_millis(100);
/// How long leaving waits for the tasks to stop. `remuda leave` waits five seconds for the agent.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

tokio::task_local! {
    /// Held by each task and by its [`blocking`] work.
    static IN_USE: watch::Receiver<()>;
}

type Cleanup = Box<dyn FnOnce() -> io::Result<()> + Send>;

/// The running tasks. Dropping it cancels them and deletes nothing.
pub(crate) struct Runner {
    data_dir: PathBuf,
    problems: Problems,
    health: Health,
    tasks: JoinSet<()>,
    in_use: watch::Sender<()>,
    /// Each with the description of what it removes.
    cleanups: Vec<(String, Cleanup)>,
}

impl Runner {
    pub(crate) fn new(data_dir: &Path, problems: Problems, health: Health) -> Runner {
        let (tasks, in_use) = (JoinSet::new(), watch::Sender::new(()));
        Runner { data_dir: data_dir.to_owned(), problems, health, tasks, in_use, cleanups: Vec::new() }
    }

    pub(crate) fn health(&self) -> Health {
        self.health.clone()
    }

    /// Begins a declaration. The errors of a step are reported as the problem `name`.
    pub(crate) fn task(&mut self, name: &'static str) -> Task<'_> {
        Task { runner: self, name, may_end: false }
    }

    /// Stops all tasks, and then runs every cleanup in the order of declaration. Returns the failures.
    pub(crate) async fn leave(&mut self) -> Vec<String> {
        self.health.stop();
        let stopped = async {
            self.tasks.shutdown().await;
            self.in_use.closed().await;
        };
        if timeout(STOP_TIMEOUT, stopped).await.is_err() {
            tracing::warn!("a task has not stopped, and may leave a file in {}", self.data_dir.display());
        }
        let mut failures = Vec::new();
        for (what, cleanup) in self.cleanups.drain(..) {
            failures.extend(cleanup().err().map(|error| format!("cannot remove {what}: {error}")));
        }
        failures
    }
}

impl Drop for Runner {
    fn drop(&mut self) {
        self.health.stop();
    }
}

/// The declaration of one task.
#[must_use]
pub(crate) struct Task<'a> {
    runner: &'a mut Runner,
    name: &'static str,
    may_end: bool,
}

impl Task<'_> {
    /// Files or directories in the data directory. Leaving deletes them, whether or not the task was started.
    pub(crate) fn stores(self, files: &[&str]) -> Self {
        for file in files {
            let path = self.runner.data_dir.join(file);
            let what = path.display().to_string();
            self.runner.cleanups.push((what, Box::new(move || remove(&path))));
        }
        self
    }

    /// As [`Task::stores`], for files whose paths only another crate knows.
    pub(crate) fn cleans_up(self, cleanup: impl FnOnce() -> io::Result<()> + Send + 'static) -> Self {
        self.runner.cleanups.push((format!("the files of the task `{}`", self.name), Box::new(cleanup)));
        self
    }

    /// The future may return while the agent runs. A panic still ends the agent.
    pub(crate) fn may_end(mut self) -> Self {
        self.may_end = true;
        self
    }

    pub(crate) fn run(self, work: impl Future<Output = ()> + Send + 'static) {
        self.try_run(work.map(Ok).boxed());
    }

    /// `None` means that the feature is off.
    pub(crate) fn run_if(self, work: Option<impl Future<Output = ()> + Send + 'static>) {
        if let Some(work) = work {
            self.run(work);
        }
    }

    pub(crate) fn repeat(self, step: impl Step, schedule: Schedule) {
        let work = step::repeat(self.name, step, schedule, self.runner.problems.clone(), self.runner.health());
        self.may_end().try_run(work.boxed());
    }

    /// `None` means that the feature is off.
    pub(crate) fn repeat_if(self, step: Option<impl Step>, schedule: Schedule) {
        if let Some(step) = step {
            self.repeat(step, schedule);
        }
    }

    /// An error ends the agent.
    pub(crate) fn try_run(self, work: BoxFuture<'static, anyhow::Result<()>>) {
        let Task { runner, name, may_end } = self;
        let work = IN_USE.scope(runner.in_use.subscribe(), work).boxed();
        runner.tasks.spawn(supervise(name, may_end, work, runner.health.clone()));
    }
}

async fn supervise(name: &'static str, may_end: bool, work: BoxFuture<'static, anyhow::Result<()>>, health: Health) {
    let failure = match AssertUnwindSafe(work).catch_unwind().await {
        Ok(Ok(())) => None,
        Ok(Err(error)) => Some(format!("failed: {error:#}")),
        Err(panic) => Some(format!("panicked: {}", panic_message(panic.as_ref()))),
    };
    if let Some(failure) = failure {
        health.fail(format!("the task `{name}` {failure}"));
    } else if !may_end {
        sleep(CAUSE_WAIT).await;
        health.fail(format!("the task `{name}` ended unexpectedly"));
    }
}

/// Runs `work` on a blocking thread as part of the calling task: its panic is the task's, and leaving waits for it.
pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let in_use = IN_USE.try_with(Clone::clone).ok();
    let joined = tokio::task::spawn_blocking(move || {
        let _in_use = in_use;
        work()
    });
    match joined.await.map_err(JoinError::try_into_panic) {
        Ok(value) => return value,
        Err(Ok(panic)) => resume_unwind(panic),
        // The runtime is shutting down, and is about to drop the caller.
        Err(Err(_)) => {}
    }
    std::future::pending().await
}

/// Removes a file or a directory, if it exists.
pub(crate) fn remove(path: &Path) -> io::Result<()> {
    let removed = if path.is_dir() { std::fs::remove_dir_all(path) } else { std::fs::remove_file(path) };
    removed.or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}
