//! `remuda leave`: this host ends its part, and nothing of it stays behind.

use std::net::Ipv4Addr;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use remuda_agent::{AgentOptions, AssignmentSource, admin, facts, leftovers};

use super::installed;
use crate::command::local::agent::{DEFAULT_DATA_DIR, HostArgs};
use crate::common::escape::errln;
use crate::common::failure::{Context, Failure, Outcome};

pub const EXAMPLES: &str = "Examples:
  sudo remuda leave            stop this host's containers and remove its Remuda network configuration
  sudo remuda leave --force    do the same if the agent is not running or its data directory is lost

Containers are deleted. Volumes stay on the host, but anonymous ones are not used again.
To move the containers to other hosts first, run `remuda host drain NAME`.";

/// An agent started for this alone opens its socket within a second; a loaded machine needs longer.
const START_LIMIT: Duration = Duration::from_secs(20);
/// An agent that has left ends within this.
const END_LIMIT: Duration = Duration::from_secs(5);
/// How often the socket of an agent that is starting is tried.
const TRY_EVERY: Duration = Duration::from_millis(50);

#[derive(clap::Args)]
pub struct Args {
    /// Clean up even if the agent is not running or its data directory is lost
    #[arg(long)]
    force: bool,
    /// The agent's data directory
    #[arg(long, value_name = "DIR", default_value = "/var/lib/remuda/agent")]
    data_dir: PathBuf,
}

pub fn run(args: Args) -> Outcome {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().cannot("start")?;
    let left = runtime.block_on(leave(&args));
    runtime.shutdown_background();
    left?;
    println!("This host has left the fleet.");
    Ok(ExitCode::SUCCESS)
}

async fn leave(args: &Args) -> Result<(), Failure> {
    let socket = args.data_dir.join(admin::SOCKET);
    match admin::ask(&socket, "status").await {
        Ok(_) => {
            ask(&socket).await?;
            identity_removed(&socket).await;
            Ok(())
        }
        Err(_) if args.force => leave_alone(&args.data_dir, &socket).await,
        Err(error) => Err(Failure::new(format!("cannot reach the agent at {}: {error}", socket.display()))
            .advice("run as root and check --data-dir; if the agent is not running, use `remuda leave --force`")),
    }
}

/// The agent removes its identity after it has answered, and its socket last. A `remuda join` that follows at once
/// must not find the old identity.
async fn identity_removed(socket: &Path) {
    let deadline = Instant::now() + END_LIMIT;
    while socket.exists() && Instant::now() < deadline {
        tokio::time::sleep(TRY_EVERY).await;
    }
}

async fn ask(socket: &Path) -> Result<(), Failure> {
    eprintln!("Stopping containers and removing eBPF programs, interfaces and firewall rules");
    let answer = admin::ask(socket, "leave").await.cannot("read the agent's response")?;
    match answer.get("error").and_then(serde_json::Value::as_str) {
        None => {
            if let Some(why) = answer.get("untold").and_then(serde_json::Value::as_str) {
                errln!("warning: cannot notify the server ({why}); remove this host there with `remuda host rm NAME`");
            }
            Ok(())
        }
        Some(error) => Err(Failure::multiline(&format!("cannot leave the fleet: {error}"))
            .advice("fix the cause and run `remuda leave` again; it continues where it stopped")),
    }
}

/// Runs an agent in this process, by what the last one remembered, only to leave.
async fn leave_alone(data_dir: &Path, socket: &Path) -> Result<(), Failure> {
    let options = cleanup_options(data_dir)?;
    if !data_dir.join(IDENTITY_FILE).exists() {
        return leave_without_identity(&options).await;
    }
    let mut agent = tokio::spawn(remuda_agent::run(options));
    let deadline = Instant::now() + START_LIMIT;
    while admin::ask(socket, "status").await.is_err() {
        if Instant::now() > deadline {
            return Err(Failure::new("the temporary agent for the cleanup did not start")
                .advice("run `remuda doctor` to check this host"));
        }
        tokio::select! {
            () = tokio::time::sleep(TRY_EVERY) => {}
            ended = &mut agent => return Err(match ended {
                Ok(Err(error)) => Failure::multiline(&format!("cannot leave the fleet: {error:#}")),
                _ => Failure::new("the temporary agent exited before the cleanup"),
            }),
        }
    }
    ask(socket).await?;
    // Its identity is the last thing it forgets.
    match tokio::time::timeout(END_LIMIT, agent).await {
        Ok(Ok(Ok(()))) => Ok(()),
        Ok(Ok(Err(error))) => Err(Failure::multiline(&format!("cannot leave the fleet: {error:#}"))),
        Ok(Err(_)) | Err(_) => Err(Failure::new("the temporary agent did not exit cleanly after the cleanup")),
    }
}

