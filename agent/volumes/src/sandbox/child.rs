//! The process in a sandbox. It ends when its handle is dropped, and when the agent dies.

use std::io::{self, Read};
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::Stdio;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result};
use nix::errno::Errno;
use nix::sched::{CloneFlags, unshare};
use tokio::sync::oneshot;

use super::labels;
use super::root::{PROGRAMS, Root};
use crate::job::Activity;

/// How much of the start and of the end of a program's error output is kept.
const STDERR_KEPT_BYTES: usize = 4 << 10;
/// How long an interrupted program may clean up.
const INTERRUPT_GRACE: Duration = Duration::from_secs(5);
/// The descriptor of [`Command::channel`] in the program.
const CHANNEL: RawFd = 3;

pub(super) struct Command {
    pub name: &'static str,
    pub args: Vec<String>,
    pub environment: Vec<(String, String)>,
    pub stdin: Option<OwnedFd>,
    pub stdout: Option<OwnedFd>,
    pub channel: Option<OwnedFd>,
    pub keeps_labels: bool,
}

pub(crate) struct Child {
    pub pid: u32,
    pidfd: Arc<OwnedFd>,
    is_interrupted_first: bool,
    stderr: Arc<Mutex<Vec<u8>>>,
    code: oneshot::Receiver<io::Result<i32>>,
}

#[derive(Debug, serde::Serialize, serde::Deserialize)]
pub(crate) struct Exit {
    /// As a shell reports it.
    pub code: i32,
    pub stderr: String,
}

impl Exit {
    /// The first lines of the error output, which usually have the cause.
    pub fn summary(&self) -> String {
        let lines: Vec<_> = self.stderr.lines().map(str::trim).filter(|line| !line.is_empty()).take(3).collect();
        if lines.is_empty() { format!("exit code {}", self.code) } else { lines.join("; ") }
    }
}

impl Child {
    /// The error output so far.
    pub fn stderr(&self) -> String {
        String::from_utf8_lossy(&self.stderr.lock().unwrap_or_else(PoisonError::into_inner)).into_owned()
    }

    /// Waits for the end. It can be cancelled, but must not be called again after it has returned.
    pub async fn wait(&mut self) -> Result<Exit> {
        Ok(Exit { code: (&mut self.code).await??, stderr: self.stderr() })
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        let pidfd = self.pidfd.clone();
        if self.is_interrupted_first && signal(&pidfd, libc::SIGINT) {
            let kill = move || {
                std::thread::sleep(INTERRUPT_GRACE);
                signal(&pidfd, libc::SIGKILL)
            };
            if std::thread::Builder::new().spawn(kill).is_ok() {
                return;
            }
        }
        signal(&self.pidfd, libc::SIGKILL);
    }
}

/// Returns whether the process still existed.
fn signal(pidfd: &OwnedFd, signal: libc::c_int) -> bool {
    // SAFETY: The call takes a descriptor that is open, integers and a null pointer.
    unsafe { libc::syscall(libc::SYS_pidfd_send_signal, pidfd.as_raw_fd(), signal, std::ptr::null::<u8>(), 0) == 0 }
}

pub(super) async fn spawn(root: Root, command: Command, activity: Activity) -> Result<Child> {
    let (send, started) = oneshot::channel();
    // The kernel kills the process when this thread ends, so the thread stays until then.
    std::thread::Builder::new().name("remuda-sandbox".into()).spawn(move || {
        let (_activity, is_interrupted_first) = (activity, root.has_network);
        let (mut process, pidfd) = match start(root, command) {
            Ok(started) => started,
            Err(error) => return drop(send.send(Err(error))),
        };
        let (stderr, (exited, code)) = (Arc::<Mutex<Vec<u8>>>::default(), oneshot::channel());
        let child =
            Child { pid: process.id(), pidfd: Arc::new(pidfd), is_interrupted_first, stderr: stderr.clone(), code };
        drop(send.send(Ok(child)));
        if let Some(output) = process.stderr.take() {
            keep_ends(output, &stderr);
        }
        let _ = exited.send(process.wait().map(|status| status.code().unwrap_or(128 + status.signal().unwrap_or(0))));
    })?;
    started.await.context("the thread of the sandbox has ended")?
}

fn start(root: Root, command: Command) -> Result<(std::process::Child, OwnedFd)> {
    let has_pid_namespace = !root.has_network;
    let priority = remuda_sys::priority::Normal::prepare();
    root.enter()?;
    // A container manager may have taken the only listener that a process can have.
    if command.keeps_labels
        && let Err(error) = labels::protect()
    {
        tracing::warn!("{} may change SELinux labels, because seccomp is unavailable: {error:#}", command.name);
    }
    if has_pid_namespace {
        // When the first process ends, the kernel kills all that it has started.
        unshare(CloneFlags::CLONE_NEWPID).context("create a PID namespace")?;
    }
    let stdio = |descriptor: Option<OwnedFd>| descriptor.map_or_else(Stdio::null, Stdio::from);
    let mut process = std::process::Command::new(format!("{PROGRAMS}/{}", command.name));
    priority.apply_to(&mut process);
    process.arg0(command.name).args(command.args).env_clear().envs(command.environment);
    process.envs([("PATH", PROGRAMS), ("HOME", "/root"), ("LC_ALL", "C"), ("TZ", "UTC")]);
    process.stdin(stdio(command.stdin)).stdout(stdio(command.stdout)).stderr(Stdio::piped()).process_group(0);
    let channel = command.channel.as_ref().map(AsRawFd::as_raw_fd);
    // SAFETY: The function only makes system calls, which is allowed between fork and exec.
    let process = unsafe { process.pre_exec(move || prepare(channel, has_pid_namespace)) }.spawn()?;
    // SAFETY: The call takes only integers. The process has not been reaped, so the ID is still its own.
    let pidfd = RawFd::try_from(Errno::result(unsafe { libc::syscall(libc::SYS_pidfd_open, process.id(), 0) })?)?;
    // SAFETY: The kernel has just opened this descriptor.
    Ok((process, unsafe { OwnedFd::from_raw_fd(pidfd) }))
}

/// Runs in the new process.
fn prepare(channel: Option<RawFd>, has_pid_namespace: bool) -> io::Result<()> {
    // SAFETY: The calls take integers and constant strings.
    unsafe {
        Errno::result(libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL))?;
        if let Some(channel) = channel {
            Errno::result(libc::dup2(channel, CHANNEL))?;
            Errno::result(libc::fcntl(CHANNEL, libc::F_SETFD, 0))?;
        }
        // glibc changes modes through /proc/self/fd. Only the sandbox's own processes are visible there.
        if has_pid_namespace {
            let (flags, options) = (libc::MS_RDONLY | libc::MS_NOSUID | libc::MS_NOEXEC, c"subset=pid".as_ptr());
            Errno::result(libc::mount(c"proc".as_ptr(), c"/proc".as_ptr(), c"proc".as_ptr(), flags, options.cast()))?;
        }
    }
    Ok(())
}

fn keep_ends(mut output: impl Read, kept: &Mutex<Vec<u8>>) {
    let mut buffer = [0; 4096];
    while let Ok(count @ 1..) = output.read(&mut buffer) {
        let mut kept = kept.lock().unwrap_or_else(PoisonError::into_inner);
        kept.extend(&buffer[..count]);
        if let Some(end) = kept.len().checked_sub(STDERR_KEPT_BYTES).filter(|end| *end > STDERR_KEPT_BYTES) {
            kept.drain(STDERR_KEPT_BYTES..end);
        }
    }
}
