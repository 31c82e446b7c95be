//! Logins, users, members and login providers.

mod login;
mod member;
mod provider;
pub mod secret;
mod user;

use crate::client::Client;
use crate::client::connection::ConnectionArgs;
use crate::common::failure::Outcome;

#[derive(clap::Subcommand)]
pub enum Command {
    /// Log in as a user, and store the session in a context
    #[command(after_help = login::EXAMPLES)]
    Login(login::Args),
    /// End the current session
    #[command(after_help = "Examples:
  remuda logout
  remuda logout --context prod")]
    Logout,
    /// Show the current user or key, and its roles
    #[command(after_help = "Examples:
  remuda whoami
  remuda whoami -o json | jq -r '.environments[].environment'")]
    Whoami(crate::output::listing::OutputArgs),
    /// Manage users, passwords and sessions
    #[command(subcommand, arg_required_else_help = true, after_help = user::EXAMPLES)]
    User(user::Command),
    /// Give users and groups a role in the environment
    #[command(subcommand, arg_required_else_help = true, after_help = member::EXAMPLES)]
    Member(member::Command),
    /// Manage login providers: OpenID Connect, LDAP, Active Directory and GitHub
    #[command(subcommand, arg_required_else_help = true, after_help = provider::EXAMPLES)]
    Provider(provider::Command),
}

pub async fn run(command: Command, connection: &ConnectionArgs) -> Outcome {
    let client = || Client::new(connection.connection()?);
    match command {
        Command::Login(args) => login::log_in(args, connection).await,
        Command::Logout => login::log_out(&client()?, connection).await,
        Command::Whoami(output) => login::whoami(output, &client()?).await,
        Command::User(command) => user::run(command, &client()?).await,
        Command::Member(command) => member::run(command, &client()?).await,
        Command::Provider(command) => provider::run(command, &client()?).await,
    }
}
