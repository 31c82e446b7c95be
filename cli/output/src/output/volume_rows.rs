//! The listings of volume operations, backup targets, snapshots and planned moves.

use remuda_api::volume::operation::{BackupStatus, OperationState, PlannedMove, StandbyStatus, VolumeOperation};
use remuda_api::volume::target::{Snapshot, SnapshotOrigin, Target};

use crate::common::quantity::memory_words;
use crate::follow::operation::short_id;
use crate::output::age::ago;
use crate::output::listing::{Row, first_line, or_dash, plain, word};

pub fn size(bytes: Option<u64>) -> String {
    or_dash(&bytes.map(memory_words))
}

/// `2026-11-20T10:03:00Z (5 minutes ago)`.
pub fn time_and_age(time: &str) -> String {
    ago(time).map_or_else(|| time.to_owned(), |age| format!("{time} ({age})"))
}

/// The LAST BACKUP cell of a volume.
pub(super) fn backup(status: Option<&BackupStatus>) -> String {
    let Some(status) = status else { return "-".into() };
    let age = status.last.as_deref().and_then(ago).unwrap_or_else(|| "never".into());
    let doubt = if status.fault.is_some() { " (in doubt)" } else { "" };
    age + mark(status.error.is_some(), status.is_late) + doubt
}

/// The VERIFIED cell of a volume or a snapshot, and the CHECKED cell of a target.
pub(super) fn age(time: Option<&String>) -> String {
    or_dash(&time.and_then(|time| ago(time)))
}

/// Where a snapshot comes from, such as `other fleet 3f2a9c0d1e4b`.
pub fn origin(snapshot: &Snapshot) -> String {
    match snapshot.origin {
        SnapshotOrigin::Current => "this fleet".into(),
        SnapshotOrigin::Earlier => "this fleet, earlier data".into(),
        SnapshotOrigin::Unordered => "not ordered by this server".into(),
        SnapshotOrigin::OtherFleet => format!("other fleet {}", or_dash(&snapshot.fleet)),
        _ => "unknown".into(),
    }
}

/// The STANDBY cell of a volume.
pub(super) fn standby(status: Option<&StandbyStatus>) -> String {
    let Some(status) = status else { return "-".into() };
    let copy = status.host.as_ref().zip(status.time.as_deref().and_then(ago));
    copy.map_or_else(|| "none".into(), |(host, age)| format!("{host}, {age}"))
        + mark(status.error.is_some(), status.is_late)
}

fn mark(has_failed: bool, is_late: bool) -> &'static str {
    match (has_failed, is_late) {
        (true, _) => " (last attempt failed)",
        (false, true) => " (late)",
        (false, false) => "",
    }
}

impl Row for VolumeOperation {
    const COLUMNS: &'static [&'static str] = &["ID", "KIND", "VOLUMES", "STATE", "STEP", "STARTED", "MESSAGE"];
    const WIDE: &'static [&'static str] = &["FROM", "TO", "TARGET", "SNAPSHOT", "BY"];
    const MULTILINE: &'static [&'static str] = &["MESSAGE"];
    fn cells(&self, is_wide: bool) -> Vec<String> {
        let step = match (self.done_bytes.saturating_mul(100)).checked_div(self.total_bytes) {
            Some(percent) if self.state == OperationState::Running => {
                format!("{} {}%", word(&self.step), percent.min(100))
            }
            _ => word(&self.step),
        };
        let message = self.message.as_deref().unwrap_or_default();
        vec![
            self.id.clone(),
            word(&self.kind),
            or_dash(&Some(self.volumes.join(", ")).filter(|names| !names.is_empty())),
            word(&self.state),
            step,
            ago(&self.started).filter(|_| !is_wide).unwrap_or_else(|| self.started.clone()),
            if is_wide { plain(message) } else { first_line(message) },
            or_dash(&self.from),
            or_dash(&self.to),
            or_dash(&self.target),
            or_dash(&self.snapshot.as_deref().map(short_id)),
            self.by.clone(),
        ]
    }
}

impl Row for Target {
    const COLUMNS: &'static [&'static str] = &["NAME", "REPOSITORY", "SERVER BACKUPS", "USED BY"];
    const WIDE: &'static [&'static str] = &["CREATED"];
    const LAST: &'static [&'static str] = &["CHECKED", "PROBLEM"];
    fn cells(&self, _is_wide: bool) -> Vec<String> {
        let server = if self.has_server_backups { "yes" } else { "no" };
        let repository = or_dash(&Some(&self.repository).filter(|location| !location.is_empty()));
        let only_on = self.only_on.as_ref().map(|host| format!("only {host} has the directory"));
        let problem = or_dash(&self.error.as_deref().map(first_line).or(only_on));
        let (used_by, checked) = (self.used_by.join(", "), age(self.checked.as_ref()));
        vec![self.name.clone(), repository, server.into(), used_by, self.created.clone(), checked, problem]
    }
}

impl Row for Snapshot {
    const COLUMNS: &'static [&'static str] = &["ID", "TIME", "TARGET", "ENVIRONMENT", "STACK", "VOLUMES"];
    const WIDE: &'static [&'static str] = &["HOST", "SCHEDULED"];
    const LAST: &'static [&'static str] = &["SIZE", "ORIGIN", "VERIFIED"];
    fn cells(&self, is_wide: bool) -> Vec<String> {
        vec![
            if is_wide { &self.id } else { short_id(&self.id) }.to_owned(),
            self.time.clone(),
            self.target.clone(),
            self.environment.clone(),
            or_dash(&self.stack),
            self.volumes.join(", "),
            self.host.clone(),
            if self.is_scheduled { "yes" } else { "no" }.to_owned(),
            size(self.size_bytes),
            origin(self),
            age(self.verified.as_ref()),
        ]
    }
}

impl Row for PlannedMove {
    const COLUMNS: &'static [&'static str] = &["VOLUMES", "SIZE", "TO", "REASON"];
    const WIDE: &'static [&'static str] = &[];
    fn cells(&self, _is_wide: bool) -> Vec<String> {
        vec![self.volumes.join(", "), size(self.size_bytes), or_dash(&self.to), self.reason.clone().unwrap_or_default()]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_late_or_failed_copy_does_not_look_healthy() {
        let late = BackupStatus { is_late: true, ..BackupStatus::default() };
        assert_eq!([backup(None), backup(Some(&late))], ["-", "never (late)"]);
        let doubtful = BackupStatus { fault: Some("damaged".into()), ..BackupStatus::default() };
        assert_eq!(backup(Some(&doubtful)), "never (in doubt)");
        let mut status = StandbyStatus { error: Some("disk full".into()), ..StandbyStatus::default() };
        assert_eq!(standby(Some(&status)), "none (last attempt failed)");
        (status.host, status.time) = (Some("h2".into()), Some("2001-01-01T00:00:00Z".into()));
        let cell = standby(Some(&status));
        assert!(cell.starts_with("h2, ") && cell.ends_with(" years ago (last attempt failed)"), "{cell}");
    }
}
