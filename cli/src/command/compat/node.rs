//! `remuda node …`: hosts in the words of Docker Swarm.

use std::collections::BTreeMap;
use std::process::ExitCode;

use remuda_api::resource::{Availability, Host, HostPatch};
use reqwest::Method;

use super::tasks::{self, TaskOptions};
use crate::client::connection::ConnectionArgs;
use crate::client::{Client, Refusal};
use crate::command::fleet::host::{self, exact_host, host_named, label_changes};
use crate::command::fleet::{drain, servers};
use crate::command::result::ResultArgs;
use crate::common::failure::{Failure, Outcome};
use crate::output::confirm::Confirm;
use crate::output::docker::{ListOptions, help};

#[derive(clap::Subcommand)]
pub enum Command {
    /// List hosts (same as `remuda hosts`)
    #[command(
        visible_alias = "list",
        after_help = help::<Host>("Examples:
  remuda node ls
  remuda node ls --filter role=worker --format '{{.Hostname}}'
  remuda node ls -o wide           also show why a host is not ready")
    )]
    Ls(ListOptions),
    /// List the containers on a host, and the ones that ran there
    #[command(after_help = tasks::help("Examples:
  remuda node ps h1
  remuda node ps h1 -o json | jq length"))]
    Ps {
        /// Name or unique prefix
        name: String,
        #[command(flatten)]
        options: TaskOptions,
    },
    /// Show details of a host (same as `remuda host inspect`)
    #[command(after_help = "Examples:
  remuda node inspect h1
  remuda node inspect h1 | jq .availability")]
    Inspect {
        /// Name or unique prefix
        name: String,
    },
    /// Change the availability or labels of a host, without waiting
    #[command(after_help = "Examples:
  remuda node update --availability drain h1       to wait until it is empty, use `remuda host drain h1`
  remuda node update --availability active h1
  remuda node update --label-add zone=a --label-rm disk h1")]
    Update(UpdateArgs),
    /// Start a server on hosts, and wait until it has joined
    #[command(after_help = "Examples:
  remuda node promote h2 h3    three servers tolerate the loss of one

The hosts and the existing server need etcd (`apt install etcd-server`).")]
    Promote {
        /// Full names or IDs (prefixes are not accepted)
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
    },
    /// Stop the server on hosts; their containers keep running
    #[command(after_help = "Examples:
  remuda node demote h3        same as `remuda servers rm` for the server on that host")]
    Demote {
        /// Full names or IDs (prefixes are not accepted)
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
    },
    /// Remove a host that is down
    #[command(after_help = "Examples:
  remuda node rm h3            rejected if the host is ready (same as `remuda host rm --dead`)
  remuda node rm --force h3    remove the host, whatever its state (same as `remuda host rm`)

The data of its local volumes does not move. Their containers are pending until a host with that data joins. To keep
them running, first run `remuda host drain HOST --move-volumes`.")]
    Rm {
        /// Full name (prefixes are not accepted)
        name: String,
        /// Remove the host even if it is not down
        #[arg(short, long)]
        force: bool,
    },
}

#[derive(clap::Args)]
pub struct UpdateArgs {
    /// Schedule new containers (active), keep only the existing ones (pause), or move them all away (drain)
    #[arg(long, value_enum, value_name = "STATE")]
    availability: Option<Wanted>,
    /// Set a label; can be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    label_add: Vec<String>,
    /// Remove a label; can be repeated
    #[arg(long, value_name = "KEY")]
    label_rm: Vec<String>,
    #[command(flatten)]
    confirm: Confirm,
    /// Full name or ID (prefixes are not accepted)
    name: String,
    #[command(flatten)]
    result: ResultArgs,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Wanted {
    Active,
    Pause,
    Drain,
}

/// The words are checked before a server is looked for.
pub async fn run(command: Command, connection: &ConnectionArgs) -> Outcome {
    let client = || Client::new(connection.connection()?);
    match command {
        Command::Ls(options) => list(&options, &client()?).await,
        Command::Ps { name, options } => {
            let client = client()?;
            let host = host_named(&client, &name).await?;
            tasks::list("host", &host, &options, &client).await
        }
        Command::Inspect { name } => host::inspect(&name, &client()?).await,
        Command::Update(args) => {
            let patch = patch(&args)?;
            update(&args, &patch, &client()?).await
        }
        Command::Promote { names } => servers::promote(&names, &client()?).await,
        Command::Demote { names } => servers::demote(&names, &client()?).await,
        Command::Rm { name, force } => host::remove(&name, !force, &client()?).await,
    }
}

async fn list(options: &ListOptions, client: &Client) -> Outcome {
    let mut hosts: Vec<Host> = client.get(&["hosts"]).await?;
    options.retain(&mut hosts)?;
    match options.print_custom(&hosts)? {
        true => Ok(ExitCode::SUCCESS),
        false => host::show(&hosts, options.output.into(), true),
    }
}

/// Prints the name, as Swarm does.
async fn update(args: &UpdateArgs, patch: &HostPatch, client: &Client) -> Outcome {
    let name = exact_host(client, &args.name).await?;
    if patch.availability == Some(Availability::Drain) {
        drain::announce(&name, &[], args.confirm, client).await?;
    }
    let host: Host = client.send(Method::PATCH, &["hosts", &name], patch).await.map_err(Refusal::into_failure)?;
    args.result.print(&host, &host.name)?;
    Ok(ExitCode::SUCCESS)
}

fn patch(args: &UpdateArgs) -> Result<HostPatch, Failure> {
    let availability = args.availability.map(|wanted| match wanted {
        Wanted::Active => Availability::Active,
        Wanted::Pause => Availability::Pause,
        Wanted::Drain => Availability::Drain,
    });
    let removed = args.label_rm.iter().map(|key| format!("{key}-"));
    let words: Vec<String> = args.label_add.iter().cloned().chain(removed).collect();
    if availability.is_none() && words.is_empty() {
        return Err(Failure::usage("no change specified")
            .advice("use --availability active|pause|drain, --label-add KEY=VALUE or --label-rm KEY"));
    }
    let labels: BTreeMap<String, Option<String>> = label_changes(&words)?;
    Ok(HostPatch { labels, availability, move_volumes: None })
}
