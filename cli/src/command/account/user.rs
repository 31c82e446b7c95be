//! `remuda user …`: accounts, passwords and sessions.

use std::path::PathBuf;
use std::process::ExitCode;

use remuda_api::login::{LOCAL, PasswordChange, Session, User, UserChange, split_name};
use reqwest::Method;

use super::secret::{self, PasswordArgs};
use crate::client::{Client, Refusal};
use crate::command::result::ResultArgs;
use crate::common::failure::{Failure, Outcome};
use crate::output::listing::{ListingArgs, outln};

pub const EXAMPLES: &str = "Examples:
  remuda user create ann --group dev
  remuda member add ann --role restricted
  remuda user update ann@corp --disabled true
  remuda user sessions";

#[derive(clap::Subcommand)]
pub enum Command {
    /// Create a local account, or a record for an external user who has not logged in yet
    #[command(after_help = "Examples:
  remuda user create ann --group dev
  remuda user create root --admin --password-file password.txt
  remuda user create bob@corp --admin")]
    Create {
        /// NAME for a local account, or NAME@PROVIDER
        name: String,
        /// Make the user a server administrator
        #[arg(long)]
        admin: bool,
        /// Add the local account to this group; can be repeated
        #[arg(long = "group", value_name = "NAME")]
        groups: Vec<String>,
        #[command(flatten)]
        password: PasswordArgs,
        #[command(flatten)]
        result: ResultArgs,
    },
    /// List users
    #[command(
        visible_alias = "list",
        after_help = "Examples:
  remuda user ls
  remuda user ls -o json | jq -r '.[] | select(.admin) | .name'"
    )]
    Ls(ListingArgs),
    /// Disable or enable a user, or change their groups or administrator rights
    #[command(after_help = "Examples:
  remuda user update ann --disabled true       also ends the user's sessions
  remuda user update ann --admin false --groups dev,ops
  remuda user update ann --groups ''           leave all groups")]
    Update(UpdateArgs),
    /// Change your own password, or as an administrator set another user's
    #[command(after_help = "Examples:
  remuda user passwd
  remuda user passwd ann --password-file password.txt

The user's other sessions end.")]
    Passwd {
        /// The user whose password an administrator sets [default: yourself]
        name: Option<String>,
        /// Read your current password from this file [default: ask on the terminal]
        #[arg(long, value_name = "FILE", conflicts_with = "name")]
        current_password_file: Option<PathBuf>,
        #[command(flatten)]
        password: PasswordArgs,
    },
    /// Remove a user, with their sessions and memberships
    #[command(
        visible_alias = "remove",
        after_help = "Examples:
  remuda user rm ann

An external user can log in again if one of their groups is a member. To prevent that, disable the user instead."
    )]
    Rm {
        /// Full name
        name: String,
    },
    /// List your sessions, or as an administrator those of all users
    #[command(after_help = "Examples:
  remuda user sessions")]
    Sessions(ListingArgs),
    /// End sessions and their open streams
    #[command(after_help = "Examples:
  remuda user revoke ann@corp                  all sessions of a user
  remuda user revoke 3f0c9a1b7d2e4c56          one session")]
    Revoke {
        /// A user's full name, or an ID from `remuda user sessions`
        #[arg(value_name = "USER|SESSION")]
        target: String,
    },
}

#[derive(clap::Args)]
#[group(skip)]
#[command(group = clap::ArgGroup::new("changes").required(true).multiple(true))]
pub struct UpdateArgs {
    /// Full name
    name: String,
    /// Whether the user is a server administrator
    #[arg(long, value_name = "BOOL", group = "changes")]
    admin: Option<bool>,
    /// Whether the user is barred from logging in
    #[arg(long, value_name = "BOOL", group = "changes")]
    disabled: Option<bool>,
    /// Replace the groups of a local account, separated by commas
    #[arg(long, value_name = "NAMES", group = "changes")]
    groups: Option<String>,
    #[command(flatten)]
    result: ResultArgs,
}

pub async fn run(command: Command, client: &Client) -> Outcome {
    match command {
        Command::Create { name, admin, groups, password, result } => {
            let has_password = split_name(&name).1 == LOCAL || password.path().is_some();
            let password = has_password.then(|| password.chosen()).transpose()?;
            let groups = Some(groups).filter(|groups| !groups.is_empty());
            let change = UserChange { password, admin: admin.then_some(true), groups, disabled: None };
            send(client, Method::PUT, &name, &change, "created", result).await?;
        }
        Command::Ls(args) => args.print(&client.get::<Vec<User>>(&["users"]).await?)?,
        Command::Update(UpdateArgs { name, admin, disabled, groups, result }) => {
            let split =
                |all: String| all.split(',').map(str::trim).filter(|one| !one.is_empty()).map(str::to_owned).collect();
            let change = UserChange { password: None, admin, disabled, groups: groups.map(split) };
            send(client, Method::PATCH, &name, &change, "updated", result).await?;
        }
        Command::Passwd { name: Some(name), password, .. } => {
            let change = UserChange { password: Some(password.chosen()?), ..UserChange::default() };
            send(client, Method::PATCH, &name, &change, "password changed", ResultArgs::default()).await?;
        }
        Command::Passwd { name: None, current_password_file, password } => {
            let current_password = match current_password_file {
                Some(path) => secret::read(&path, "Current password")?,
                None => secret::ask("Current password", "--current-password-file")?,
            };
            client.change_password(&PasswordChange { current_password, new_password: password.chosen()? }).await?;
            outln!("Changed your password. Your other sessions have ended.")?;
        }
        Command::Rm { name } => {
            client.delete(&["users", &name]).await.map_err(Refusal::into_failure)?;
            outln!("{name}: removed")?;
        }
        Command::Sessions(args) => args.print(&client.get::<Vec<Session>>(&["sessions"]).await?)?,
        Command::Revoke { target } => revoke(client, &target).await?,
    }
    Ok(ExitCode::SUCCESS)
}

async fn send(
    client: &Client,
    method: Method,
    name: &str,
    change: &UserChange,
    done: &str,
    result: ResultArgs,
) -> Result<(), Failure> {
    let user: User = client.send(method, &["users", name], change).await.map_err(Refusal::into_failure)?;
    result.print(&user, format!("{}: {done}", user.name))
}

async fn revoke(client: &Client, target: &str) -> Result<(), Failure> {
    let mut sessions: Vec<Session> = client.get(&["sessions"]).await?;
    sessions.retain(|session| session.id == target || session.user == target);
    if sessions.is_empty() {
        return Err(Failure::new(format!("there is no session with the ID or user `{target}`"))
            .advice("`remuda user sessions` lists the sessions that you can revoke"));
    }
    // The other requests need the current session.
    sessions.sort_by_key(|session| session.current);
    for session in sessions {
        match client.delete(&["sessions", &session.id]).await {
            Ok(_) | Err(Refusal::NotFound(_)) => outln!("session {} of {}: revoked", session.id, session.user)?,
            Err(refusal) => return Err(refusal.into_failure()),
        }
    }
    Ok(())
}
