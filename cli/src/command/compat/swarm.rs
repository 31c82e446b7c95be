//! `remuda swarm …`: further hosts in the words of Docker Swarm.

use std::process::ExitCode;
use std::time::Duration;

use remuda_api::resource::TokenCreate;

use super::refused::{Words, refuse};
use super::swarm_import;
use crate::client::Client;
use crate::client::connection::ConnectionArgs;
use crate::command::fleet::token;
use crate::command::result::ResultArgs;
use crate::common::failure::Outcome;
use crate::output::listing::outln;

/// As long as `remuda token create` gives without being told.
const TOKEN_TTL: Duration = Duration::from_secs(15 * 60);

#[derive(clap::Subcommand)]
pub enum Command {
    /// Create a join token and print the command to run on the new host (same as `remuda token create`)
    #[command(after_help = "Examples:
  remuda swarm join-token
  remuda swarm join-token worker
  remuda swarm join-token manager          add a server (same as `remuda token create --server`)
  remuda swarm join-token -q worker        print only the token

Each call creates a new token that is valid for one host and 15 minutes. For other limits, use
`remuda token create --uses 10 --ttl 1h`.")]
    JoinToken {
        /// Print only the token
        #[arg(short, long, conflicts_with = "output")]
        quiet: bool,
        /// Revoke all earlier tokens; hosts that have already joined are not affected
        #[arg(long)]
        rotate: bool,
        /// Role of the new host; a manager runs a server
        #[arg(value_enum, default_value_t, hide_default_value = true)]
        role: Role,
        #[command(flatten)]
        result: ResultArgs,
    },
    /// Print the CA certificate, or rotate the CA (same as `remuda ca cert` and `remuda ca rotate`)
    #[command(after_help = "Examples:
  remuda swarm ca
  remuda swarm ca --rotate")]
    Ca(crate::command::fleet::ca::SwarmArgs),
    /// Take over the services of a running Docker Swarm, with their volumes and secrets
    #[command(after_help = swarm_import::EXAMPLES)]
    Import(swarm_import::Args),
    #[command(hide = true)]
    Init(Words),
    #[command(hide = true)]
    Join(Words),
    #[command(hide = true)]
    Leave(Words),
    #[command(hide = true)]
    Update(Words),
}

#[derive(Clone, Copy, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Role {
    #[default]
    Worker,
    Manager,
}

/// The words are checked before a server is looked for.
pub async fn run(command: Command, connection: &ConnectionArgs) -> Outcome {
    match command {
        Command::JoinToken { quiet, rotate, role, result } => {
            let body = TokenCreate { uses: 1, ttl_s: TOKEN_TTL.as_secs(), rotate, server: role == Role::Manager };
            let created = token::request(&body, &Client::new(connection.connection()?)?).await?;
            match quiet {
                _ if result.is_json() => result.json(&created)?,
                true => outln!("{}", created.token)?,
                false => token::show_line(&created)?,
            }
            Ok(ExitCode::SUCCESS)
        }
        Command::Ca(args) => crate::command::fleet::ca::swarm(args, &Client::new(connection.connection()?)?).await,
        Command::Import(args) => swarm_import::run(args, connection).await,
        Command::Init(_) => refuse(
            "swarm init",
            "a fleet is created by starting its server",
            "run `remuda init` to install it as a service, or `remuda server` to run it in the foreground",
        ),
        Command::Join(_) => refuse(
            "swarm join",
            "a host joins by starting its agent",
            "run `remuda join ADDRESS --token-file FILE` on the new host; `remuda swarm join-token` prints the full command",
        ),
        Command::Leave(_) => refuse(
            "swarm leave",
            "a host leaves the fleet through its agent",
            "move its containers and volumes with `remuda host drain HOST --move-volumes`, then run `remuda leave` on \
             that host",
        ),
        Command::Update(_) => refuse(
            "swarm update",
            "Swarm's cluster settings do not apply to Remuda",
            "see `remuda server --help` and `remuda env set --help` for the fleet's settings",
        ),
    }
}
