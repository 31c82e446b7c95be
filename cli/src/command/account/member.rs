//! `remuda member …`: the users and groups that have a role in an environment.

use std::process::ExitCode;

use remuda_api::access::{Member, MemberKind, MemberSet, Role};
use reqwest::Method;

use crate::client::{Client, Refusal};
use crate::command::result::ResultArgs;
use crate::common::failure::Outcome;
use crate::output::listing::{ListingArgs, outln};

pub const EXAMPLES: &str = "Examples:
  remuda member add ann --role owner
  remuda member add --group dev@corp --role restricted --environment staging
  remuda member ls
  remuda member rm ann";

#[derive(clap::Subcommand)]
pub enum Command {
    /// Add a user or group to the environment, or change its role
    #[command(
        visible_alias = "set",
        after_help = "Examples:
  remuda member add ann --role member
  remuda member add --group acme/platform@github --role owner

A user has the highest role among their own and those of their groups."
    )]
    Add {
        #[command(flatten)]
        member: Name,
        /// owner, member, restricted or read-only
        #[arg(long)]
        role: Role,
        #[command(flatten)]
        result: ResultArgs,
    },
    /// List the members of the environment
    #[command(
        visible_alias = "list",
        after_help = "Examples:
  remuda member ls --environment staging"
    )]
    Ls(ListingArgs),
    /// Remove a user or group from the environment, and end the streams that depend on it
    #[command(
        visible_alias = "remove",
        after_help = "Examples:
  remuda member rm ann
  remuda member rm --group dev@corp"
    )]
    Rm(Name),
}

#[derive(clap::Args)]
pub struct Name {
    /// NAME for a local user or group, or NAME@PROVIDER
    name: String,
    /// The name is that of a group
    #[arg(long)]
    group: bool,
}

impl Name {
    fn path(&self) -> [&str; 3] {
        ["members", if self.group { MemberKind::Group } else { MemberKind::User }.name(), &self.name]
    }
}

pub async fn run(command: Command, client: &Client) -> Outcome {
    match command {
        Command::Add { member, role, result } => {
            let (path, body) = (member.path(), MemberSet { role });
            let added: Member = client.send(Method::PUT, &path, &body).await.map_err(Refusal::into_failure)?;
            result.print(&added, format!("{} {}: {}", added.kind.name(), added.name, added.role))?;
        }
        Command::Ls(args) => args.print(&client.get::<Vec<Member>>(&["members"]).await?)?,
        Command::Rm(member) => {
            client.delete(&member.path()).await.map_err(Refusal::into_failure)?;
            outln!("{} {}: removed", member.path()[1], member.name)?;
        }
    }
    Ok(ExitCode::SUCCESS)
}
