//! `remuda promote-host`: the agent runs this to start a server on its host. The token is on standard input.

use std::ffi::{OsStr, OsString};
use std::fs::OpenOptions;
use std::net::{IpAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{ExitCode, Stdio};
use std::time::Duration;

use remuda_orchestrator::members::options::Join;
use remuda_orchestrator::members::token::Token;
use remuda_orchestrator::members::{Options, join, removed};
use remuda_orchestrator::servers::local;

use super::changes::Changes;
use super::record::Record;
use super::systemd::{AGENT, SERVER};
use super::{env_file, host, init};
use crate::client::connection::{DEFAULT_DATA_DIR, INIT_FILE};
use crate::command::local::{membership, server};
use crate::common::escape::errln;
use crate::common::failure::{Context, Failure, Outcome};
use crate::common::forwarded::flag;

const API_PORT: u16 = 8443;
const LOG_FILE: &str = "server.log";
const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(clap::Args)]
pub struct Args {
    /// Address of a server of the fleet
    #[arg(long, value_name = "ADDRESS:PORT")]
    join: String,
    /// Name of the new server
    #[arg(long)]
    name: String,
    /// Address at which the other servers reach it
    #[arg(long, value_name = "IP")]
    advertise: IpAddr,
    /// Data directory of this host's agent
    #[arg(long, value_name = "DIR")]
    agent_dir: PathBuf,
}

pub async fn run(args: Args) -> Outcome {
    let token = Token::parse(&membership::read_token(Path::new("-"))?).cannot("use the token")?;
    let agent_dir = host::absolute(&args.agent_dir)?;
    let data_dir = server_dir(&agent_dir);
    let listen = remuda_orchestrator::listen::socket::covering(([0, 0, 0, 0], API_PORT).into(), args.advertise);
    let is_standing_by = membership::is_standing_by(&data_dir);
    if !is_standing_by {
        TcpListener::bind(listen).cannot(format!("listen on {listen}"))?;
    }
    let join = Some(Join { address: args.join, token: Some(token) });
    let options = Options { name: args.name.clone(), join, ..Options::default() };
    local::admit(&data_dir, &options, args.advertise, listen)
        .await
        .map_err(|error| Failure::new(format!("{error:#}")))?;
    if is_standing_by {
        return Ok(ExitCode::SUCCESS);
    }
    let flags = [flag("name", args.name), flag("advertise", args.advertise.to_string()), flag("data-dir", &data_dir)];
    let words = [vec!["--no-agent".into()], flags.concat()].concat();
    if membership::runs_in(AGENT.name) {
        start_service(&data_dir, &agent_dir, &words)?;
    } else {
        start_process(&data_dir, &words).await?;
        let command = words.join(OsStr::new(" "));
        errln!(
            "systemd does not run this agent, so nothing restarts the new server; supervise `remuda server {}`",
            command.to_string_lossy()
        );
    }
    Ok(ExitCode::SUCCESS)
}

/// The agent's parent directory is used only if it is known to be Remuda's.
fn server_dir(agent_dir: &Path) -> PathBuf {
    let is_ours = |parent: &&Path| {
        *parent == Path::new(DEFAULT_DATA_DIR) || removed::is_removed(parent) || join::is_pending(parent)
    };
    let parent = agent_dir.parent().filter(|_| agent_dir.ends_with(server::AGENT_DIR)).filter(is_ours);
    parent.map_or_else(|| agent_dir.join("server"), Path::to_owned)
}

fn start_service(data_dir: &Path, agent_dir: &Path, words: &[OsString]) -> Result<(), Failure> {
    let env = env_file::render(&[("REMUDA_AGENT_DATA_DIR", agent_dir.as_os_str())], init::OPTIONS_VARIABLE, words)?;
    SERVER.configure(&env, &mut Changes::default())?;
    SERVER.start()?;
    let api = format!("https://127.0.0.1:{API_PORT}");
    Record { api, data_dir: data_dir.to_owned(), fixed: "promoted".into(), is_complete: false }.complete(INIT_FILE)
}

/// Without systemd, the server runs in the background. Returns when it has joined.
async fn start_process(data_dir: &Path, words: &[OsString]) -> Result<(), Failure> {
    let path = data_dir.join(LOG_FILE);
    let log = || OpenOptions::new().create(true).append(true).open(&path).cannot(format!("open {}", path.display()));
    let mut command = tokio::process::Command::new(std::env::current_exe().cannot("find the path of this executable")?);
    command.arg("server").args(words).stdin(Stdio::null()).stdout(log()?).stderr(log()?).process_group(0);
    let mut server = command.spawn().cannot("start the server")?;
    while join::is_pending(data_dir) {
        if server.try_wait().cannot("wait for the server")?.is_some() {
            let log = std::fs::read_to_string(&path).unwrap_or_default();
            let last = log.lines().rev().find(|line| line.starts_with("error: ")).unwrap_or_default();
            return Err(Failure::new(format!("the server has exited; see {}: {last}", path.display())));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
