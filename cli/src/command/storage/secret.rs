//! `remuda secret …`: what containers find as files and nobody reads here.

use remuda_api::blob::{Blob, BlobKind};

use super::blob::{self, CreateArgs, NameArgs, RmArgs, UpdateArgs};
use crate::client::Client;
use crate::common::failure::Outcome;
use crate::output::docker::{ListOptions, help};

#[derive(clap::Subcommand)]
pub enum Command {
    /// Create a secret that stacks can refer to with `external: true`
    #[command(after_help = "Examples:
  remuda secret create db_password password.txt
  pass show db | remuda secret create db_password -
  remuda secret create -l team=shop tls.key tls.key

To change it later, use `remuda secret update`. You do not need this command for secrets defined
with `file:`. `remuda up` uploads those and replaces the containers when the content changes.")]
    Create(CreateArgs),
    /// Store a new version of a secret, and update the services that use it
    #[command(after_help = "Examples:
  remuda secret update db_password password.txt
  pass show db | remuda secret update db_password -

The command returns when the rolling updates have begun.")]
    Update(UpdateArgs),
    /// List secrets and the services that use them
    #[command(
        visible_alias = "list",
        after_help = help::<Blob>("Examples:
  remuda secret ls
  remuda secret ls -o wide
  remuda secret ls -o json | jq -r '.[] | select(.used_by == []) | .name'")
    )]
    Ls(ListOptions),
    /// Show details of a secret, without its value
    #[command(after_help = "Examples:
  remuda secret inspect db_password
  remuda secret inspect shop_db | jq .used_by")]
    Inspect(NameArgs),
    /// Remove secrets that no service uses
    #[command(
        visible_alias = "remove",
        after_help = "Examples:
  remuda secret rm db_password
  remuda secret rm shop_db@3f0c9a6b1d2e4f58      remove a single version"
    )]
    Rm(RmArgs),
}

pub async fn run(command: Command, client: &Client) -> Outcome {
    match command {
        Command::Create(args) => blob::create(BlobKind::Secret, args, client).await,
        Command::Update(args) => blob::update(BlobKind::Secret, args, client).await,
        Command::Ls(options) => blob::list(BlobKind::Secret, &options, client).await,
        Command::Inspect(args) => blob::inspect(BlobKind::Secret, &args, client).await,
        Command::Rm(args) => blob::remove(BlobKind::Secret, &args, client).await,
    }
}
