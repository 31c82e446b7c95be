//! `remuda volume rm --old-copies`: deletes the data that moves, restores, imports and failovers have replaced.

use std::process::ExitCode;

use remuda_api::resource::VolumeDetails;
use remuda_api::volume::operation::VolumeCopy;
use remuda_api::volume::report::CopyKind;

use crate::client::{Client, Refusal};
use crate::common::failure::{Context, Failure, Outcome};
use crate::output::confirm::{Confirm, Impact, listed};
use crate::output::listing::{outln, word};
use crate::output::volume_rows::time_and_age;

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
