//! `remuda servers`, and `remuda node promote` and `demote`: the servers of the fleet.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use remuda_api::resource::Host;
use remuda_api::servers::{Server, ServerState};
use reqwest::Method;

use super::host::exact_host;
use crate::client::{Client, Refusal};
use crate::common::escape::errln;
use crate::common::failure::{Failure, Outcome};
use crate::output::listing::{ListingArgs, outln};
use crate::output::servers::warning;

pub const EXAMPLES: &str = "Examples:
  remuda servers                   list the servers, their health and the leader
  remuda servers -o json | jq -r '.[] | select(.is_leader) | .address'
  remuda servers rm h3

To add a server, use `remuda node promote HOST` or `remuda token create --server`.";

const KEYS_REMAIN: &str = "It knew the fleet's CA, etcd's keys, and the secrets.key and gossip key of every environment. \
    `remuda status` warns until you replace them with `remuda ca rotate --all`. It could also read every stored secret \
    and password: change those if you do not trust that machine.";
/// For a new server to copy the state and the pushed images.
const PROMOTE_LIMIT: Duration = Duration::from_secs(180);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(clap::Args)]
pub struct Args {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    output: ListingArgs,
}

#[derive(clap::Subcommand)]
enum Command {
    /// List the servers (same as `remuda servers`)
    #[command(
        visible_alias = "list",
        after_help = "Examples:
  remuda servers ls
  remuda servers ls -o json"
    )]
    Ls(ListingArgs),
    /// Remove a server, whether it is running or lost; its host stays in the fleet
    #[command(
        visible_alias = "remove",
        after_help = "Examples:
  remuda servers rm h3

The command is rejected if the remaining servers would have no quorum."
    )]
    Rm {
        /// Full name, or ADDRESS:PORT
        name: String,
    },
}

pub async fn run(args: Args, client: &Client) -> Outcome {
    match args.command.unwrap_or(Command::Ls(args.output)) {
        Command::Ls(output) => {
            let servers = list(client).await?;
            let output = if args.output.quiet { args.output } else { output };
            output.print(&servers)?;
            warn_about_count(&servers);
        }
        Command::Rm { name } => {
            client.delete(&["servers", &name]).await.map_err(Refusal::into_failure)?;
            outln!("{name}: removed")?;
            errln!("{KEYS_REMAIN}");
            warn_after_change(client).await;
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn list(client: &Client) -> Result<Vec<Server>, Failure> {
    client.get(&["servers"]).await
}

pub fn warn_about_count(servers: &[Server]) {
    if let Some(warning) = warning(servers) {
        errln!("warning: {warning}");
    }
}

/// The change has succeeded, even if the server that the client uses has stopped because of it.
async fn warn_after_change(client: &Client) {
    if let Ok(servers) = list(client).await {
        warn_about_count(&servers);
    }
}

pub async fn promote(hosts: &[String], client: &Client) -> Outcome {
    for typed in hosts {
        let name = exact_host(client, typed).await?;
        if server_on(&name, client).await?.is_some_and(|server| server.state != ServerState::Joining) {
            outln!("Host {name} already runs a server.")?;
            continue;
        }
        errln!("Starting a server on {name}");
        let path = ["hosts", &name, "promote"];
        let _: Host = client.send(Method::POST, &path, &serde_json::json!({})).await.map_err(Refusal::into_failure)?;
        wait_healthy(&name, client).await?;
        outln!("Host {name} now runs a server.")?;
    }
    warn_after_change(client).await;
    Ok(ExitCode::SUCCESS)
}

pub async fn demote(hosts: &[String], client: &Client) -> Outcome {
    for typed in hosts {
        let name = exact_host(client, typed).await?;
        match server_on(&name, client).await? {
            Some(server) => {
                client.delete(&["servers", &server.name]).await.map_err(Refusal::into_failure)?;
                outln!("Host {name} no longer runs a server.")?;
                errln!("{KEYS_REMAIN}");
            }
            None => outln!("Host {name} runs no server.")?,
        }
    }
    warn_after_change(client).await;
    Ok(ExitCode::SUCCESS)
}

async fn server_on(host: &str, client: &Client) -> Result<Option<Server>, Failure> {
    Ok(list(client).await?.into_iter().find(|server| server.host.as_deref() == Some(host)))
}

async fn wait_healthy(host: &str, client: &Client) -> Result<(), Failure> {
    let (started, mut shown) = (Instant::now(), String::new());
    loop {
        let status = match server_on(host, client).await? {
            Some(server) if server.state == ServerState::Healthy => return Ok(()),
            Some(server) => format!("{}: {}", server.state.name(), server.reason.unwrap_or_default()),
            None => "not listed".to_owned(),
        };
        if started.elapsed() > PROMOTE_LIMIT {
            return Err(Failure::new(format!("the server on {host} is not healthy yet ({status})"))
                .advice("see `remuda servers`, and `journalctl -u remuda-server` on that host"));
        }
        if status != shown && started.elapsed() > 4 * POLL_INTERVAL {
            errln!("Waiting for the server ({status})");
            shown = status;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
