//! `remuda rm`: stacks and services, whichever is named, as Rancher's command line has it.

use std::process::ExitCode;

use super::service;
use crate::client::Client;
use crate::client::name::ServiceName;
use crate::command::deploy::down;
use crate::common::failure::Outcome;
use crate::follow::Follow;
use crate::output::confirm::Confirm;

pub const EXAMPLES: &str = "Examples:
  remuda rm shop/web               remove one service
  remuda rm shop                   remove the whole stack (same as `remuda down shop`)

If a removed service is still in the Compose file, the next `remuda up` creates it again.";

#[derive(clap::Args)]
pub struct Args {
    /// Stacks or services to remove (prefixes are not accepted)
    #[arg(required = true, value_name = "STACK[/SERVICE]")]
    names: Vec<String>,
    #[command(flatten)]
    follow: Follow,
    #[command(flatten)]
    confirm: Confirm,
}

/// All names are read before the first thing is removed.
pub async fn run(args: Args, client: &Client) -> Outcome {
    let (services, stacks): (Vec<String>, Vec<String>) = args.names.into_iter().partition(|name| name.contains('/'));
    let services = services.iter().map(|name| ServiceName::parse(name)).collect::<Result<Vec<_>, _>>()?;
    let paths = if services.is_empty() { Vec::new() } else { service::resolve(&services, client).await? };
    down::announce(&stacks, &paths, args.confirm, client).await?;
    if !services.is_empty() {
        let code = service::remove(&services, args.follow, client).await?;
        if code != ExitCode::SUCCESS {
            return Ok(code);
        }
    }
    down::remove_all(&stacks, args.follow, client).await
}
