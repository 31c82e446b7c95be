//! `x-remuda` of a top-level volume. `spec` also checks that the printed stack reads as the same one.

use std::collections::BTreeMap;

use remuda_api::spec::VolumeSpec;
use remuda_api::volume::spec::{BackupSpec, Retention, SnapshotMode, SnapshotSpec, StandbySpec};
use remuda_compose::{SourceFile, Sources, fields, load};

use crate::common::{problems, spec};

fn file(volume: &str) -> String {
    format!("services: {{db: {{image: postgres, volumes: ['data:/data']}}}}\nvolumes:\n  data:\n    {volume}\n")
}

fn volume(settings: &str) -> VolumeSpec {
    spec(&file(&format!("x-remuda: {{{settings}}}"))).volumes["data"].clone()
}

#[test]
fn backups_and_standby_copies_are_read_and_printed() {
    let keep = "keep: {last: 1, hourly: 2, daily: 3, weekly: 4, monthly: 5, yearly: 6}";
    let read = volume(&format!(
        "backup: {{target: s3, schedule: '0 3 * * *', time_zone: Europe/Berlin, {keep}}}, standby: {{every: 5m, host: h2}}"
    ));
    let expected = BackupSpec {
        target: "s3".into(),
        schedule: Some("0 3 * * *".into()),
        time_zone: "Europe/Berlin".into(),
        keep: Retention { last: 1, hourly: 2, daily: 3, weekly: 4, monthly: 5, yearly: 6 },
        verify: None,
    };
    assert_eq!(read.backup, Some(expected));
    assert_eq!(read.standby, Some(StandbySpec { every_ms: 300_000, host: Some("h2".into()) }));
    assert_eq!(volume("backup: {target: s3}").backup, Some(BackupSpec { target: "s3".into(), ..Default::default() }));
    let zoned = volume("backup: {target: s3, schedule: 'CRON_TZ=Asia/Tokyo @daily'}").backup.unwrap();
    assert_eq!((zoned.schedule.as_deref(), zoned.time_zone.as_str()), (Some("@daily"), "Asia/Tokyo"));
}

#[test]
fn a_command_is_a_list_or_a_line_for_the_shell() {
    let read = volume(
        "snapshot: {mode: stop, before: 'dump > $$OUT', after: [rm, /data/a b], service: db, command_timeout: 2m}",
    );
    let expected = SnapshotSpec {
        mode: SnapshotMode::Stop,
        before: ["sh", "-c", "dump > $OUT"].map(String::from).into(),
        after: ["rm", "/data/a b"].map(String::from).into(),
        service: Some("db".into()),
        command_timeout_ms: 120_000,
        ..SnapshotSpec::default()
    };
    assert_eq!(read.snapshot, Some(expected));
    assert_eq!(volume("snapshot: {max_pause: 500ms}").snapshot.unwrap().max_pause_ms, 500);
}

#[test]
fn a_drill_is_a_schedule_or_a_map() {
    let short = volume("backup: {target: a, verify: '@weekly', time_zone: Asia/Tokyo}, snapshot: {mode: direct}");
    let (backup, mode) = (short.backup.unwrap(), short.snapshot.unwrap().mode);
    let schedule = backup.verify.unwrap().schedule.unwrap();
    assert_eq!((schedule.as_str(), backup.time_zone.as_str(), mode), ("@weekly", "Asia/Tokyo", SnapshotMode::Direct));
    let long = volume("backup: {target: a, verify: {command: check, service: db, timeout: 1h, host: h2}}");
    let long = long.backup.unwrap().verify.unwrap();
    assert_eq!((long.schedule, long.command.join(" "), long.timeout_ms), (None, "sh -c check".into(), Some(3_600_000)));
    assert_eq!((long.service.as_deref(), long.host.as_deref()), (Some("db"), Some("h2")));
}

#[test]
fn an_external_volume_has_the_settings_too() {
    let read = &spec(&file("external: true\n    x-remuda: {standby: {every: 1m}}")).volumes["data"];
    assert!(read.external && read.standby.is_some(), "{read:?}");
}

#[test]
fn an_error_has_its_position_and_a_suggestion() {
    for (settings, place, part) in [
        ("bakup: {}", "4:16", "did you mean `backup`?"),
        ("backup: s3", "4:24", "expected a map with `target:`"),
        ("backup: {}", "4:16", "needs `target`"),
        ("backup: {target: a, keep: {daily: 7}}", "4:36", "add `schedule`"),
        ("backup: {target: a, schedule: x, keep: {dayly: 7}}", "4:56", "did you mean `daily`?"),
        ("backup: {target: a, schedule: x, daily: 7}", "4:49", "it belongs under `keep:`"),
        ("backup: {target: a, schedule: x, keep: {last: -1}}", "4:62", "a number of backups"),
        ("backup: {target: a, schedule: 'TZ=UTC x', time_zone: UTC}", "4:58", "remove one of them"),
        ("standby: {host: h2}", "4:16", "needs `every`"),
        ("standby: {every: 1s}", "4:33", "from 10000 ms"),
        ("snapshot: {mode: freeze}", "4:33", "`stop` or `direct`"),
        ("backup: {target: a, verify: {comand: x}}", "4:45", "did you mean `command`?"),
        ("backup: {target: a, verify: 'TZ=UTC x'}", "4:44", "set `time_zone` there"),
        ("snapshot: {max_pause: 11m}", "4:38", "up to 10 min"),
        ("snapshot: {mode: stop, max_pause: 1s}", "4:39", "only to `mode: pause`"),
        ("snapshot: {service: db}", "4:27", "add `before` or `after`"),
        ("snapshot: {before: ''}", "4:35", "an empty value"),
    ] {
        let found = problems(&file(&format!("x-remuda: {{{settings}}}")));
        let is_reported = |line: &String| line.starts_with(&format!("{place}:")) && line.contains(part);
        assert!(found.len() == 1 && is_reported(&found[0]), "{settings}: {found:?}");
    }
    assert!(problems(&file("backup: {target: a}"))[0].contains("it belongs under `x-remuda:`"));
}

#[test]
fn a_later_file_changes_single_settings_and_replaces_commands() {
    let first = "backup: {target: a, schedule: '@daily'}, standby: {every: 5m}, snapshot: {before: [a, b]}";
    let second = "volumes: {data: {x-remuda: {backup: {target: b}, standby: !reset null, snapshot: {before: [c]}}}}";
    let files = [("a.yml", file(&format!("x-remuda: {{{first}}}"))), ("b.yml", second.to_owned())];
    let files = files.map(|(path, text)| SourceFile { path: path.into(), text });
    let merged = load(&Sources::new(&files, &BTreeMap::new(), "shop")).unwrap().spec.volumes.remove("data").unwrap();
    let backup = merged.backup.unwrap();
    assert_eq!((backup.target.as_str(), backup.schedule.as_deref()), ("b", Some("@daily")));
    assert_eq!((merged.standby, merged.snapshot.unwrap().before), (None, vec!["c".to_owned()]));
}

#[test]
fn the_servers_errors_name_the_compose_key() {
    for (field, key) in [
        ("volumes.data.backup.schedule", "volumes.data.x-remuda.backup.schedule"),
        ("volumes.data.standby", "volumes.data.x-remuda.standby"),
        ("volumes.backup.standby.every_ms", "volumes.backup.x-remuda.standby.every"),
        ("volumes.data.backup.verify.timeout_ms", "volumes.data.x-remuda.backup.verify.timeout"),
        ("volumes.backup", "volumes.backup"),
    ] {
        assert_eq!(fields::of_stack_field(field), [key]);
    }
}
