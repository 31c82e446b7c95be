//! `remuda token create`: a secret that lets new hosts join.

use std::process::ExitCode;
use std::time::Duration;

use remuda_api::resource::{TokenCreate, TokenCreated};
use reqwest::Method;

use crate::client::{Client, Refusal};
use crate::common::escape::errln;
use crate::common::failure::{Failure, Outcome};
use crate::common::quantity;
use crate::output::listing::{json, out, outln};

#[derive(clap::Subcommand)]
pub enum Command {
    /// Create a join token and print the command to run on the new host
    #[command(after_help = "Examples:
  remuda token create                       valid for one host and 15 minutes
  remuda token create --uses 10 --ttl 1h    valid for ten hosts and one hour
  remuda token create --server              add a server instead of a host
  remuda token create -o json | jq -r .token")]
    Create(CreateArgs),
}

#[derive(clap::Args)]
pub struct CreateArgs {
    /// Number of hosts that can join with the token
    #[arg(long, default_value_t = 1, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    uses: u32,
    /// Time until the token expires
    #[arg(long, default_value = "15m", value_name = "TIME", value_parser = quantity::duration)]
    ttl: Duration,
    /// Create a token that adds a server. Its holder receives all of the fleet's keys
    #[arg(long)]
    server: bool,
    /// Revoke all earlier tokens; hosts that have already joined are not affected
    #[arg(long)]
    rotate: bool,
    /// Output format
    #[arg(short, long, value_enum, default_value_t, value_name = "FORMAT")]
    output: Format,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, clap::ValueEnum)]
enum Format {
    /// The command to run on the new host
    #[default]
    Line,
    /// The token, its number of uses, its expiry time and the command
    Json,
}

pub async fn run(command: Command, client: &Client) -> Outcome {
    let Command::Create(args) = command;
    let body =
        TokenCreate { uses: args.uses, ttl_s: args.ttl.as_secs().max(1), rotate: args.rotate, server: args.server };
    let created = request(&body, client).await?;
    match args.output {
        Format::Json => out(&json(&created)?)?,
        Format::Line => show_line(&created)?,
    }
    Ok(ExitCode::SUCCESS)
}

#[cfg(feature = "host")]
pub async fn create(uses: u32, ttl: Duration, rotate: bool, client: &Client) -> Result<TokenCreated, Failure> {
    request(&TokenCreate { uses, ttl_s: ttl.as_secs().max(1), rotate, server: false }, client).await
}

pub async fn request(body: &TokenCreate, client: &Client) -> Result<TokenCreated, Failure> {
    client.send(Method::POST, &["tokens"], body).await.map_err(Refusal::into_failure)
}

/// The line alone on standard output, so that it can be piped; what it is for beside it.
pub fn show_line(created: &TokenCreated) -> Result<(), Failure> {
    let (noun, role, foreground, service) = match created.join_command.contains("remuda server --join") {
        true => ("server", "server", "remuda server --join", "remuda init --join"),
        false => ("host", "agent", "remuda agent --server", "remuda join"),
    };
    let uses = if created.uses == 1 { format!("one {noun}") } else { format!("{} {noun}s", created.uses) };
    errln!("To add a {noun} (token valid for {uses} until {}), run this on it as root:", created.expires);
    errln!("  {}", created.join_command.replacen(foreground, service, 1));
    errln!("Or run the {role} in the foreground, without systemd:");
    outln!("{}", created.join_command)
}
