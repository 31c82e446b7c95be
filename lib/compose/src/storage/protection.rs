//! `x-remuda` of a top-level volume: its backups, its standby copy, and how point-in-time copies are made.
//!
//! The server validates the schedule, the target and the host, because only it knows them.

use remuda_api::spec::VolumeSpec;
use remuda_api::volume::spec::{
    BackupSpec, COMMAND_TIMEOUT_MS, MAX_PAUSE_MS, Retention, STANDBY_EVERY_MS, SnapshotMode, SnapshotSpec, StandbySpec,
    VerifySpec,
};

use crate::document::field::Field;
use crate::document::quantity;
use crate::document::report::Report;
use crate::document::value::Value;
use crate::keys;
use crate::scheduling::schedule;

const MODES: &[(&str, SnapshotMode)] =
    &[("pause", SnapshotMode::Pause), ("stop", SnapshotMode::Stop), ("direct", SnapshotMode::Direct)];
const COMMAND: &str = "a list of arguments, or a command line for `sh -c`";
/// More than eleven years of hourly backups.
const KEEP_MAX: u32 = 100_000;

pub(crate) fn read(field: &Field, volume: &mut VolumeSpec, report: &mut Report) {
    for entry in keys::acted(field, &keys::VOLUME_EXTENSION, report) {
        match entry.key() {
            "backup" => volume.backup = read_backup(&entry, report),
            "standby" => volume.standby = read_standby(&entry, report),
            _ => volume.snapshot = Some(read_snapshot(&entry, report)),
        }
    }
}

fn find<'a, 'f>(entries: &'a [Field<'f>], key: &str) -> Option<&'a Field<'f>> {
    entries.iter().find(|entry| entry.key() == key)
}

/// Reports a missing key, unless the value is not a map, which has been reported already.
fn required<'a, 'f>(
    field: &Field,
    entries: &'a [Field<'f>],
    (key, meaning): (&str, &str),
    report: &mut Report,
) -> Option<&'a Field<'f>> {
    let found = find(entries, key);
    if found.is_none() && matches!(field.node.value, Value::Map(_) | Value::Null) {
        field.problem_at_key(format!("needs `{key}`, {meaning}"), report);
    }
    found
}

/// Reports those of `keys` that are present.
fn reject(entries: &[Field], keys: &[&str], why: &str, report: &mut Report) {
    for entry in entries.iter().filter(|entry| keys.contains(&entry.key())) {
        entry.problem_at_key(format!("`{}` {why}", entry.key()), report);
    }
}

fn read_backup(field: &Field, report: &mut Report) -> Option<BackupSpec> {
    const TARGET: &str = "the name of a target from `remuda volume target add`";
    let (mut backup, entries) = (BackupSpec::default(), keys::acted(field, &keys::VOLUME_BACKUP, report));
    backup.verify = find(&entries, "verify").map(|entry| read_verify(entry, report));
    match find(&entries, "schedule").map(|entry| entry.line(schedule::CRON, report)) {
        Some(Some(text)) => {
            let parsed = schedule::of_expression(text);
            if text.contains("TZ=") {
                reject(&entries, &["time_zone"], "is also set in `schedule`: remove one of them", report);
            }
            (backup.schedule, backup.time_zone) = (Some(parsed.cron), parsed.time_zone);
        }
        Some(None) => {}
        None => {
            let why = "applies only to scheduled backups: add `schedule`, or remove it";
            let has_drills = backup.verify.as_ref().is_some_and(|verify| verify.schedule.is_some());
            reject(&entries, if has_drills { &["keep"] } else { &["time_zone", "keep"] }, why, report);
        }
    }
    let zone = find(&entries, "time_zone").and_then(|entry| entry.line("a time zone such as `Europe/Berlin`", report));
    backup.time_zone = zone.map_or(backup.time_zone, str::to_owned);
    backup.keep = find(&entries, "keep").map(|entry| read_retention(entry, report)).unwrap_or_default();
    backup.target = required(field, &entries, ("target", TARGET), report)?.line(TARGET, report)?.to_owned();
    Some(backup)
}

