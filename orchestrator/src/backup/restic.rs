//! Runs restic on the server, to store its own backup in a target and to delete the snapshots of volumes.

use std::fs::{File, Permissions};
use std::io::Write;
use std::os::fd::AsRawFd;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use remuda_api::volume::target::{Repository, SERVER_REPOSITORY};
use remuda_decide::volumes::operations::pruning::ServerTask;
use remuda_restic::errors::{self, Cause};
use remuda_restic::location::{self, Location};
use remuda_restic::{forget, listing, settings};
use rustix::fs::{MemfdFlags, memfd_create};

/// The name of the backup in each snapshot.
const FILE_NAME: &str = "server.backup";
/// Opening a repository takes a few requests and one key derivation. restic would retry for a quarter of an hour.
const PROBE_LIMIT: Duration = Duration::from_secs(60);
/// A backup without images has at most some hundred megabytes.
const RUN_LIMIT: Duration = Duration::from_secs(15 * 60);
/// The operation that waits for a deletion has a shorter limit.
const FORGET_LIMIT: Duration = Duration::from_secs(7 * 60 * 60);
/// How long an interrupted restic may take to remove its lock, which is one request.
const CLEANUP_LIMIT: Duration = Duration::from_secs(10);
/// By time, so that a server which keeps restarting does not displace the backups from before.
const RETENTION: [&str; 4] = ["--keep-last=3", "--keep-hourly=24", "--keep-daily=7", "--keep-weekly=4"];

/// The context of an error after which the upload must not be repeated.
#[derive(Debug)]
pub(super) struct NotPruned;

impl std::fmt::Display for NotPruned {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the backup is stored, but older ones were not removed")
    }
}

/// A file that is never on a disk. Processes of the server's user can open it by its path.
pub(super) struct MemoryFile(pub File);

impl MemoryFile {
    pub fn new(content: &str) -> Result<MemoryFile> {
        let mut file = File::from(memfd_create("restic", MemfdFlags::CLOEXEC).context("create a file in memory")?);
        // ssh rejects a key that others can read.
        file.set_permissions(Permissions::from_mode(0o600))?;
        file.write_all(content.as_bytes())?;
        Ok(MemoryFile(file))
    }

    /// Not below `/proc/self`, because ssh closes the descriptors that it inherits.
    fn path(&self) -> String {
        format!("/proc/{}/fd/{}", std::process::id(), self.0.as_raw_fd())
    }
}

/// Stores `backup` below `target`, and applies the retention to the snapshots that have `tag`.
pub(super) async fn upload(target: &Repository, password: String, tag: &str, backup: &MemoryFile) -> Result<()> {
    let separator = if target.location.ends_with('/') { "" } else { "/" };
    let location = format!("{}{separator}{SERVER_REPOSITORY}", target.location);
    let restic = Restic::new(Repository { location, password, ..target.clone() })?;
    match restic.probe().await {
        Err(error) if error.downcast_ref() == Some(&Cause::NoRepository) => {
            // Otherwise the backups would go to the mount point of a file system that is not mounted.
            Restic::new(target.clone())?.probe().await?;
            restic.run(&["init"], None, RUN_LIMIT).await?;
        }
        probed => drop(probed?),
    }
    let tag = format!("--tag={tag}");
    restic.run_locked(&["backup", "--stdin", "--stdin-filename", FILE_NAME, &tag], Some(backup), RUN_LIMIT).await?;
    // One group, because the leader changes.
    let forget = [["forget", "--prune", "--group-by=", &tag], RETENTION].concat();
    restic.run_locked(&forget, None, RUN_LIMIT).await.map(drop).context(NotPruned)
}

/// The configuration of a repository, which has its ID.
pub(super) async fn config(repository: Repository) -> Result<Vec<u8>> {
    Restic::new(repository)?.probe().await
}

/// Deletes those of a task's snapshots that have all of its tags, and then the unused data.
pub(super) async fn forget(repository: Repository, task: &ServerTask) -> Result<()> {
    let restic = Restic::new(repository)?;
    let list = async || listing::parse(&restic.run(&["snapshots", "--json", "--no-lock"], None, RUN_LIMIT).await?);
    restic.probe().await?;
    let (listed, successor) = (list().await?, task.successor.as_slice());
    let has_successor = forget::select(&listed, successor, &task.tags) == successor;
    ensure!(has_successor, "the repository lacks the snapshot that the host has reported");
    for command in forget::commands(&forget::select(&listed, &task.snapshots, &task.tags)) {
        restic.run_locked(&command.iter().map(String::as_str).collect::<Vec<_>>(), None, FORGET_LIMIT).await?;
    }
    // restic can exit with 0 although the storage has rejected a deletion.
    let left = forget::select(&list().await?, &task.snapshots, &task.tags);
    ensure!(left.is_empty(), "the snapshots are still there: check that the pruning credentials may delete");
    Ok(())
}

struct Restic {
    program: PathBuf,
    repository: Repository,
    options: Vec<String>,
    /// The files to which the options refer.
    files: Vec<MemoryFile>,
}

impl Restic {
    fn new(repository: Repository) -> Result<Restic> {
        let find = |name: &str, package: &str| {
            remuda_sys::programs::find(name)
                .with_context(|| format!("{name} is not installed on the server: install the package {package}"))
        };
        let (program, options) = (find("restic", "restic")?, vec!["--no-cache".into(), "--quiet".into()]);
        let mut restic = Restic { program, repository: repository.clone(), options, files: Vec::new() };
        if let Some(certificate) = &repository.ca_certificate {
            let path = restic.add_file(certificate)?;
            restic.options.push(format!("--cacert={path}"));
        }
        if location::parse(&repository)? == Location::Sftp {
            let key = restic.add_file(repository.ssh_key.as_deref().unwrap_or_default())?;
            let known_hosts = restic.add_file(repository.known_hosts.as_deref().unwrap_or_default())?;
            let config = restic.add_file(&settings::ssh_config(&key, &known_hosts))?;
            let (ssh, login) = (find("ssh", "openssh-client")?, ssh_login(&repository.location));
            restic.options.push(format!("--option=sftp.command={} -F {config} {login} -s sftp", ssh.display()));
        }
        Ok(restic)
    }

