//! Runs restic in a sandbox, with limits on the time that it spends retrying.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use remuda_api::volume::target::Repository;
use remuda_restic::errors::{self, Cause};
use remuda_restic::location::{self, Location};
use remuda_restic::settings;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};

use crate::job::Job;
use crate::locks::Access;
use crate::sandbox::{Child, Exit, Sandbox, find_program, socket_pair};
use crate::space;
use crate::store::Store;
use crate::tree::Directory;

/// Opening a repository takes a few requests and one key derivation.
const PROBE_LIMIT: Duration = Duration::from_secs(25);
/// restic has stalled if it reads and writes less than this much in this time. Its progress messages are shorter.
const STALL: (u64, Duration) = (256 << 10, Duration::from_secs(300));
const WATCH_INTERVAL: Duration = Duration::from_millis(250);
const LOCK_INTERVAL: Duration = Duration::from_secs(5);
/// A list of 100,000 snapshots is one line of about this length.
const OUTPUT_MAX_BYTES: usize = 64 << 20;

/// The arguments and directories of one run.
#[derive(Default)]
pub(super) struct Call {
    args: Vec<String>,
    mounts: Vec<(String, Directory, Access)>,
    is_read_only: bool,
    limit: Option<Duration>,
    is_decided: Option<fn(&str) -> bool>,
    keeps_labels: bool,
}

impl Call {
    pub fn new<const N: usize>(args: [&str; N]) -> Call {
        Call::default().with(args)
    }

    pub fn with<S: AsRef<str>>(mut self, args: impl IntoIterator<Item = S>) -> Call {
        self.args.extend(args.into_iter().map(|arg| arg.as_ref().to_owned()));
        self
    }

    pub fn mount(mut self, path: String, directory: Directory, access: Access) -> Call {
        self.mounts.push((path, directory, access));
        self
    }

    /// It takes no lock, so it also works on a repository that is full or read-only.
    pub fn read_only(self) -> Call {
        Call { is_read_only: true, ..self.with(["--no-lock"]) }
    }

    pub fn within(self, limit: Duration) -> Call {
        Call { limit: Some(limit), ..self }
    }

    /// The run ends with the code 1 as soon as its error output passes this test.
    pub fn until(self, is_decided: fn(&str) -> bool) -> Call {
        Call { is_decided: Some(is_decided), ..self }
    }

    /// See [`Sandbox::keeps_labels`].
    pub fn keeping_labels(self) -> Call {
        Call { keeps_labels: true, ..self }
    }
}

pub(super) struct Restic<'a> {
    pub job: &'a Job,
    repository: &'a Repository,
    is_sftp: bool,
    /// The repository, if it is a directory.
    pub directory: Option<Directory>,
    cache: Option<Directory>,
}

type OnLine<'a> = &'a mut (dyn FnMut(&[u8]) + Send);