/// Text is short for `{schedule: TEXT}`.
fn read_verify(field: &Field, report: &mut Report) -> VerifySpec {
    let mut verify = VerifySpec::default();
    if matches!(field.node.value, Value::Text { .. }) {
        verify.schedule = read_drill_schedule(field, report);
        return verify;
    }
    for entry in keys::acted(field, &keys::VOLUME_VERIFY, report) {
        match entry.key() {
            "schedule" => verify.schedule = read_drill_schedule(&entry, report),
            "command" => verify.command = read_command(&entry, report),
            "service" => verify.service = entry.line("the name of a service", report).map(str::to_owned),
            "timeout" => verify.timeout_ms = quantity::duration_ms(&entry, COMMAND_TIMEOUT_MS, report),
            _ => verify.host = entry.line("the name of a host", report).map(str::to_owned),
        }
    }
    verify
}

fn read_drill_schedule(field: &Field, report: &mut Report) -> Option<String> {
    let text = field.line(schedule::CRON, report)?;
    if text.contains("TZ=") {
        field.problem("drills use the time zone of the backup: set `time_zone` there", report);
    }
    Some(schedule::of_expression(text).cron)
}

fn read_retention(field: &Field, report: &mut Report) -> Retention {
    let mut keep = Retention::default();
    for entry in keys::acted(field, &keys::RETENTION, report) {
        let count = entry.bounded("a number of backups", 0..=KEEP_MAX, report).unwrap_or(0);
        match entry.key() {
            "last" => keep.last = count,
            "hourly" => keep.hourly = count,
            "daily" => keep.daily = count,
            "weekly" => keep.weekly = count,
            "monthly" => keep.monthly = count,
            _ => keep.yearly = count,
        }
    }
    keep
}

fn read_standby(field: &Field, report: &mut Report) -> Option<StandbySpec> {
    let entries = keys::acted(field, &keys::VOLUME_STANDBY, report);
    let host = find(&entries, "host").and_then(|entry| entry.line("the name of a host", report)).map(str::to_owned);
    let every = required(field, &entries, ("every", "the time between two copies, such as `5m`"), report)?;
    Some(StandbySpec { every_ms: quantity::duration_ms(every, STANDBY_EVERY_MS, report)?, host })
}

fn read_snapshot(field: &Field, report: &mut Report) -> SnapshotSpec {
    let (mut snapshot, entries) = (SnapshotSpec::default(), keys::acted(field, &keys::VOLUME_SNAPSHOT, report));
    for entry in &entries {
        match entry.key() {
            "mode" => snapshot.mode = entry.choice(MODES, report).unwrap_or_default(),
            "max_pause" => snapshot.max_pause_ms = quantity::duration_ms(entry, MAX_PAUSE_MS, report).unwrap_or(0),
            "before" => snapshot.before = read_command(entry, report),
            "after" => snapshot.after = read_command(entry, report),
            "service" => snapshot.service = entry.line("the name of a service", report).map(str::to_owned),
            _ => snapshot.command_timeout_ms = quantity::duration_ms(entry, COMMAND_TIMEOUT_MS, report).unwrap_or(0),
        }
    }
    if snapshot.mode != SnapshotMode::Pause {
        reject(&entries, &["max_pause"], "applies only to `mode: pause`: remove it", report);
    }
    if find(&entries, "before").or(find(&entries, "after")).is_none() {
        let why = "applies only to commands: add `before` or `after`, or remove it";
        reject(&entries, &["service", "command_timeout"], why, report);
    }
    snapshot
}

/// An empty list means no command, so that a later file can remove one.
fn read_command(field: &Field, report: &mut Report) -> Vec<String> {
    let argv: Vec<&str> = match &field.node.value {
        Value::Text { .. } if field.node.is_blank() => {
            field.expected(COMMAND, report);
            Vec::new()
        }
        Value::Text { text, .. } => vec!["sh", "-c", text],
        _ => field.items(COMMAND, report).iter().filter_map(|item| item.text("an argument (text)", report)).collect(),
    };
    if argv.iter().any(|word| word.contains('\0')) {
        field.problem("an argument cannot contain a zero byte: remove it", report);
    }
    argv.into_iter().map(str::to_owned).collect()
}
