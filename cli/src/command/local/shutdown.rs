//! `remuda shutdown-hook`: the `ExecStop` of the systemd units. If the host is shutting down, it has the agent drain and
//! stop the containers. If only the unit stops, it does nothing.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::time::Duration;

use remuda_agent::admin;
use remuda_sys::watchdog::Watchdog;

use super::agent::DEFAULT_DATA_DIR;
use crate::common::failure::{Context, Failure, Outcome};

/// How long systemd waits after the agent's last response.
const PATIENCE: Duration = Duration::from_secs(30);
const PROBE_INTERVAL: Duration = Duration::from_secs(5);

#[derive(clap::Args)]
pub struct Args {
    /// The agent's data directory
    #[arg(long, value_name = "DIR", env = "REMUDA_AGENT_DATA_DIR", default_value = DEFAULT_DATA_DIR)]
    data_dir: PathBuf,
}

pub async fn run(args: Args) -> Outcome {
    let state = Command::new("systemctl").arg("is-system-running").output().cannot("run systemctl")?;
    if state.stdout.trim_ascii() != b"stopping" {
        return Ok(ExitCode::SUCCESS);
    }
    let socket = args.data_dir.join(admin::SOCKET);
    let answer = tokio::select! {
        answer = admin::ask(&socket, "shutdown") => answer,
        never = extend_timeout(&socket) => match never {},
    };
    if answer.as_ref().is_err_and(|error| matches!(error.kind(), ErrorKind::NotFound | ErrorKind::ConnectionRefused)) {
        println!("No agent is running, so no containers were stopped.");
        return Ok(ExitCode::SUCCESS);
    }
    let answer = answer.cannot("ask the agent to stop the containers")?;
    if answer["still_running"].as_array().is_none_or(|names| !names.is_empty()) {
        return Err(Failure::new(format!("the agent did not stop all containers: {answer}")));
    }
    println!("All containers have stopped.");
    Ok(ExitCode::SUCCESS)
}

/// Grace periods can exceed the unit's `TimeoutStopSec`. An agent that responds enforces its own limits.
async fn extend_timeout(socket: &Path) -> std::convert::Infallible {
    let systemd = Watchdog::of_environment();
    loop {
        tokio::time::sleep(PROBE_INTERVAL).await;
        if admin::ask(socket, "plan").await.is_ok() {
            systemd.extend_timeout(PATIENCE);
        }
    }
}
