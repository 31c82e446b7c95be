//! The agent beside the server: a process of its own that outlives the server and is never there twice.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::fcntl::{Flock, FlockArg};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use remuda_api::resource::{TokenCreate, TokenCreated};
use remuda_throttle::Backoff;
use reqwest::Method;
use tokio::io::AsyncWriteExt;
use tokio::process::{Child, Command};

use crate::client::{Client, Refusal};
use crate::common::failure::{Context, Failure};

/// The agent holds a lock on this file of its data directory as long as it runs.
pub const LOCK_FILE: &str = "agent.pid";
/// The agent writes this when it has joined.
pub const JOINED_FILE: &str = "agent.node";
/// The first restart comes well within a second. An agent that cannot start logs its error every few seconds.
const RESTART: Backoff = Backoff::from_millis(100, 5_000);
/// An agent that ran for this long was well: the next death is a new one.
const WELL_AFTER: Duration = Duration::from_secs(30);
/// How a supervisor tells a program where it wants to hear of it (sd_notify(3), sd_watchdog_enabled(3)).
const SUPERVISORS: [&str; 3] = ["NOTIFY_SOCKET", "WATCHDOG_USEC", "WATCHDOG_PID"];
/// Holds the arguments of an agent that a server started. An agent without it is never stopped.
const ARGUMENTS_VARIABLE: &str = "REMUDA_SUPERVISED_ARGUMENTS";
/// The token is used at once.
const TOKEN_TTL_S: u64 = 60;

pub struct Supervisor {
    pub program: PathBuf,
    /// Everything after `agent`, but for the token.
    pub arguments: Vec<OsString>,
    /// The agent's own.
    pub data_dir: PathBuf,
    /// For a join token, as long as the agent has not joined.
    pub client: Option<Client>,
}

impl Supervisor {
    /// Keeps one agent running until it ends by itself without an error: then somebody asked it to.
    pub async fn keep(self) {
        let mut backoff = RESTART;
        loop {
            let was_member = self.is_member();
            if let Err(error) = other_agent_ended(&self.data_dir, &self.joined_arguments()).await {
                tracing::warn!("cannot check whether an agent is already running: {error}");
            }
            if was_member && !self.is_member() {
                return tracing::info!("this host has left the fleet; the local agent will not be restarted");
            }
            let started = Instant::now();
            match self.run_once().await {
                Ok(status) if status.success() => {
                    return tracing::info!("the local agent was stopped on request and will not be restarted");
                }
                Ok(status) => tracing::warn!("the local agent exited ({status}); restarting it"),
                Err(failure) => tracing::error!("cannot start the local agent: {failure}"),
            }
            if started.elapsed() > WELL_AFTER {
                backoff.reset();
            }
            tokio::time::sleep(backoff.next_delay()).await;
        }
    }

    fn joined_arguments(&self) -> OsString {
        self.arguments.join(OsStr::new(" "))
    }

    /// Has joined, and has not left.
    fn is_member(&self) -> bool {
        self.data_dir.join(JOINED_FILE).exists()
    }

    async fn run_once(&self) -> Result<ExitStatus, Failure> {
        let token = match self.is_member() {
            true => None,
            false => Some(self.token().await?),
        };
        let mut child = self.spawn(token.is_some())?;
        if let (Some(token), Some(mut stdin)) = (token, child.stdin.take()) {
            stdin.write_all(format!("{token}\n").as_bytes()).await.cannot("pass the join token to the agent")?;
        }
        child.wait().await.cannot("wait for the agent")
    }

    async fn token(&self) -> Result<String, Failure> {
        let wish = TokenCreate { rotate: false, server: false, uses: 1, ttl_s: TOKEN_TTL_S };
        let client =
            self.client.as_ref().ok_or_else(|| Failure::new("this host runs no server that could admit it"))?;
        let created: TokenCreated =
            client.send(Method::POST, &["tokens"], &wish).await.map_err(Refusal::into_failure)?;
        Ok(created.token)
    }

    /// In a process group of its own, so that Ctrl-C at the server's terminal is not meant for it.
    fn spawn(&self, with_token: bool) -> Result<Child, Failure> {
        let mut command = Command::new(&self.program);
        command.arg("agent").args(&self.arguments).stdout(Stdio::null()).process_group(0);
        command.env(ARGUMENTS_VARIABLE, self.joined_arguments());
        // Who supervises the server hears of the server: this agent is looked after here.
        for variable in SUPERVISORS {
            command.env_remove(variable);
        }
        match with_token {
            true => command.args(["--token-file", "-"]).stdin(Stdio::piped()),
            false => command.stdin(Stdio::null()),
        };
        command.spawn().cannot(format!("start {} agent", self.program.display()))
    }
}

