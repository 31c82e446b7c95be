//! `remuda volume verify`: a restore drill.

use std::time::Duration;

use remuda_api::volume::operation::VolumeVerify;

use super::operations::FollowArgs;
use crate::client::{Client, Refusal};
use crate::common::failure::Outcome;
use crate::common::quantity;

pub const HELP: &str = "Examples:
  remuda volume verify shop_data                                    the service's health check decides
  remuda volume verify shop_data -- pg_amcheck -U postgres --all --install-missing
  remuda volume verify shop_data 4f2cb8f7 --host h3

A host restores the snapshot to scratch space, and starts the service's image on it with no network, ports or other
writable mounts. The running service is not touched. The drill fails on empty data. For regular drills, set
`x-remuda.backup.verify` on the volume, which also has the defaults of these options.";

#[derive(clap::Args)]
pub struct Args {
    /// Full name of the volume
    volume: String,
    /// The ID of the snapshot, or its start [default: this fleet's latest]
    snapshot: Option<String>,
    /// Backup target [default: the one in the volume's settings, or the only one]
    #[arg(long)]
    target: Option<String>,
    /// The host that restores the snapshot [default: the volume's host, if it has the space]
    #[arg(long)]
    host: Option<String>,
    /// The service whose image runs; required if several mount the volume
    #[arg(long)]
    service: Option<String>,
    /// The limit for the start of the container and the command together [default: 10m]
    #[arg(long, value_name = "TIME", value_parser = quantity::duration)]
    timeout: Option<Duration>,
    #[command(flatten)]
    follow: FollowArgs,
    /// A command that must succeed in the container
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<String>,
}

pub async fn run(args: Args, client: &Client) -> Outcome {
    let mut request = VolumeVerify::default();
    request.snapshot = args.snapshot.filter(|id| id != "latest");
    (request.target, request.host, request.service, request.command) =
        (args.target, args.host, args.service, args.command);
    request.timeout_ms = args.timeout.map(|timeout| u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX));
    let started = client.post_patiently(&["volumes", &args.volume, "verify"], &request).await;
    args.follow.follow(started.map_err(Refusal::into_failure)?, client).await
}
