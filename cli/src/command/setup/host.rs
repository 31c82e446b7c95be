//! The steps that `init` and `join` share: inspecting, locking and checking the local host.

use std::ffi::OsString;
use std::io::ErrorKind;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener};
use std::path::{Path, PathBuf};
use std::time::Duration;

use ipnetwork::Ipv4Network;
use remuda_agent::AgentOptions;
use remuda_agent::doctor::{judge, look};

use super::decide::{self, Installation};
use super::record::{JOIN_FILE, Record};
use super::{env_file, systemd};
use crate::client::connection::{CA_FILE, DEFAULT_DATA_DIR, INIT_FILE};
use crate::command::local::supervisor::JOINED_FILE;
use crate::command::local::{agent, server};
use crate::common::failure::{Context, Failure};
use crate::common::forwarded::flag;
use crate::common::{escape, quantity};

#[derive(Clone, Debug, clap::Args)]
pub struct SetupArgs {
    /// Do not run the host checks of `remuda doctor`
    #[arg(long)]
    skip_checks: bool,
    /// How long to wait for the host to become ready
    #[arg(long, value_name = "TIME", default_value = "2m", value_parser = quantity::duration)]
    pub timeout: Duration,
}

impl SetupArgs {
    /// Runs the host checks and returns their warnings.
    pub async fn check(&self, options: &AgentOptions, pools: &[Ipv4Network]) -> Result<Vec<String>, Failure> {
        if self.skip_checks {
            return Ok(Vec::new());
        }
        check(options, pools).await
    }
}

/// Runs the host checks and returns their warnings.
pub async fn check(options: &AgentOptions, pools: &[Ipv4Network]) -> Result<Vec<String>, Failure> {
    eprintln!("Checking this host");
    decide::host_checks(&judge(&look::look(options, pools).await))
}

pub fn print_warnings(warnings: &[String]) {
    for warning in warnings {
        eprintln!("warning: {}", escape::text(warning));
    }
}

/// Checks the platform and excludes other setups until the result is dropped.
///
/// The lock is an abstract socket, so it leaves no file behind and is released when the process is killed.
pub fn lock(command: &str, role: &str) -> Result<UnixListener, Failure> {
    decide::platform(command, role, nix::unistd::geteuid().is_root(), systemd::is_running())?;
    match SocketAddr::from_abstract_name("remuda-setup").and_then(|name| UnixListener::bind_addr(&name)) {
        Err(error) if error.kind() == ErrorKind::AddrInUse => {
            Err(Failure::new("another `remuda init`, `remuda join` or `remuda restore` is running on this host")
                .advice("wait until it has finished"))
        }
        result => result.cannot("lock this host for the setup"),
    }
}

/// Looks for state in the given directories, in the default ones and in those of earlier runs.
pub fn installation(server_dir: Option<&Path>, agent_dir: &Path) -> Result<Installation, Failure> {
    let (init, join) = (Record::load(INIT_FILE)?, Record::load(JOIN_FILE)?);
    let mut server_dirs: Vec<PathBuf> = init.iter().map(|record| record.data_dir.clone()).collect();
    server_dirs.extend(server_dir.map(Path::to_owned));
    server_dirs.push(DEFAULT_DATA_DIR.into());
    let mut agent_dirs: Vec<PathBuf> = join.iter().map(|record| record.data_dir.clone()).collect();
    agent_dirs.push(agent_dir.to_owned());
    agent_dirs.extend(server_dirs.iter().map(|directory| directory.join(server::AGENT_DIR)));
    let server_env = std::fs::read_to_string(systemd::SERVER.env_file).unwrap_or_default();
    Ok(Installation {
        init,
        join,
        server_dir: server_dirs.into_iter().find(|directory| directory.join(CA_FILE).exists()),
        member_dir: agent_dirs.into_iter().find(|directory| directory.join(JOINED_FILE).exists()),
        server_unit: systemd::SERVER.state()?,
        is_server_only: env_file::has_flag(&server_env, "--no-agent"),
    })
}

/// A service has another working directory than the command that sets it up.
pub fn absolute(data_dir: &Path) -> Result<PathBuf, Failure> {
    std::path::absolute(data_dir).cannot(format!("use the data directory {}", data_dir.display()))
}

/// `--docker SOCKET` if the socket came from `DOCKER_HOST`, which the service does not inherit.
pub fn docker_flag(host: &agent::HostArgs, options: &AgentOptions) -> Vec<OsString> {
    match &options.docker {
        Some(socket) if host.docker.is_none() && socket != Path::new(agent::DOCKER_SOCKET) => flag("docker", socket),
        _ => Vec::new(),
    }
}
