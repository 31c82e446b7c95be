//! The flags of `remuda server` for a fleet with several servers, and what the process does after its removal.
//!
//! A removed server closes its ports and stops etcd. If it has an agent, the process stays as that agent's supervisor,
//! and serves again when the host is promoted.

use std::fs::File;
use std::io::{self, IsTerminal, Read};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use nix::fcntl::{Flock, FlockArg};
use remuda_orchestrator::data_dir::lock::Lock;
use remuda_orchestrator::members::config::Config;
use remuda_orchestrator::members::options::Join;
use remuda_orchestrator::members::token::Token;
use remuda_orchestrator::members::{Options, removed};
use remuda_orchestrator::servers::local;
use remuda_sys::watchdog::Watchdog;
use tokio::signal::unix::{SignalKind, signal};

use super::agent;
use crate::common::failure::{Context, Failure};

/// The flags that describe one start, and are therefore not stored in a unit.
pub const JOIN_FLAGS: [&str; 2] = ["join", "token-file"];
/// A restored server starts without etcd, so backups do not record these.
pub const NOT_BACKED_UP: [&str; 9] =
    ["data-dir", "join", "token-file", "etcd", "etcd-ca", "etcd-cert", "etcd-key", "etcd-port", "etcd-quota"];
/// A token is about 100 bytes long.
const TOKEN_MAX_BYTES: u64 = 1024;
const STANDBY_POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Clone, Debug, clap::Args)]
pub struct ClusterArgs {
    /// Join the fleet of the server at this address as another server; needed only at the first start
    #[arg(long, value_name = "ADDRESS:PORT", requires = "token_file")]
    pub join: Option<String>,
    /// File that contains the token from `remuda token create --server`, or `-` for standard input
    #[arg(long, value_name = "FILE", requires = "join")]
    token_file: Option<PathBuf>,
    /// TCP port on which the servers' etcd members connect to each other. The next port is used on loopback
    /// [default: the API port plus 3, which is 8446]
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..65_535))]
    etcd_port: Option<u16>,
    /// Size limit of the database of this server's etcd member, such as 16GiB [default: 8GiB]
    #[arg(long = "etcd-quota", value_name = "SIZE", value_parser = crate::common::quantity::memory_bytes)]
    etcd_quota_bytes: Option<u64>,
    /// Store the fleet's state in this external etcd cluster; repeatable, or separated by commas
    #[arg(long = "etcd", value_name = "URL", value_delimiter = ',')]
    etcd_urls: Vec<String>,
    /// CA certificate of the external etcd
    #[arg(long, value_name = "FILE", value_parser = absolute)]
    etcd_ca: Option<PathBuf>,
    /// Client certificate for the external etcd
    #[arg(long, value_name = "FILE", value_parser = absolute)]
    etcd_cert: Option<PathBuf>,
    /// Key of that client certificate
    #[arg(long, value_name = "FILE", value_parser = absolute)]
    etcd_key: Option<PathBuf>,
}

/// The flags are passed to a service as they were typed, and a service has another working directory.
fn absolute(text: &str) -> Result<PathBuf, &'static str> {
    if text.starts_with('/') { Ok(text.into()) } else { Err("expected an absolute path") }
}

impl ClusterArgs {
    /// Reads the token unless `token_text` is given. A server that has been admitted does not need it any more.
    pub fn options(&self, name: String, data_dir: &Path, token_text: Option<&str>) -> Result<Options, Failure> {
        let mut join = None;
        if let Some((address, file)) = self.join.as_ref().zip(self.token_file.as_ref()) {
            let is_admitted =
                Config::load(data_dir).is_ok_and(|config| config.is_some()) && !removed::is_noted(data_dir);
            let read = || {
                let text = token_text.map_or_else(|| read_token(file), |text| Ok(text.to_owned()))?;
                Token::parse(&text).cannot("use the token")
            };
            let token = match is_admitted {
                true if file == Path::new("-") && token_text.is_none() => None,
                true => read().ok(),
                false => Some(read()?),
            };
            join = Some(Join { address: agent::server_address(address)?, token });
        }
        let ClusterArgs { etcd_port, etcd_quota_bytes, etcd_urls, etcd_ca, etcd_cert, etcd_key, .. } = self.clone();
        let options = Options { name, join, etcd_port, etcd_quota_bytes, etcd_urls, etcd_ca, etcd_cert, etcd_key };
        options.external().map_err(|error| Failure::usage(format!("{error:#}")))?;
        Ok(options)
    }
}

