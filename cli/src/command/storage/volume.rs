//! `remuda volume …`: named volumes, and the hosts that have their data.

use std::process::ExitCode;

use remuda_api::resource::{Volume, VolumeCreate};
use reqwest::Method;

use crate::client::name;
use crate::client::{Client, Refusal};
use crate::common::failure::{Failure, Outcome};
use crate::common::quantity;
use crate::output::docker::{ListOptions, help};
use crate::output::listing::{outln, print};

#[derive(clap::Subcommand)]
pub enum Command {
    /// List volumes with their hosts and users
    #[command(
        visible_alias = "list",
        after_help = help::<Volume>("Examples:
  remuda volume ls
  remuda volume ls shop -o wide
  remuda volume ls -o json | jq -r '.[] | select(.used_by == []) | .name'")
    )]
    Ls(ListArgs),
    /// Create a volume that does not belong to a stack
    #[command(after_help = "Examples:
  remuda volume create data
  remuda volume create --driver rancher-nfs share
  remuda volume create --opt type=nfs --opt o=addr=192.0.2.7,rw --opt device=:/export share

Refer to the volume in a Compose file with `external: true`. A `local` volume stores its data on the host where it is
first mounted.")]
    Create {
        /// Volume driver [default: local]
        #[arg(short, long, value_name = "DRIVER")]
        driver: Option<String>,
        /// Driver option; can be repeated
        #[arg(short, long = "opt", value_name = "KEY=VALUE", value_parser = quantity::label)]
        options: Vec<(String, String)>,
        /// Volume name: letters, digits, `_`, `.` and `-`
        name: String,
    },
    /// Remove volumes and their data
    #[command(
        visible_alias = "remove",
        after_help = "Examples:
  remuda volume rm shop_data
  remuda volume rm shop_data shop_cache
  remuda volume rm --force-move shop_data      abandon the data on a dead host

A volume cannot be removed while a container mounts it or while its host is unreachable. If its host has left the
fleet, only the record is removed, and containers that mount the volume start with an empty one."
    )]
    Rm {
        /// Abandon the data on a dead host, so that containers that mount the volume restart elsewhere with an empty one
        #[arg(long)]
        force_move: bool,
        /// Volumes to remove (prefixes are not accepted)
        #[arg(required = true, value_name = "VOLUME")]
        names: Vec<String>,
    },
}

#[derive(clap::Args)]
pub struct ListArgs {
    /// Show only the volumes of this stack
    #[arg(value_name = "STACK")]
    stack: Option<String>,
    #[command(flatten)]
    options: ListOptions,
}

pub async fn run(command: Command, client: &Client) -> Outcome {
    match command {
        Command::Ls(args) => list(args, client).await,
        Command::Create { driver, options, name } => {
            let wish = VolumeCreate { name, driver, driver_options: options.into_iter().collect() };
            let made: Volume = client.send(Method::POST, &["volumes"], &wish).await.map_err(Refusal::into_failure)?;
            outln!("{}", made.name)?;
            Ok(ExitCode::SUCCESS)
        }
        Command::Rm { force_move, names } => remove(&names, force_move, client).await,
    }
}

/// A stack that is gone may have left volumes: its name is not looked up.
async fn list(args: ListArgs, client: &Client) -> Outcome {
    let query: Vec<(&str, &str)> = args.stack.as_deref().map(|stack| ("stack", stack)).into_iter().collect();
    let mut volumes: Vec<Volume> = client.look_up_query(&["volumes"], &query).await.map_err(Refusal::into_failure)?;
    args.options.retain(&mut volumes)?;
    if !args.options.print_custom(&volumes)? {
        print(&volumes, args.options.output.output)?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Only full names: what is removed is not guessed. The first one that is refused ends it.
async fn remove(names: &[String], force_move: bool, client: &Client) -> Outcome {
    let query: &[(&str, &str)] = if force_move { &[("force_move", "true")] } else { &[] };
    for name in names {
        match client.delete_query(&["volumes", name], query).await {
            Ok(_) => outln!("{name}: removed")?,
            Err(Refusal::NotFound(problem)) => {
                let failure = Refusal::NotFound(problem).into_failure();
                return Err(match meant(name, client).await {
                    Some(advice) => failure.advice(advice),
                    None => failure,
                });
            }
            Err(refusal) => return Err(refusal.into_failure()),
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn meant(name: &str, client: &Client) -> Option<String> {
    let known: Result<Vec<Volume>, Failure> = client.get(&["volumes"]).await;
    let names: Vec<String> = known.ok()?.into_iter().map(|volume| volume.name).collect();
    Some(name::instead(name, &names, "remuda volume ls"))
}
