//! Runs the server's etcd member, and starts it again if it exits.
//!
//! The kernel kills the member when the server dies, so a restarted server never finds an earlier one.

use std::collections::VecDeque;
use std::ffi::OsString;
use std::io::{self, BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, getpid, getppid};
use remuda_sys::supervise;
use remuda_throttle::Backoff;

use super::config::{self, Managed};
use super::version::{Version, skip_san_flag};
use super::{Identity, certificates};
use crate::etcd::{Settings, Tls};

const RESTART: Backoff = Backoff::from_millis(100, 5_000);
/// After this time, an exit is a new failure.
const STABLE_AFTER: Duration = Duration::from_secs(30);
/// A stopping member hands over its leadership first.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);
const LINES_KEPT: usize = 3;
const LINE_MAX_CHARS: usize = 400;

const FLAGS: [&str; 13] = [
    "--client-cert-auth",
    "--peer-client-cert-auth",
    "--enable-grpc-gateway=false",
    // An election begins 0.75 to 1.5 s after the last heartbeat. Pre-vote keeps a slow member from forcing one.
    "--heartbeat-interval=75",
    "--election-timeout=750",
    "--pre-vote=true",
    // Remuda checks the quorum itself. etcd's check also forbids adding a learner while any member is down.
    "--strict-reconfig-check=false",
    "--max-txn-ops=1024",
    "--max-request-bytes=8388608",
    // The log entries since the last snapshot stay in memory.
    "--snapshot-count=5000",
    "--logger=zap",
    "--log-level=warn",
    "--log-outputs=stderr",
];

/// The path of `etcd`.
pub fn program() -> Result<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let found = std::env::split_paths(&path).map(|directory| directory.join("etcd")).find(|path| path.is_file());
    found.context(
        "the program `etcd` is not on PATH: install version 3.4 or later, for example with `apt install etcd-server`",
    )
}

/// Fails if a restarted server cannot run its member. The member of a killed server may still be exiting.
pub(super) fn wait_for_ports(identity: &Identity) -> Result<()> {
    program()?;
    let started = Instant::now();
    while identity.check_etcd().is_err() && started.elapsed() < STOP_TIMEOUT {
        std::thread::sleep(RESTART.first_delay());
    }
    identity.check_etcd()
}

/// A running member. Dropping it kills the process.
pub struct Member {
    shared: Arc<Shared>,
    settings: Settings,
}

#[derive(Default)]
struct Shared {
    status: Mutex<Status>,
    changed: Condvar,
}

#[derive(Default)]
struct Status {
    /// It is reaped only under the lock, so its process ID is safe to signal.
    child: Option<Child>,
    is_stopping: bool,
    last_lines: VecDeque<String>,
}

impl Member {
    pub fn start(data_dir: &Path, identity: &Identity, managed: &Managed) -> Result<Member> {
        Member::start_with(data_dir, identity, managed, &[])
    }

    /// Starts the member as the only one of its cluster, with the data that it has.
    pub fn start_alone(data_dir: &Path, identity: &Identity, managed: &Managed) -> Result<Member> {
        Member::start_with(data_dir, identity, managed, &["--force-new-cluster"])
    }

    fn start_with(data_dir: &Path, identity: &Identity, managed: &Managed, flags: &[&str]) -> Result<Member> {
        let (certificate, key) = certificates::issue(managed, identity.advertise)?;
        let mut arguments = arguments(data_dir, identity, managed);
        for (flag, name, content) in [
            ("trusted-ca-file", "etcd-ca.pem", &managed.ca_pem),
            ("cert-file", "etcd.pem", &certificate),
            ("key-file", "etcd.key", &key),
        ] {
            let path = config::write_bytes(data_dir, name, content.as_bytes())?.into_os_string();
            arguments.extend([format!("--{flag}").into(), path.clone(), format!("--peer-{flag}").into(), path]);
        }
        arguments.extend(flags.iter().map(OsString::from));
        let (shared, data_dir) = (Arc::new(Shared::default()), data_dir.to_owned());
        let (supervisor, first) = (shared.clone(), command(&data_dir, &arguments)?);
        // A package upgrade can replace the program between two starts.
        let commands = std::iter::once(Ok(first)).chain(std::iter::repeat_with(move || command(&data_dir, &arguments)));
        let run = move || supervise::call("etcd supervisor", || supervisor.supervise(commands));
        // The parent-death signal is tied to the thread that forks, so that thread must live as long as the member.
        std::thread::Builder::new().name("etcd".into()).spawn(run)?;
        let tls = Tls { ca_pem: managed.ca_pem.clone(), identity: Some((certificate, key)) };
        let settings = Settings { endpoints: vec![format!("https://{}", identity.client_socket())], tls: Some(tls) };
        Ok(Member { shared, settings })
    }

    /// How to connect to this member.
    pub fn settings(&self) -> Settings {
        self.settings.clone()
    }

    /// The last lines that etcd has logged, for error messages.
    pub fn last_output(&self) -> String {
        self.shared.status().output()
    }

