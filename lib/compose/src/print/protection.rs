//! Prints `x-remuda` of a top-level volume.

use remuda_api::spec::VolumeSpec;
use remuda_api::volume::spec::{BackupSpec, SnapshotMode, SnapshotSpec, StandbySpec, VerifySpec};

use super::words::{Object, duration};

pub(super) fn print(volume: &VolumeSpec) -> Object {
    let mut printed = Object::default();
    printed.put_some("backup", volume.backup.as_ref().map(backup));
    printed.put_some("standby", volume.standby.as_ref().map(standby));
    printed.put_some("snapshot", volume.snapshot.as_ref().map(snapshot));
    printed
}

fn backup(backup: &BackupSpec) -> Object {
    let mut fields = Object::default();
    fields.put("target", backup.target.as_str());
    if let Some(schedule) = &backup.schedule {
        let mut keep = Object::default();
        backup.keep.counts().for_each(|(key, count)| keep.put(key, count));
        fields.put("schedule", schedule.as_str());
        fields.put("time_zone", backup.time_zone.as_str());
        fields.put_some("keep", keep);
    } else if backup.verify.as_ref().is_some_and(|verify| verify.schedule.is_some()) {
        fields.put("time_zone", backup.time_zone.as_str());
    }
    fields.put_some("verify", backup.verify.as_ref().map(verify));
    fields
}

fn verify(verify: &VerifySpec) -> Object {
    let mut fields = Object::default();
    fields.put_some("schedule", verify.schedule.clone());
    fields.put_some("command", verify.command.clone());
    fields.put_some("service", verify.service.clone());
    fields.put_some("timeout", verify.timeout_ms.map(duration));
    fields.put_some("host", verify.host.clone());
    fields
}

fn standby(standby: &StandbySpec) -> Object {
    let mut fields = Object::default();
    fields.put("every", duration(standby.every_ms));
    fields.put_some("host", standby.host.clone());
    fields
}

fn snapshot(snapshot: &SnapshotSpec) -> Object {
    let mut fields = Object::default();
    match snapshot.mode {
        SnapshotMode::Pause => {
            fields.put("mode", "pause");
            fields.put("max_pause", duration(snapshot.max_pause_ms));
        }
        SnapshotMode::Stop => fields.put("mode", "stop"),
        SnapshotMode::Direct => fields.put("mode", "direct"),
    }
    fields.put_some("before", snapshot.before.clone());
    fields.put_some("after", snapshot.after.clone());
    if !snapshot.before.is_empty() || !snapshot.after.is_empty() {
        fields.put_some("service", snapshot.service.clone());
        fields.put("command_timeout", duration(snapshot.command_timeout_ms));
    }
    fields
}