/// Whether `environ`, in the format of `/proc/PID/environ`, is that of an agent that a server started with other
/// arguments.
fn is_outdated(environ: &[u8], arguments: &OsStr) -> bool {
    let prefix = format!("{ARGUMENTS_VARIABLE}=");
    let recorded = environ.split(|byte| *byte == 0).find_map(|entry| entry.strip_prefix(prefix.as_bytes()));
    recorded.is_some_and(|recorded| recorded != arguments.as_bytes())
}

/// Returns when no agent has this data directory. Stops an agent that a server started with other `arguments`.
async fn other_agent_ended(data_dir: &Path, arguments: &OsStr) -> io::Result<()> {
    let path = data_dir.join(LOCK_FILE);
    let file = match File::open(&path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(error),
    };
    let file = match Flock::lock(file, FlockArg::LockSharedNonblock) {
        Ok(_) => return Ok(()),
        Err((file, Errno::EWOULDBLOCK)) => file,
        Err((_, error)) => return Err(error.into()),
    };
    let pid = std::fs::read_to_string(&path).unwrap_or_default();
    let outdated = pid.trim().parse::<i32>().ok().filter(|pid| {
        std::fs::read(format!("/proc/{pid}/environ")).is_ok_and(|environ| is_outdated(&environ, arguments))
    });
    if let Some(pid) = outdated {
        tracing::info!("the options of the local agent (process {pid}) have changed; restarting it");
        if let Err(error) = kill(Pid::from_raw(pid), Signal::SIGTERM) {
            tracing::warn!("cannot stop the local agent, so it keeps its old options: {error}");
        }
    } else {
        tracing::info!("the local agent is already running (process {}); keeping it", pid.trim());
    }
    // A lock is granted the moment its holder dies, whoever its parent was.
    let waited = tokio::task::spawn_blocking(move || Flock::lock(file, FlockArg::LockShared).map(drop)).await;
    tracing::warn!("the local agent has exited");
    waited.map_err(io::Error::other)?.map_err(|(_, error)| error.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn folder(name: &str) -> PathBuf {
        let folder = std::env::temp_dir().join(format!("remuda-supervisor-{name}-{}", std::process::id()));
        std::fs::create_dir_all(&folder).expect("a folder");
        folder
    }

    #[test]
    fn only_an_agent_that_a_server_started_with_other_options_is_restarted() {
        let environ = format!("HOME=/root\0{ARGUMENTS_VARIABLE}=--name h1\0TERM=dumb\0");
        assert!(!is_outdated(environ.as_bytes(), OsStr::new("--name h1")));
        assert!(is_outdated(environ.as_bytes(), OsStr::new("--name h1 --xdp off")));
        assert!(!is_outdated(b"HOME=/root\0", OsStr::new("--name h1 --xdp off")));
    }

    #[tokio::test]
    async fn an_agent_with_other_options_is_asked_to_stop() {
        use std::os::unix::process::ExitStatusExt;
        use tokio::io::AsyncReadExt;

        let folder = folder("outdated");
        let script = format!("exec 9>{LOCK_FILE}; flock 9; echo $$ >&9; echo; read line");
        let mut command = Command::new("sh");
        command.args(["-c", &script]).current_dir(&folder).env(ARGUMENTS_VARIABLE, "--xdp auto");
        let mut agent = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("a shell");
        agent.stdout.take().expect("a pipe").read_u8().await.expect("it has the lock");
        let ended = other_agent_ended(&folder, OsStr::new("--xdp off"));
        tokio::time::timeout(Duration::from_secs(60), ended).await.expect("it has ended").expect("the lock is free");
        assert_eq!(agent.wait().await.expect("a status").signal(), Some(Signal::SIGTERM as i32));
        std::fs::remove_dir_all(&folder).expect("removed");
    }

    #[tokio::test]
    async fn without_another_agent_there_is_nothing_to_wait_for() {
        let folder = folder("free");
        other_agent_ended(&folder, OsStr::new("")).await.expect("no lock file yet");
        std::fs::write(folder.join(LOCK_FILE), "7\n").expect("written");
        other_agent_ended(&folder, OsStr::new("")).await.expect("nobody holds it");
        std::fs::remove_dir_all(&folder).expect("removed");
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn an_agent_that_runs_is_waited_for_until_it_lets_go() {
        let folder = folder("held");
        let file = File::create(folder.join(LOCK_FILE)).expect("created");
        let held = Flock::lock(file, FlockArg::LockExclusive).expect("free");
        let waiting = tokio::spawn({
            let folder = folder.clone();
            async move { other_agent_ended(&folder, OsStr::new("")).await }
        });
        assert!(
            tokio::time::timeout(Duration::from_millis(50), async {
                while !waiting.is_finished() {
                    tokio::task::yield_now().await
                }
            })
            .await
            .is_err()
        );
        drop(held);
        waiting.await.expect("no panic").expect("granted");
        std::fs::remove_dir_all(&folder).expect("removed");
    }
}
