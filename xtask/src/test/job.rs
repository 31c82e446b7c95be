//! A unit of work of the test run: one test, one test program or one check.

use super::group::Group;
use crate::cargo;
use anyhow::{Context, Result, bail};
use remuda_lab::process;
use std::fs::{self, File};
use std::io::Write;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

pub const LOGS: &str = "target/test/logs";

/// The default time after which a process is considered hung.
pub const TIME_LIMIT: Duration = Duration::from_mins(25);

/// What limits a job, which decides what may run beside it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    /// It needs prompt scheduling, so no other fleet runs beside it.
    Quiet,
    /// It uses at most one core and starts no fleet. One such job runs beside the quiet ones.
    Compute,
    /// It tolerates a busy machine. These jobs run concurrently, after the quiet ones.
    Shared,
    /// It gets only the CPU time that no other job uses, and so runs beside all of them.
    Idle,
}

type Work = Box<dyn FnOnce(&File) -> Result<Option<Vec<Job>>> + Send>;

pub struct Job {
    pub group: Group,
    pub lane: Lane,
    pub name: String,
    /// Other jobs wait for it.
    pub is_planning: bool,
    /// Writes its output to the file.
    work: Work,
}

/// The result of a job.
pub struct Finished {
    pub group: Group,
    pub lane: Lane,
    pub name: String,
    pub output: String,
    pub result: Result<()>,
    pub took: Duration,
    /// The jobs that a successful [`Job::planning`] returned.
    pub planned: Option<Vec<Job>>,
}

impl Job {
    pub fn new(group: Group, lane: Lane, name: &str, work: impl FnOnce(&File) -> Result<()> + Send + 'static) -> Job {
        Job { group, lane, name: name.to_owned(), is_planning: false, work: Box::new(|log| work(log).map(|()| None)) }
    }

    /// A job that is no test itself: it builds what other jobs need, and returns those.
    pub fn planning(
        group: Group,
        lane: Lane,
        name: &str,
        work: impl FnOnce() -> Result<Vec<Job>> + Send + 'static,
    ) -> Job {
        Job { group, lane, name: name.to_owned(), is_planning: true, work: Box::new(|_| work().map(Some)) }
    }

    pub fn run(self) -> Finished {
        let (started, path) = (Instant::now(), self.log_path());
        let Job { group, lane, name, work, .. } = self;
        let log = fs::create_dir_all(cargo::at(LOGS)).and_then(|()| File::create(&path));
        let mut result = log.with_context(|| format!("creating {}", path.display())).and_then(|log| {
            catch_unwind(AssertUnwindSafe(|| work(&log))).unwrap_or_else(|_| bail!("the job panicked"))
        });
        let planned = result.as_mut().ok().and_then(Option::take);
        let output = String::from_utf8_lossy(&fs::read(&path).unwrap_or_default()).into_owned();
        Finished { group, lane, name, output, result: result.map(drop), took: started.elapsed(), planned }
    }

    fn log_path(&self) -> PathBuf {
        let name = self.name.replace(|c: char| !c.is_ascii_alphanumeric() && c != '_', "-");
        cargo::at(LOGS).join(format!("{}-{name}.log", self.group))
    }
}

/// Runs `command` to its end with its output in `log`, and kills it if it hangs.
pub fn execute(command: &mut Command, log: &File) -> Result<()> {
    execute_within(TIME_LIMIT, command, log)
}

/// The same with another time limit.
pub fn execute_within(limit: Duration, command: &mut Command, mut log: &File) -> Result<()> {
    command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log.try_clone()?);
    let mut child = command.spawn().with_context(|| format!("cannot start {:?}", command.get_program()))?;
    let pid = child.id();
    let (sender, ended) = mpsc::channel();
    std::thread::spawn(move || sender.send(child.wait()));
    match ended.recv_timeout(limit) {
        Ok(Ok(status)) if status.success() => Ok(()),
        Ok(status) => bail!("{}", status?),
        Err(_) => {
            process::kill_tree(pid);
            writeln!(log)?;
            bail!("killed after {} minutes", limit.as_secs() / 60)
        }
    }
}

#[test]
fn a_process_is_killed_at_its_limit() {
    let log = File::options().write(true).open("/dev/null").unwrap();
    let error = execute_within(Duration::ZERO, Command::new("sleep").arg("600"), &log).unwrap_err();
    assert_eq!(error.to_string(), "killed after 0 minutes");
    execute_within(TIME_LIMIT, &mut Command::new("true"), &log).unwrap();
}
