//! Removes the credentials and the location of a backup target from a host's errors, which any role can read.

use remuda_api::volume::report::{TaskStatus, VolumeReport};
use remuda_api::volume::target::HIDDEN_MIN_BYTES;

use super::{targets, tasks};
use crate::state::{BackupTarget, State};
use crate::table::Cipher;

/// Names the target instead of its location.
pub fn without_location(text: &str, target: &BackupTarget) -> String {
    let BackupTarget { name, location, .. } = target;
    let text = text.replace(&format!("repository {location}"), &format!("target {name}"));
    if location.len() >= HIDDEN_MIN_BYTES { text.replace(location, &format!("[{name}]")) } else { text }
}

/// Redacts the errors of the tasks in a host's report.
pub fn report(state: &State, cipher: &dyn Cipher, node_id: u32, report: &mut VolumeReport) {
    for operation in state.running_operations().all.iter().filter(|one| tasks::host(one) == node_id) {
        if let Some(target) = state.volume_targets.get(&operation.target)
            && let Some(TaskStatus::Failed(text) | TaskStatus::Running { waiting_for: Some(text), .. }) =
                report.tasks.get_mut(&tasks::id(operation))
        {
            let repository = targets::repository(target, cipher).unwrap_or_default();
            *text = without_location(&repository.hide_secrets(std::mem::take(text)), target);
        }
    }
}
