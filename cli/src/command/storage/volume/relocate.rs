//! `remuda volume move` and `failover`: a volume gets another host.

use remuda_api::resource::{Volume, VolumeDetails};
use remuda_api::volume::operation::{StandbyStatus, VolumeFailover, VolumeMove};

use super::operations::{FollowArgs, start};
use crate::client::{Client, Refusal};
use crate::common::failure::{Failure, Outcome};
use crate::common::quantity;
use crate::output::confirm::{Confirm, Impact, listed};
use crate::output::volume_rows::time_and_age;

#[derive(clap::Subcommand)]
pub enum Command {
    /// Move a volume and its containers to another host
    #[command(after_help = "Examples:
  remuda volume move shop_data h2
  remuda volume move shop_data h2 --limit 50MB --detach

The data is copied while the containers run. Then they are stopped, the last changes are copied, and they start on the
new host. Volumes that the same containers mount move together. If the move fails, the containers run on the old data.
That data stays on the old host until you run `remuda volume rm --old-copies VOLUME`. Both hosts need rsync.")]
    Move(MoveArgs),
    /// Start the containers of a volume on its standby copy
    #[command(after_help = "Examples:
  remuda volume failover shop_data
  remuda volume failover shop_data --yes      without a terminal

Everything that was written after the standby copy is missing afterwards. If the old host still works, use `remuda
volume move`, which loses nothing. If it returns, its containers stop and its data is kept as an old copy.")]
    Failover(FailoverArgs),
}

#[derive(clap::Args)]
pub struct MoveArgs {
    /// Full name of the volume
    volume: String,
    /// Full name of the new host
    host: String,
    /// Maximum bytes per second, such as 50MB
    #[arg(long, value_name = "RATE", value_parser = quantity::bytes_per_s)]
    limit: Option<u64>,
    /// Move although the containers have anonymous volumes or writable bind mounts, which stay behind
    #[arg(long)]
    leave_other_data: bool,
    #[command(flatten)]
    follow: FollowArgs,
}

#[derive(clap::Args)]
pub struct FailoverArgs {
    /// Full name of the volume
    volume: String,
    /// Fail over although the containers have anonymous volumes or writable bind mounts, which stay behind
    #[arg(long)]
    leave_other_data: bool,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    follow: FollowArgs,
}

pub async fn run(command: Command, client: &Client) -> Outcome {
    match command {
        Command::Move(MoveArgs { volume, host, limit, leave_other_data, follow }) => {
            let request = VolumeMove { host, limit_bytes_per_s: limit.unwrap_or(0), leave_other_data };
            follow.follow(start(&volume, "move", &request, client).await?, client).await
        }
        Command::Failover(args) => fail_over(args, client).await,
    }
}

async fn fail_over(args: FailoverArgs, client: &Client) -> Outcome {
    let name = &args.volume;
    let volume: VolumeDetails = client.look_up(&["volumes", name]).await.map_err(Refusal::into_failure)?;
    let Some(StandbyStatus { host: Some(to), copy: Some(copy), time: Some(time), .. }) = volume.standby else {
        return Err(Failure::new(format!("volume {name} has no standby copy")).advice(format!(
            "if its host is lost, restore a backup with `remuda volume restore {name} --host HOST`; to keep a standby \
             copy, set `x-remuda.standby` on the volume"
        )));
    };
    let all: Vec<Volume> = client.get(&["volumes"]).await?;
    let has_copy = |other: &Volume| other.standby.as_ref().is_some_and(|standby| standby.copy.as_ref() == Some(&copy));
    let others = all.into_iter().filter(|other| other.name != *name && has_copy(other)).map(|other| other.name);
    let volumes = listed(&std::iter::once(name.clone()).chain(others).collect::<Vec<_>>());
    let from = volume.host.as_deref().unwrap_or("the old host");
    let lines = vec![
        format!("will start the containers of {volumes} on {to}, with the standby copy of {}", time_and_age(&time)),
        format!("everything that was written on {from} since then will be missing"),
        format!("warning: if {from} is only partitioned from the server, its containers may still accept writes"),
    ];
    args.confirm.require(&Impact { lines, is_destructive: true }, &format!("Fail over {name} to {to}?"))?;
    let request = VolumeFailover { copy: Some(copy), leave_other_data: args.leave_other_data };
    args.follow.follow(start(name, "failover", &request, client).await?, client).await
}