    /// Asks the member to exit, kills it if it does not, and waits until it is gone.
    pub async fn stop(self) {
        let _ = tokio::task::spawn_blocking(move || self.shared.end(Signal::SIGTERM)).await;
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.shared.end(Signal::SIGKILL);
    }
}

fn arguments(data_dir: &Path, identity: &Identity, managed: &Managed) -> Vec<OsString> {
    let client_url = format!("https://{}", identity.client_socket());
    let own = [
        format!("--name={}", identity.name),
        format!("--quota-backend-bytes={}", identity.quota_bytes),
        format!("--listen-client-urls={client_url}"),
        format!("--advertise-client-urls={client_url}"),
        format!("--listen-peer-urls=https://{}", identity.peer_socket()),
        format!("--initial-advertise-peer-urls={}", identity.peer_url()),
        format!("--initial-cluster={}", managed.initial_cluster),
        format!("--initial-cluster-state={}", if managed.member_id == 0 { "new" } else { "existing" }),
    ];
    let data = ["--data-dir".into(), config::etcd_dir(data_dir).into_os_string()];
    FLAGS.into_iter().map(OsString::from).chain(data).chain(own.map(OsString::from)).collect()
}

fn bare_command() -> Result<Command> {
    let mut command = Command::new(program()?);
    // Variables such as ETCD_NAME would conflict with the flags.
    command.env_clear().stdin(Stdio::null()).process_group(0);
    if cfg!(target_arch = "aarch64") {
        // etcd 3.4 refuses to start on arm64 without it.
        command.env("ETCD_UNSUPPORTED_ARCH", "arm64");
    }
    Ok(command)
}

/// Fails if the installed version cannot take over the member's data.
fn command(data_dir: &Path, arguments: &[OsString]) -> Result<Command> {
    let (mut command, version) = (bare_command()?, Version::of(bare_command()?));
    version.map(|version| version.take_over(data_dir)).transpose()?;
    command.stdout(Stdio::null()).stderr(Stdio::piped()).arg(skip_san_flag(version)).args(arguments);
    let server = getpid();
    let die_with_server = move || {
        nix::sys::prctl::set_pdeathsig(Signal::SIGKILL)?;
        if getppid() == server { Ok(()) } else { Err(io::ErrorKind::BrokenPipe.into()) }
    };
    // SAFETY: prctl and getppid are async-signal-safe, and the closure does not allocate.
    unsafe { command.pre_exec(die_with_server) };
    Ok(command)
}

impl Status {
    fn output(&self) -> String {
        Vec::from(self.last_lines.clone()).join("; ")
    }
}

impl Shared {
    fn status(&self) -> MutexGuard<'_, Status> {
        self.status.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn supervise(&self, commands: impl Iterator<Item = Result<Command>>) {
        let mut backoff = RESTART;
        for command in commands {
            let started = Instant::now();
            let outcome = command.and_then(|mut command| Ok(self.run_once(&mut command)?));
            let status = self.status();
            if status.is_stopping {
                return;
            }
            match outcome {
                Ok(()) => tracing::error!("etcd has exited and will be started again: {}", status.output()),
                Err(error) => tracing::error!("cannot start etcd: {error:#}"),
            }
            if started.elapsed() > STABLE_AFTER {
                backoff.reset();
            }
            let waited = self.changed.wait_timeout_while(status, backoff.next_delay(), |status| !status.is_stopping);
            if waited.is_ok_and(|(status, _)| status.is_stopping) {
                return;
            }
        }
    }

    fn run_once(&self, command: &mut Command) -> io::Result<()> {
        let output = {
            let mut status = self.status();
            if status.is_stopping {
                return Ok(());
            }
            status.child.insert(command.spawn()?).stderr.take()
        };
        for line in output.into_iter().flat_map(|output| BufReader::new(output).split(b'\n')).map_while(Result::ok) {
            let line = summary(&String::from_utf8_lossy(&line));
            tracing::debug!(target: "etcd", "{line}");
            let mut status = self.status();
            if status.last_lines.len() == LINES_KEPT {
                status.last_lines.pop_front();
            }
            status.last_lines.push_back(line);
        }
        let mut status = self.status();
        let reaped = status.child.take().map(|mut child| child.kill().and_then(|()| child.wait()));
        self.changed.notify_all();
        reaped.transpose().map(drop)
    }

    /// Ends the supervision, signals the member and waits for a limited time.
    fn end(&self, signal: Signal) {
        let mut status = self.status();
        status.is_stopping = true;
        if let Some(child) = &status.child {
            let _ = kill(Pid::from_raw(child.id().cast_signed()), signal);
        }
        self.changed.notify_all();
        drop(self.changed.wait_timeout_while(status, STOP_TIMEOUT, |status| status.child.is_some()));
    }
}

/// The message and the error of one of etcd's JSON log lines.
fn summary(line: &str) -> String {
    let fields: serde_json::Value = serde_json::from_str(line).unwrap_or_default();
    let parts: Vec<&str> = ["msg", "error"].iter().filter_map(|name| fields[name].as_str()).collect();
    let text = if parts.is_empty() { line.to_owned() } else { parts.join(": ") };
    text.chars().filter(|character| !character.is_control()).take(LINE_MAX_CHARS).collect()
}
