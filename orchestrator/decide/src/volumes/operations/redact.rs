//! Removes the credentials and the location of a backup target from a host's errors, which any role can read.

use remuda_api::volume::report::{TaskStatus, VolumeReport};
use remuda_api::volume::target::HIDDEN_MIN_BYTES;

use super::reports::REPORT_MAX_BYTES;
use super::{targets, tasks};
use crate::state::{BackupTarget, State};
use crate::table::Cipher;

/// Names the target instead of its location.
pub fn without_location(text: &str, target: &BackupTarget) -> String {
    let BackupTarget { name, location, .. } = target;
    let text = text.replace(&format!("repository {location}"), &format!("target {name}"));
    if location.len() >= HIDDEN_MIN_BYTES { text.replace(location, &format!("[{name}]")) } else { text }
}

/// The JSON of a host's report with its tasks' errors redacted, or None if it needs no change or is unreadable.
pub fn report(state: &State, cipher: &dyn Cipher, node_id: u32, json: &str) -> Option<String> {
    let own = state.running_operations().all.iter().filter(|one| tasks::host(one) == node_id);
    let used: Vec<_> = own.filter_map(|one| Some((tasks::id(one), state.volume_targets.get(&one.target)?))).collect();
    if used.is_empty() || json.len() > REPORT_MAX_BYTES {
        return None;
    }
    let mut report: VolumeReport = serde_json::from_str(json).ok()?;
    for (id, target) in used {
        if let Some(TaskStatus::Failed(text) | TaskStatus::Running { waiting_for: Some(text), .. }) =
            report.tasks.get_mut(&id)
        {
            let repository = targets::repository(target, cipher).unwrap_or_default();
            *text = without_location(&repository.hide_secrets(std::mem::take(text)), target);
        }
    }
    serde_json::to_string(&report).ok()
}