    fn add_file(&mut self, text: &str) -> Result<String> {
        let file = MemoryFile::new(&settings::file_content(text))?;
        let path = file.path();
        self.files.push(file);
        Ok(path)
    }

    async fn probe(&self) -> Result<Vec<u8>> {
        self.run(&["cat", "config", "--no-lock"], None, PROBE_LIMIT).await
    }

    /// Removes the stale lock of a server that was stopped during an upload.
    async fn run_locked(&self, args: &[&str], input: Option<&MemoryFile>, limit: Duration) -> Result<Vec<u8>> {
        match self.run(args, input, limit).await {
            Err(error) if error.downcast_ref() == Some(&Cause::Locked) => {
                self.run(&["unlock"], None, PROBE_LIMIT).await?;
                self.run(args, input, limit).await
            }
            result => result,
        }
    }

    /// Returns the standard output.
    async fn run(&self, args: &[&str], input: Option<&MemoryFile>, limit: Duration) -> Result<Vec<u8>> {
        let stdout = MemoryFile::new("")?;
        let (stderr, mut command) = (MemoryFile::new("")?, tokio::process::Command::new(&self.program));
        command.args(&self.options).args(args).env_clear();
        command.envs(settings::environment(&self.repository, &self.repository.location));
        command.stdin(input.map(|file| File::open(file.path())).transpose()?.map_or_else(Stdio::null, Stdio::from));
        command.stdout(stdout.0.try_clone()?).stderr(stderr.0.try_clone()?);
        let status = run_interruptibly(command, limit).await.context("run restic")?;
        if status.is_some_and(|status| status.success()) {
            return Ok(tokio::fs::read(stdout.path()).await?);
        }
        let output = String::from_utf8_lossy(&tokio::fs::read(stderr.path()).await?).into_owned();
        let output = settings::hide_secrets(&self.repository, output);
        tracing::warn!(repository = self.repository.location, "restic failed: {:?}", output.trim());
        // Every reader sees this error, but only an administrator may see the location, which restic's messages have.
        Err(match errors::cause(&output) {
            Some((cause, _)) => cause.into(),
            None if status.is_none() => Cause::Unreachable.into(),
            None => anyhow!("restic failed; the server's log has its output"),
        })
    }
}

/// Returns None after `limit`. Then, and if the future is dropped, the program gets SIGINT, so that restic removes its
/// lock. Other hosts could remove that only after 30 minutes.
async fn run_interruptibly(mut command: tokio::process::Command, limit: Duration) -> Result<Option<ExitStatus>> {
    remuda_sys::priority::Normal::prepare().apply_to(command.as_std_mut());
    let mut child = command.kill_on_drop(true).spawn()?;
    let (mut sender, receiver) = tokio::sync::oneshot::channel();
    tokio::spawn(async move {
        let status = tokio::select! {
            status = tokio::time::timeout(limit, child.wait()) => status.ok(),
            () = sender.closed() => None,
        };
        if let Some(pid) = child.id() {
            let _ = kill(Pid::from_raw(pid.cast_signed()), Signal::SIGINT);
            let _ = tokio::time::timeout(CLEANUP_LIMIT, child.wait()).await;
        }
        let _ = sender.send(status);
    });
    Ok(receiver.await?.transpose()?)
}

/// The arguments of ssh for an SFTP location that [`location::parse`] has accepted.
fn ssh_login(location: &str) -> String {
    let address = location.trim_start_matches("sftp:");
    let (address, separator) = address.strip_prefix("//").map_or((address, ':'), |url| (url, '/'));
    let login = address.split(separator).next().unwrap_or_default();
    let (login, port) = login.rsplit_once(':').filter(|_| !login.ends_with(']')).unwrap_or((login, "22"));
    format!("-p {port} {}", login.replace(['[', ']'], ""))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    #[tokio::test]
    async fn a_cancelled_program_can_remove_its_lock() {
        let directory = tempfile::tempdir().expect("a directory");
        let lock = directory.path().join("lock");
        let wait_for = async |exists: bool| {
            while lock.exists() != exists {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        // A shell cannot trap a signal that its parent ignores, as a background job does.
        let mut command = tokio::process::Command::new("env");
        command.args(["--default-signal=INT", "sh"]);
        command.current_dir(&directory).args(["-c", "trap 'rm lock; exit' INT; : >lock; while sleep 0.1; do :; done"]);
        tokio::select! {
            ended = super::run_interruptibly(command, Duration::from_secs(600)) => panic!("{ended:?}"),
            () = wait_for(true) => {}
        }
        tokio::time::timeout(Duration::from_secs(60), wait_for(false)).await.expect("the lock is removed");
    }

    #[test]
    fn both_forms_of_an_sftp_location_become_arguments_of_ssh() {
        let locations = ["sftp:u@nas:/a:b", "sftp://u@nas:2222//b", "sftp://u@[::1]/b", "sftp://u@[::1]:23/b"];
        assert_eq!(locations.map(super::ssh_login), ["-p 22 u@nas", "-p 2222 u@nas", "-p 22 u@::1", "-p 23 u@::1"]);
    }
}