/// The text in a token file, or on standard input for `-`.
pub fn read_token(file: &Path) -> Result<String, Failure> {
    let mut bytes = Vec::new();
    if file == Path::new("-") {
        if io::stdin().is_terminal() {
            eprintln!("Paste the join token, then press Enter and Ctrl-D:");
        }
        io::stdin().take(TOKEN_MAX_BYTES).read_to_end(&mut bytes).cannot("read the join token from standard input")?;
    } else {
        // The argument is not repeated if it is a token that was given in place of a file name.
        let is_token = |text: &str| Token::is_server_token(text) || remuda_agent::link::Token::parse(text).is_ok();
        if file.to_str().is_some_and(is_token) {
            return Err(Failure::usage("--token-file takes the name of a file, not the token")
                .advice("pipe the token in with `echo TOKEN |`, and use `--token-file -`"));
        }
        File::open(file)
            .and_then(|opened| opened.take(TOKEN_MAX_BYTES).read_to_end(&mut bytes))
            .cannot(format!("read the join token from {}", file.display()))?;
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Moves the files of a removed server aside. Returns whether the server is a removed one.
pub fn settle_removal(data_dir: &Path) -> Result<bool, Failure> {
    if let Some(kept) = local::put_away(data_dir).cannot("move the removed server's files aside")? {
        tracing::warn!(
            "this server was removed from the fleet. {} still contains the fleet's keys and an old copy of its state: \
             delete it when the other servers work",
            kept.display()
        );
    }
    Ok(removed::is_removed(data_dir))
}

/// Whether this process belongs to the systemd unit.
pub fn runs_in(unit: &str) -> bool {
    std::fs::read_to_string("/proc/self/cgroup").is_ok_and(|groups| groups.contains(&format!("/{unit}")))
}

/// Keeps systemd from restarting a removed server that has no agent to supervise.
pub fn disable_unit() {
    const UNIT: &str = "remuda-server.service";
    if runs_in(UNIT) {
        let disabled = std::process::Command::new("systemctl").args(["disable", "--now", "--no-block", UNIT]).status();
        if !disabled.is_ok_and(|status| status.success()) {
            tracing::warn!("cannot disable the service: run `systemctl disable --now {UNIT}`");
        }
    }
}

/// Whether a removed server's process is waiting in [`stand_by`].
pub fn is_standing_by(data_dir: &Path) -> bool {
    File::open(removed::mark_path(data_dir))
        .is_ok_and(|mark| Flock::lock(mark, FlockArg::LockExclusiveNonblock).is_err())
}

/// Waits until the host has been promoted (true) or the process is asked to stop (false).
pub async fn stand_by(data_dir: &Path) -> Result<bool, Failure> {
    tracing::info!("no server runs on this host any more; this process only supervises the agent");
    let mark = File::open(removed::mark_path(data_dir)).cannot("wait for a promotion")?;
    let _standing_by =
        Flock::lock(mark, FlockArg::LockShared).map_err(|(_, error)| error).cannot("wait for a promotion")?;
    let mut terminate = signal(SignalKind::terminate()).cannot("handle signals")?;
    let mut interrupt = signal(SignalKind::interrupt()).cannot("handle signals")?;
    let mut watchdog = Watchdog::of_environment();
    let is_admitted = || Config::load(data_dir).is_ok_and(|config| config.is_some());
    while !(is_admitted() && Lock::try_acquire(data_dir).is_ok_and(|lock| lock.is_some())) {
        watchdog.ready_and_alive(Instant::now());
        tokio::select! {
            () = tokio::time::sleep(STANDBY_POLL_INTERVAL) => {}
            _ = terminate.recv() => return Ok(false),
            _ = interrupt.recv() => return Ok(false),
        }
    }
    Ok(true)
}
