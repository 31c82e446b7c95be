//! Freezes containers through their cgroups.
//!
//! `docker pause` is not used, because Docker marks a paused container as unhealthy, and only Docker could end the pause.
//! Instead, a detached shell for each container freezes it, and thaws it at the deadline or when the agent closes its
//! input, as happens when the agent dies.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{ChildStdin, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use remuda_agent_runtime::docker::ContainerInfo;
use remuda_agent_stats::freezer::{self, Freezer};
use remuda_sys::clock::now_ms;

use crate::job::{Activity, Job};
use crate::sandbox::find_program;

/// After the first line, it copies its input to the control file until the deadline, and then thaws. The arguments are
/// the deadline in seconds, the value that thaws, and the paths of `timeout` and `sh`.
const GUARD: &str = r#"trap '' HUP INT TERM; read -r start || exit
"$3" --foreground -s KILL "$1" "$4" -c 'while read -r state; do echo "$state"; done'; echo "$2""#;
/// With cgroup v1, freezing can get stuck on a process that is being created. As in runc, it starts again after this.
const FREEZE_ATTEMPT: Duration = Duration::from_millis(25);
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Dropping it ends the pause.
pub(super) struct Pause<'a> {
    job: &'a Job,
    containers: Vec<Frozen>,
    limit: Duration,
    /// In Unix milliseconds.
    started_ms: Option<u64>,
}

struct Frozen {
    name: String,
    freezer: Freezer,
    /// The input of its guard. None if a user has paused it, and will resume it.
    guard: Option<ChildStdin>,
}