/// Takes over only those flags of the installed service that say where things are. Others could fail the start.
fn cleanup_options(data_dir: &Path) -> Result<AgentOptions, Failure> {
    let HostArgs { docker, cni, cni_bin_dir, cni_conf_dir, advertise, private_ip, uplinks, .. } =
        installed::host_args(data_dir).unwrap_or_default();
    let host = HostArgs { docker, cni, cni_bin_dir, cni_conf_dir, ..HostArgs::default() };
    let source = || AssignmentSource::Server { address: NOWHERE.into(), token_file: None };
    let mut options =
        HostArgs { advertise, private_ip, uplinks, ..host.clone() }.options(data_dir.to_owned(), source())?;
    if facts::network(&options).is_err() {
        // The cleanup needs no uplink, and the host may have none. The server does not move a host to this address.
        options =
            HostArgs { advertise: Some(Ipv4Addr::LOCALHOST.into()), ..host }.options(data_dir.to_owned(), source())?;
    }
    // An engine that is only stopped still has the containers, so that case stays an error.
    options.docker.take_if(|socket| UnixStream::connect(socket).is_err() && !is_docker_installed());
    Ok(options)
}

fn is_docker_installed() -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let usual = ["/usr/bin", "/usr/sbin", "/usr/local/bin", "/snap/docker/current/bin"].map(PathBuf::from);
    std::env::split_paths(&path).chain(usual).any(|dir| dir.join("dockerd").exists())
}

/// Finds this host's containers and dataplane in the kernel and in Docker.
async fn leave_without_identity(options: &AgentOptions) -> Result<(), Failure> {
    let directory = options.data_dir.display();
    if let Some(other) = installed_directory() {
        return Err(Failure::new(format!("{directory} has no identity, but {} has one", other.display()))
            .advice(format!("run `remuda leave --force --data-dir {}`", other.display())));
    }
    errln!("{directory} has no identity; searching for leftover containers and eBPF programs");
    match leftovers::remove_all(&options.data_dir, options.docker.as_deref()).await {
        Ok(true) => {
            errln!("warning: the server was not notified; remove this host there with `remuda host rm NAME`");
            Ok(())
        }
        Ok(false) => {
            Err(Failure::new("this host has no Remuda containers or dataplane, so there is nothing to clean up")
                .advice("check that --data-dir is the agent's data directory"))
        }
        Err(error) => Err(Failure::multiline(&format!("cannot leave the fleet: {error:#}"))
            .advice("fix the cause and run `remuda leave --force` again; it continues where it stopped")),
    }
}

/// The default data directory or that of the installed service, if it has an identity.
fn installed_directory() -> Option<PathBuf> {
    let env = ENV_FILES.map(|file| std::fs::read_to_string(file).unwrap_or_default()).join("\n");
    let configured = env.lines().filter_map(|line| line.strip_prefix("REMUDA_AGENT_DATA_DIR="));
    let all = configured.map(|value| value.trim_matches('"')).chain([DEFAULT_DATA_DIR]);
    all.map(PathBuf::from).find(|directory| directory.join(IDENTITY_FILE).exists())
}

const ENV_FILES: [&str; 2] = ["/etc/remuda/server.env", "/etc/remuda/agent.env"];
/// Exists in the data directory of a host that has joined a fleet.
const IDENTITY_FILE: &str = "agent.node";
/// Nobody listens at the discard port of this host: leaving by force needs no server.
const NOWHERE: &str = "127.0.0.1:9";
