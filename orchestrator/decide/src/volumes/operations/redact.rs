//! Removes from a host's errors what not every reader may see: a target's credentials and location, and other stacks' volumes.

use remuda_api::volume::report::{Outcome, TaskStatus, VolumeReport};
use remuda_api::volume::target::HIDDEN_MIN_BYTES;

use super::{ids, targets};
use crate::state::{BackupTarget, State};
use crate::table::Cipher;

/// Names the target instead of its location.
pub fn without_location(text: &str, target: &BackupTarget) -> String {
    let BackupTarget { name, location, .. } = target;
    let text = text.replace(&format!("repository {location}"), &format!("target {name}"));
    if location.len() >= HIDDEN_MIN_BYTES { text.replace(location, &format!("[{name}]")) } else { text }
}

/// An error can come from an operation on the volumes of several stacks. This removes the names that the caller may not see.
pub fn without_other_volumes(state: &State, is_visible: &dyn Fn(&str) -> bool, error: &str) -> String {
    let mut parts = error.split("volume ");
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let name = part.split(|c: char| !c.is_ascii_alphanumeric() && !"._-".contains(c)).next().unwrap_or_default();
        let find = |name| state.volumes.get(name);
        match find(name).or_else(|| find(name.trim_end_matches('.'))).filter(|volume| !is_visible(&volume.stack)) {
            Some(volume) => text.extend(["volume [hidden]", &part[volume.name.len()..]]),
            None => text.extend(["volume ", part]),
        }
    }
    text
}

/// Redacts the errors of the tasks in a host's report.
pub fn report(state: &State, cipher: &dyn Cipher, node_id: u32, report: &mut VolumeReport) {
    for operation in state.running_operations().all.iter().filter(|one| ids::host(one) == node_id) {
        if let Some(target) = state.volume_targets.get(&operation.target)
            && let Some(
                TaskStatus::Failed(text)
                | TaskStatus::Running { waiting_for: Some(text), .. }
                | TaskStatus::Done(Outcome { damage: Some(text), .. }),
            ) = report.tasks.get_mut(&ids::id(operation))
        {
            let repository = targets::repository(target, cipher).unwrap_or_default();
            *text = without_location(&repository.hide_secrets(std::mem::take(text)), target);
        }
    }
}