/// The control file, and the values that freeze and thaw.
fn control(freezer: &Freezer) -> (PathBuf, [&'static str; 2]) {
    match freezer {
        Freezer::V1(directory) => (directory.join("freezer.state"), ["FROZEN", "THAWED"]),
        Freezer::V2(directory) => (directory.join("cgroup.freeze"), ["1", "0"]),
    }
}

/// Returns whether the cgroup was frozen.
pub(super) fn thaw(freezer: &Freezer) -> io::Result<bool> {
    let (path, [_, thawed]) = control(freezer);
    let was_frozen = fs::read_to_string(&path)?.trim() != thawed;
    fs::write(path, thawed).map(|()| was_frozen)
}

impl Frozen {
    fn read(&self, path: &Path) -> Result<String> {
        fs::read_to_string(path).with_context(|| format!("container {} has stopped", self.name))
    }

    /// A process that joins the cgroup makes it report "freezing" again, but does not run.
    fn is_thawed(&self) -> Result<bool> {
        let (path, [_, thawed]) = control(&self.freezer);
        Ok(self.read(&path)?.trim() == thawed)
    }

    fn has_stopped(&self) -> Result<bool> {
        Ok(match &self.freezer {
            Freezer::V1(directory) => self.read(&directory.join("freezer.state"))?.trim() == "FROZEN",
            Freezer::V2(directory) => self.read(&directory.join("cgroup.events"))?.contains("frozen 1"),
        })
    }

    /// Only the guard freezes, so that nothing can do it after the deadline.
    async fn freeze(&self) -> Result<()> {
        let (_, [frozen, _]) = control(&self.freezer);
        let mut patience = FREEZE_ATTEMPT;
        loop {
            if let Some(mut guard) = self.guard.as_ref() {
                guard.write_all(format!("{frozen}\n").as_bytes()).context("the guard of the pause has ended")?;
            }
            while self.is_thawed()? {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            let (began, can_retry) = (Instant::now(), self.guard.is_some() && matches!(self.freezer, Freezer::V1(_)));
            while !can_retry || began.elapsed() < patience {
                if self.has_stopped()? {
                    return Ok(());
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            // A process may also be waiting for the disk.
            patience += FREEZE_ATTEMPT;
            thaw(&self.freezer)?;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

impl<'a> Pause<'a> {
    /// Starts the guards, which do nothing yet.
    pub async fn prepare(job: &'a Job, running: &[&ContainerInfo], limit: Duration) -> Result<Pause<'a>> {
        ensure!(!limit.is_zero(), "the longest pause must not be 0");
        let mut containers = Vec::new();
        for container in running {
            let (container, activity) = (ContainerInfo::clone(container), job.activity());
            let frozen = job.blocking(move |_| {
                let ContainerInfo { name, pid, is_paused, .. } = container;
                let freezer = pid.and_then(freezer::of_container).with_context(|| {
                    format!("container {name} has no freezer cgroup: set the volume's snapshot mode to `stop`")
                })?;
                let guard = if is_paused { None } else { Some(start_guard(&freezer, limit, activity)?) };
                Ok(Frozen { name, freezer, guard })
            });
            containers.push(frozen.await?);
        }
        Ok(Pause { job, containers, limit, started_ms: None })
    }

    /// Runs `work` while the containers are frozen, and returns the length of the pause.
    pub async fn during<T>(mut self, work: impl Future<Output = Result<T>>) -> Result<(T, Duration)> {
        let (began, started_ms, limit) = (Instant::now(), now_ms(), self.limit);
        self.started_ms = Some(started_ms);
        for container in &mut self.containers {
            self.job.host.storage.record_pause(&container.name, started_ms, started_ms + limit.as_millis() as u64);
            container.guard.iter_mut().try_for_each(|guard| guard.write_all(b"\n")).context("start the pause")?;
        }
        let frozen_work = async {
            futures::future::try_join_all(self.containers.iter().map(Frozen::freeze)).await?;
            work.await
        };
        let outcome = tokio::time::timeout(limit, frozen_work).await;
        // The guards' deadlines are later than this one.
        let (Ok(outcome), true) = (outcome, began.elapsed() < limit) else {
            bail!(
                "the copy needed a pause of more than {}, and was discarded: allow a longer pause in the volume's \
                 `snapshot` settings, or use a file system with reflinks",
                remuda_api::units::duration(limit)
            );
        };
        let value = outcome?;
        for container in &self.containers {
            ensure!(!container.is_thawed()?, "container {} was resumed during the copy: try again", container.name);
        }
        drop(self);
        Ok((value, began.elapsed()))
    }
}

impl Drop for Pause<'_> {
    fn drop(&mut self) {
        let Some(started_ms) = self.started_ms else { return };
        for container in self.containers.iter().filter(|container| container.guard.is_some()) {
            // The guard does the same a moment later, unless it has been killed.
            let _ = thaw(&container.freezer);
        }
        let ended_ms = now_ms().min(started_ms + self.limit.as_millis() as u64);
        for container in &self.containers {
            self.job.host.storage.record_pause(&container.name, started_ms, ended_ms);
        }
    }
}

fn start_guard(freezer: &Freezer, limit: Duration, activity: Activity) -> Result<ChildStdin> {
    let (path, [_, thawed]) = control(freezer);
    let output = File::options().write(true).open(&path).with_context(|| format!("open {}", path.display()))?;
    let mut command = Command::new(find_program("sh")?);
    command.args(["-c", GUARD, "remuda-pause", &format!("{:.3}", limit.as_secs_f64()), thawed]);
    command.args([find_program("timeout")?, find_program("sh")?]).env_clear().current_dir("/");
    command.stdin(Stdio::piped()).stdout(output).stderr(Stdio::null()).process_group(0);
    let mut guard = command.spawn().context("start the guard of the pause")?;
    // Docker kills everything in the cgroup of an agent's container when the agent ends.
    for root in freezer::root_cgroups() {
        let _ = fs::write(root.join("cgroup.procs"), guard.id().to_string());
    }
    let input = guard.stdin.take().context("the guard has no input")?;
    std::thread::Builder::new().name("remuda-pause".into()).spawn(move || {
        let _activity = activity;
        guard.wait()
    })?;
    Ok(input)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The guard writes to a plain file here. An agent that dies closes the input, and one that is stopped keeps it open.
    #[tokio::test]
    async fn the_guard_thaws_when_its_input_closes_and_at_its_deadline() {
        for (limit, closes_input) in [(Duration::from_secs(3600), true), (Duration::from_secs(1), false)] {
            let (dir, activities) = (tempfile::tempdir().unwrap(), tokio::sync::watch::Sender::new(()));
            let freezer = Freezer::V1(dir.path().to_owned());
            fs::write(control(&freezer).0, "").unwrap();
            let mut input = start_guard(&freezer, limit, activities.subscribe()).unwrap();
            input.write_all(b"\nFROZEN\n").unwrap();
            let _open = (!closes_input).then_some(input);
            activities.closed().await;
            assert_eq!(fs::read_to_string(control(&freezer).0).unwrap(), "FROZEN\nTHAWED\n");
        }
    }
}
