//! `remuda status`: the health of the fleet, for people and for monitoring.

use std::process::ExitCode;

use remuda_api::resource::status::FleetStatus;
use remuda_output::report::status::{EXIT_UNKNOWN, exit_code, text};

use crate::client::Client;
use crate::client::connection::ConnectionArgs;
use crate::common::failure::{Failure, Outcome};
use crate::output::listing::{Format, OutputArgs, json, out};

/// Summarise the fleet and list its problems
#[derive(clap::Args)]
#[command(after_help = "Examples:
  remuda status
  remuda status -o json | jq -r '.problems[] | .object + \": \" + .fix'

It covers servers, hosts, disks, the network, services, the ingress and backups. The exit code is 0 without
problems, 1 for warnings, 2 if something is down, and 3 if the status cannot be read.")]
pub struct Args {
    #[command(flatten)]
    output: OutputArgs,
}

pub async fn run(args: Args, connection: &ConnectionArgs) -> Outcome {
    let code = show(args.output.output, connection).await.unwrap_or_else(|failure| {
        let _ = failure.report();
        EXIT_UNKNOWN
    });
    Ok(ExitCode::from(code))
}

async fn show(format: Format, connection: &ConnectionArgs) -> Result<u8, Failure> {
    let status: FleetStatus = Client::new(connection.connection()?)?.get(&["status"]).await?;
    out(&if format == Format::Json { json(&status)? } else { text(&status) })?;
    Ok(exit_code(status.severity))
}