impl<'a> Restic<'a> {
    pub async fn new(job: &'a Job, repository: &'a Repository, creates_directory: bool) -> Result<Restic<'a>> {
        find_program("restic")?;
        let location = location::parse(repository)?;
        let mut restic = Restic { job, repository, is_sftp: location == Location::Sftp, directory: None, cache: None };
        if let Location::Directory(path) = location {
            let opened = job.in_docker(move || {
                if creates_directory {
                    std::fs::create_dir_all(&path).with_context(|| format!("create {}", path.display()))?;
                }
                path.exists().then(|| Directory::open(&path)).transpose()
            });
            restic.directory =
                Some(opened.await?.ok_or_else(|| restic.error(Cause::NoRepository, "no such directory"))?);
        }
        Ok(restic)
    }

    /// Fails quickly unless the repository exists and the password is right.
    pub async fn open(job: &'a Job, repository: &'a Repository) -> Result<Restic<'a>> {
        let restic = Restic::new(job, repository, false).await?;
        restic.probe().await?;
        Ok(restic)
    }

    /// Without a cache, restic downloads each directory's metadata separately. This one lasts as long as the job.
    /// A disk that has only its reserve left gets none.
    pub async fn with_cache(self) -> Result<Restic<'a>> {
        if self.directory.is_some() || space::require(&self.job.volumes_directory().await?, 0).is_err() {
            return Ok(self);
        }
        Ok(Restic { cache: Some(Store::create(self.job).await?.scratch(self.job).await?), ..self })
    }

    pub async fn probe(&self) -> Result<()> {
        self.output(Call::new(["cat", "config"]).read_only().within(PROBE_LIMIT)).await.map(drop)
    }

    /// The output of a successful run.
    pub async fn output(&self, call: Call) -> Result<Vec<u8>> {
        Ok(self.output_and_warnings(call).await?.0)
    }

    /// The output and the error output of a successful run.
    pub async fn output_and_warnings(&self, call: Call) -> Result<(Vec<u8>, String)> {
        let mut output = Vec::new();
        let mut keep = |line: &[u8]| output.extend(line.iter().take(OUTPUT_MAX_BYTES - output.len()));
        let exit = self.run(&call, &mut keep).await?;
        self.check(&exit).map(|()| (output, exit.stderr))
    }

    pub fn check(&self, exit: &Exit) -> Result<()> {
        match errors::cause(&exit.stderr) {
            // restic only warns about a file that it cannot delete.
            Some((Cause::AppendOnly, line)) => Err(self.error(Cause::AppendOnly, line)),
            _ if exit.code == 0 => Ok(()),
            Some((Cause::NoRepository, _)) => Err(self.error(Cause::NoRepository, &exit.summary())),
            Some((cause, line)) => Err(self.error(cause, line)),
            None => bail!("repository {}: restic failed: {}", self.repository.location, self.quote(&exit.summary())),
        }
    }

    pub fn error(&self, cause: Cause, detail: &str) -> anyhow::Error {
        anyhow!(self.quote(detail)).context(cause).context(format!("repository {}", self.repository.location))
    }

    /// A part of restic's output, without secrets.
    pub fn quote(&self, output: &str) -> String {
        settings::hide_secrets(self.repository, output.to_owned())
    }

    /// Removes stale locks, and waits up to `limit` for the others.
    pub async fn run_locked(&self, call: &Call, limit: Duration, on_line: OnLine<'_>) -> Result<Exit> {
        let (began, mut pause) = (Instant::now(), Duration::ZERO);
        loop {
            let exit = self.run(call, on_line).await?;
            let is_locked = exit.code != 0 && matches!(errors::cause(&exit.stderr), Some((Cause::Locked, _)));
            if !is_locked || began.elapsed() > limit {
                return Ok(exit);
            }
            self.job.set_waiting(format!("another program has locked the repository {}", self.repository.location));
            tokio::time::sleep(std::mem::replace(&mut pause, LOCK_INTERVAL)).await;
            self.output(Call::new(["unlock"]).within(PROBE_LIMIT)).await?;
        }
    }

    pub async fn run(&self, call: &Call, on_line: OnLine<'_>) -> Result<Exit> {
        let ((output, stdout), mut sandbox) = (socket_pair()?, self.sandbox(call));
        sandbox.stdout = Some(stdout);
        let child = sandbox.spawn(self.job).await?;
        let read = async {
            let (mut output, mut line) = (BufReader::new(output), Vec::new());
            while (&mut output).take(OUTPUT_MAX_BYTES as u64).read_until(b'\n', &mut line).await? > 0 {
                on_line(&line);
                line.clear();
            }
            anyhow::Ok(())
        };
        Ok(tokio::try_join!(self.watch(child, call), read)?.0)
    }

    /// Waits for restic, which retries most errors for a quarter of an hour, and may wait for a silent server for ever.
    async fn watch(&self, mut child: Child, call: &Call) -> Result<Exit> {
        let (began, limit) = (Instant::now(), call.limit);
        let (mut progressed, mut progress_bytes) = (began, 0);
        loop {
            if let Ok(exit) = tokio::time::timeout(WATCH_INTERVAL, child.wait()).await {
                return exit;
            }
            match io_bytes(child.pid) {
                Some(bytes) if bytes < progress_bytes + STALL.0 => {}
                bytes => (progressed, progress_bytes) = (Instant::now(), bytes.unwrap_or(0)),
            }
            let is_late = limit.is_some_and(|limit| began.elapsed() > limit) || progressed.elapsed() > STALL.1;
            let stderr = child.stderr();
            if call.is_decided.is_some_and(|is_decided| is_decided(&stderr)) {
                return Ok(Exit { code: 1, stderr });
            }
            match errors::cause(&stderr) {
                Some((cause, line))
                    if is_late || matches!(cause, Cause::Full | Cause::Untrusted | Cause::AppendOnly) =>
                {
                    return Err(self.error(cause, line));
                }
                // A long run may get past one rejected request.
                Some((cause @ (Cause::Denied | Cause::NoRepository), line)) if limit.is_some() => {
                    return Err(self.error(cause, line));
                }
                None if is_late => {
                    let detail = stderr.lines().next_back().unwrap_or("restic makes no progress");
                    return Err(self.error(Cause::Unreachable, detail));
                }
                _ => {}
            }
        }
    }

    fn sandbox(&self, call: &Call) -> Sandbox {
        let Repository { location, ca_certificate, ssh_key, known_hosts, .. } = self.repository;
        let mut restic = Sandbox::new(if self.is_sftp { &["restic", "ssh"] } else { &["restic"] });
        restic.is_network_client = true;
        restic.keeps_labels = call.keeps_labels;
        restic.args(&call.args);
        let location = if self.directory.is_some() { "/repository" } else { location };
        restic.environment.extend(settings::environment(self.repository, location));
        if let Some(directory) = &self.directory {
            restic.mount(location, directory, if call.is_read_only { Access::Read } else { Access::Write });
        }
        restic.args([if self.cache.is_some() { "--cache-dir=/cache" } else { "--no-cache" }]);
        self.cache.iter().for_each(|cache| restic.mount("/cache", cache, Access::Write));
        call.mounts.iter().for_each(|(path, directory, access)| restic.mount(path, directory, *access));
        restic.args(ca_certificate.as_ref().map(|_| "--cacert=/secrets/ca.pem"));
        let config = self.is_sftp.then(|| settings::ssh_config("/secrets/key", "/secrets/known_hosts"));
        let files = [
            ("/secrets/ca.pem", ca_certificate),
            ("/secrets/key", ssh_key),
            ("/secrets/known_hosts", known_hosts),
            ("/root/.ssh/config", &config),
        ];
        restic
            .files
            .extend(files.into_iter().filter_map(|(path, text)| Some((path, settings::file_content(text.as_ref()?)))));
        restic
    }
}

/// How much a process has read and written, including its sockets.
fn io_bytes(pid: u32) -> Option<u64> {
    let counters = std::fs::read_to_string(format!("/proc/{pid}/io")).ok()?;
    counters.lines().take(2).map(|line| line.split_once(": ")?.1.parse::<u64>().ok()).sum()
}
