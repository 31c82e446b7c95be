//! `remuda volume revert` and `rm --old-copies`: return to or delete the data that moves, restores, imports and failovers have replaced.

use std::process::ExitCode;

use remuda_api::resource::VolumeDetails;
use remuda_api::volume::operation::{VolumeCopy, VolumeRevert};
use remuda_api::volume::report::CopyKind;

use super::operations::{FollowArgs, start};
use super::snapshots::replacement;
use crate::client::{Client, Refusal};
use crate::common::failure::{Context, Failure, Outcome};
use crate::output::confirm::{Confirm, Impact, listed};
use crate::output::listing::{outln, word};
use crate::output::volume_rows::time_and_age;

pub const REVERT_HELP: &str = "Examples:
  remuda volume revert shop_data                the newest old copy
  remuda volume revert shop_data --copy ID      one from `remuda volume inspect`

The containers restart on the old copy, on the host that has it. The other volumes in that copy return too. Everything
that was written since is missing, and the replaced data becomes an old copy. Without a terminal, it needs --yes.";

#[derive(clap::Args)]
pub struct RevertArgs {
    /// Full name of the volume
    volume: String,
    /// The old copy [default: the newest]
    #[arg(long, value_name = "ID")]
    copy: Option<String>,
    /// Change the host although the containers have anonymous volumes or writable bind mounts, which stay behind
    #[arg(long)]
    leave_other_data: bool,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    follow: FollowArgs,
}

pub async fn revert(args: RevertArgs, client: &Client) -> Outcome {
    let name = &args.volume;
    let volume: VolumeDetails = client.look_up(&["volumes", name]).await.map_err(Refusal::into_failure)?;
    let is_chosen =
        |copy: &&VolumeCopy| copy.kind == CopyKind::Old && args.copy.as_ref().is_none_or(|id| *id == copy.id);
    let Some(copy) = volume.copies.iter().find(is_chosen) else {
        let which = args.copy.as_ref().map(|id| format!(" `{id}`")).unwrap_or_default();
        return Err(Failure::new(format!("volume {name} has no old copy{which} on a host that has reported"))
            .advice(format!("`remuda volume inspect {name}` lists its copies")));
    };
    let mut impact =
        Impact { lines: vec![format!("will return to the {}", describe(name, copy))], is_destructive: true };
    impact.extend(replacement(name, Some(&copy.host), client).await?);
    args.confirm.require(&impact, &format!("Revert {name}?"))?;
    let mut request = VolumeRevert::default();
    (request.copy, request.leave_other_data) = (Some(copy.id.clone()), args.leave_other_data);
    args.follow.follow(start(name, "revert", &request, client).await?, client).await
}

/// `old copy ID of shop_data on h1, from TIME`.
pub fn describe(volume: &str, copy: &VolumeCopy) -> String {
    format!("{} copy {} of {volume} on {}, from {}", word(&copy.kind), copy.id, copy.host, time_and_age(&copy.time))
}

/// `only` is the ID of the one copy to delete.
pub async fn remove(names: &[String], only: Option<&str>, confirm: Confirm, client: &Client) -> Outcome {
    confirm.check(impact(names, only, client).await, &format!("Delete the old copies of {}?", listed(names)))?;
    let query = Vec::from_iter(only.map(|id| ("copy", id)));
    for name in names {
        let response = client.delete_patiently(&["volumes", name, "copies"], &query).await;
        let deleted: Option<Vec<VolumeCopy>> =
            serde_json::from_value(response.map_err(Refusal::into_failure)?).cannot("read the server's response")?;
        let deleted = deleted.unwrap_or_default();
        if deleted.is_empty() {
            outln!("{name} has no old copies")?;
        }
        deleted.iter().try_for_each(|copy| outln!("deleted the {}", describe(name, copy)))?;
    }
    Ok(ExitCode::SUCCESS)
}

async fn impact(names: &[String], only: Option<&str>, client: &Client) -> Result<Impact, Failure> {
    let mut lines = Vec::new();
    for name in names {
        match client.look_up::<VolumeDetails>(&["volumes", name]).await {
            Ok(volume) => {
                let is_unused = |kind| kind == CopyKind::Old || (kind == CopyKind::Standby && volume.standby.is_none());
                let is_chosen = |copy: &&VolumeCopy| only.map_or(is_unused(copy.kind), |id| id == copy.id);
                let chosen = volume.copies.iter().filter(is_chosen);
                lines.extend(chosen.map(|copy| format!("will delete the {}", describe(name, copy))));
            }
            Err(Refusal::NotFound(_)) => lines.push(format!("will delete the copies that hosts still have of {name}")),
            Err(refusal) => return Err(refusal.into_failure()),
        }
    }
    Ok(Impact { is_destructive: !lines.is_empty(), lines })
}
