//! `remuda volume forget`: deletes snapshots that retention leaves alone.

use std::process::ExitCode;

use remuda_api::volume::target::{Snapshot, SnapshotOrigin, Target, TargetForget};

use super::operations::FollowArgs;
use super::snapshots::{describe, fetch};
use crate::client::{Client, Refusal};
use crate::common::failure::{Failure, Outcome};
use crate::output::confirm::{Confirm, Impact};
use crate::output::listing::outln;

pub const HELP: &str = "Examples:
  remuda volume forget 4f2cb8f7 9a01c3de
  remuda volume forget --earlier shop_data      the snapshots from before its data was last replaced

Retention deletes only scheduled snapshots of a volume's present data. This command deletes any others, and cannot be
undone. It needs an administrator, and without a terminal --yes.";

#[derive(clap::Args)]
pub struct Args {
    /// The IDs of the snapshots, or the start of each
    #[arg(value_name = "SNAPSHOT", required_unless_present = "earlier")]
    snapshots: Vec<String>,
    /// Delete this volume's snapshots that `remuda volume snapshots` lists as earlier data
    #[arg(long, value_name = "VOLUME", conflicts_with = "snapshots")]
    earlier: Option<String>,
    /// Backup target [default: the volume's, or the only one]
    #[arg(long)]
    target: Option<String>,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    follow: FollowArgs,
}

pub async fn run(args: Args, client: &Client) -> Outcome {
    let chosen = match &args.earlier {
        Some(volume) => earlier(volume, args.target.as_deref(), client).await?,
        None => named(&args.snapshots, args.target.clone(), client).await?,
    };
    let Some(target) = chosen.first().map(|snapshot| snapshot.target.clone()) else {
        outln!("there is no snapshot of earlier data")?;
        return Ok(ExitCode::SUCCESS);
    };
    let line = |one: &Snapshot| format!("will delete {}, with {}", describe(one), one.volumes.join(", "));
    args.confirm.require(&Impact { lines: chosen.iter().map(line).collect(), is_destructive: true }, "Delete them?")?;
    let mut request = TargetForget::default();
    request.snapshots = chosen.into_iter().map(|snapshot| snapshot.id).collect();
    let started = client.post_patiently(&["volume-targets", &target, "forget"], &request).await;
    args.follow.follow(started.map_err(Refusal::into_failure)?, client).await
}

/// Fails if a volume in them has no snapshot of its present data, as after a restore that no backup has followed.
async fn earlier(volume: &str, target: Option<&str>, client: &Client) -> Result<Vec<Snapshot>, Failure> {
    let all = fetch(&["volumes", volume, "snapshots"], &[("target", target)], client).await?;
    let with_origin = |origin| all.iter().filter(move |snapshot| snapshot.origin == origin);
    let has_current = |name: &String| with_origin(SnapshotOrigin::Current).any(|one| one.volumes.contains(name));
    match with_origin(SnapshotOrigin::Earlier).flat_map(|one| &one.volumes).find(|name| !has_current(name)) {
        Some(name) => Err(Failure::new(format!("volume {name} has no snapshot of its present data"))
            .advice(format!("run `remuda volume backup {volume}` first, or name the snapshots to delete"))),
        None => Ok(with_origin(SnapshotOrigin::Earlier).cloned().collect()),
    }
}

async fn named(ids: &[String], target: Option<String>, client: &Client) -> Result<Vec<Snapshot>, Failure> {
    let target = match target {
        Some(target) => target,
        None => match &client.get::<Vec<Target>>(&["volume-targets"]).await?[..] {
            [only] => only.name.clone(),
            [] => return Err(Failure::new("there is no backup target")),
            _ => return Err(Failure::usage("there are several backup targets").advice("choose one with --target")),
        },
    };
    let all = fetch(&["volume-targets", &target, "snapshots"], &[("all_environments", Some("true"))], client).await?;
    let find = |id: &String| {
        let advice = format!("list the snapshots with `remuda volume snapshots --target {target} -o wide`");
        match all.iter().filter(|one| !id.is_empty() && one.id.starts_with(id)).collect::<Vec<_>>()[..] {
            [one] => Ok(one.clone()),
            [] => Err(Failure::new(format!("there is no snapshot `{id}` in target {target}")).advice(advice)),
            _ => Err(Failure::new(format!("`{id}` is the start of several snapshot IDs")).advice(advice)),
        }
    };
    ids.iter().map(find).collect()
}
