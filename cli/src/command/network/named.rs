//! `remuda network …`: named networks, which stacks share with `external: true`.

use std::process::ExitCode;

use remuda_api::network::{Network, NetworkCreate};
use reqwest::Method;

use crate::client::connection::ConnectionArgs;
use crate::client::{Client, Refusal, name};
use crate::command::result::ResultArgs;
use crate::common::failure::{Failure, Outcome};
use crate::common::quantity;
use crate::output::docker::{ListOptions, help};
use crate::output::listing::{json, out, outln, print};

pub const EXAMPLES: &str = "Examples:
  remuda network create public
  remuda network ls
  remuda network rm public";

#[derive(clap::Subcommand)]
pub enum Command {
    /// Create a network that stacks can refer to with `external: true`
    #[command(after_help = "Examples:
  remuda network create public
  remuda network create --driver overlay --attachable public      as with Docker Swarm
  remuda network create --internal --label team=data backend

Services on the same network resolve each other's short names. Services that share no network cannot connect.")]
    Create(CreateArgs),
    /// List networks and the services that are attached to them
    #[command(
        visible_alias = "list",
        after_help = help::<Network>("Examples:
  remuda network ls
  remuda network ls --filter dangling=true --quiet      networks that no service uses")
    )]
    Ls(ListOptions),
    /// Show details of networks
    #[command(after_help = "Examples:
  remuda network inspect public
  remuda network inspect shop_default | jq .used_by")]
    Inspect {
        /// Full name
        #[arg(required = true, value_name = "NETWORK")]
        names: Vec<String>,
    },
    /// Remove networks that no service uses
    #[command(
        visible_alias = "remove",
        after_help = "Examples:
  remuda network rm public

A network that a stack defines is removed with the last service that uses it."
    )]
    Rm {
        /// Do not fail if a network does not exist
        #[arg(short, long)]
        force: bool,
        /// Full name
        #[arg(required = true, value_name = "NETWORK")]
        names: Vec<String>,
    },
}

#[derive(clap::Args)]
#[command(mut_arg("output", |output| output.short(None)))]
pub struct CreateArgs {
    /// Network driver; every network spans all hosts
    #[arg(short, long, value_name = "DRIVER", value_parser = ["overlay"])]
    driver: Option<String>,
    /// Network scope; every network spans all hosts
    #[arg(long, value_name = "SCOPE", value_parser = ["swarm"])]
    scope: Option<String>,
    /// Accepted for compatibility; `remuda run --network` can attach to every network
    #[arg(long)]
    attachable: bool,
    /// Block traffic to addresses outside the fleet, for services that have no other network
    #[arg(long)]
    internal: bool,
    /// Set a label; can be repeated
    #[arg(long = "label", value_name = "KEY=VALUE", value_parser = quantity::label)]
    labels: Vec<(String, String)>,
    #[arg(long, aliases = ["gateway", "ip-range"], hide = true)]
    subnet: Vec<String>,
    #[arg(short, long, hide = true)]
    opt: Vec<String>,
    /// Network name: letters, digits, `.`, `_` and `-`
    name: String,
    #[command(flatten)]
    result: ResultArgs,
}

pub async fn run(command: Command, connection: &ConnectionArgs) -> Outcome {
    let client = || Client::new(connection.connection()?);
    match command {
        Command::Create(args) => {
            let (result, wanted) = (args.result, request(args)?);
            let created: Network =
                client()?.send(Method::POST, &["networks"], &wanted).await.map_err(Refusal::into_failure)?;
            result.print(&created, &created.name)?;
        }
        Command::Ls(options) => {
            let mut networks: Vec<Network> = client()?.get(&["networks"]).await?;
            options.retain(&mut networks)?;
            if !options.print_custom(&networks)? {
                print(&networks, options.output.output)?;
            }
        }
        Command::Inspect { names } => inspect(&names, &client()?).await?,
        Command::Rm { force, names } => remove(&names, force, &client()?).await?,
    }
    Ok(ExitCode::SUCCESS)
}

fn request(args: CreateArgs) -> Result<NetworkCreate, Failure> {
    if !args.subnet.is_empty() {
        return Err(Failure::usage("a network cannot have its own address range")
            .advice("omit --subnet, --gateway and --ip-range; containers get their addresses from the fleet's pool"));
    }
    if let Some(option) = args.opt.first() {
        return Err(Failure::usage(format!("driver option `{option}` is not supported")).advice(
            "omit --opt; all networks share one overlay, which `remuda env set encryption=wireguard` encrypts",
        ));
    }
    Ok(NetworkCreate { name: args.name, internal: args.internal, labels: args.labels.into_iter().collect() })
}

async fn inspect(names: &[String], client: &Client) -> Result<(), Failure> {
    for name in names {
        match client.look_up::<Network>(&["networks", name]).await {
            Ok(network) => out(&json(&network)?)?,
            Err(refusal) => return Err(with_suggestion(name, refusal, client).await),
        }
    }
    Ok(())
}

/// Stops at the first network that cannot be removed.
async fn remove(names: &[String], force: bool, client: &Client) -> Result<(), Failure> {
    for name in names {
        match client.delete(&["networks", name]).await {
            Ok(_) => outln!("{name}")?,
            Err(Refusal::NotFound(_)) if force => {}
            Err(refusal) => return Err(with_suggestion(name, refusal, client).await),
        }
    }
    Ok(())
}

/// Adds similar names to the error for an unknown network.
async fn with_suggestion(typed: &str, refusal: Refusal, client: &Client) -> Failure {
    if matches!(refusal, Refusal::NotFound(_))
        && let Ok(networks) = client.get::<Vec<Network>>(&["networks"]).await
    {
        let names: Vec<String> = networks.into_iter().map(|network| network.name).collect();
        return refusal.into_failure().advice(name::instead(typed, &names, "remuda network ls"));
    }
    refusal.into_failure()
}
