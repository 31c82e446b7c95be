//! Chooses the snapshots that a volume's `keep` setting deletes.
//!
//! The rules are those of `restic forget`, in UTC. restic would apply them to every snapshot with the right tags, and any
//! host can upload those, so the server applies them to its own records.

use std::collections::BTreeSet;

use jiff::Timestamp;
use jiff::tz::TimeZone;
use remuda_api::volume::spec::Retention;

use super::ledger;
use crate::state::{Operation, SnapshotRecord, State};

const HOUR_MS: u64 = 3_600_000;

/// The IDs of the snapshots to delete after a scheduled backup.
///
/// Only a snapshot whose every volume is also in the new one, with the same generation, can expire. So the last snapshot
/// of a generation never does. Neither does one that a volume or a running operation relies on.
pub(super) fn expired(state: &State, operation: &Operation) -> Vec<String> {
    let Operation { target, keep, .. } = operation;
    let Some(new) = ledger::find(state, target, &operation.snapshot).filter(|new| !new.is_doubtful) else {
        return Vec::new();
    };
    let is_covered = |(name, generation): (&String, &String)| {
        !generation.is_empty() && new.generations.get(name) == Some(generation)
    };
    let is_in_series =
        |old: &&SnapshotRecord| old.is_scheduled && old.volume == new.volume && old.generations.iter().all(is_covered);
    let mut series: Vec<&SnapshotRecord> = ledger::of_target(state, target).filter(is_in_series).collect();
    // In a damaged repository, the older snapshots may be the only ones that restore.
    let is_damaged = state.volume_target_checks.get(target).is_some_and(|checks| !checks.damage.is_empty());
    if keep.counts().next().is_none() || new.volume != operation.volume() || is_damaged {
        return Vec::new();
    }
    series.sort_by_key(|record| std::cmp::Reverse((record.time_ms, &record.id)));
    // A doubtful snapshot must neither displace another one, nor be deleted if it still exists and the setting keeps it.
    let certain: Vec<&SnapshotRecord> = series.iter().copied().filter(|record| !record.is_doubtful).collect();
    let mut staying: BTreeSet<&String> = kept(&series, keep).chain(kept(&certain, keep)).collect();
    let volumes = new.generations.keys().filter_map(|name| state.volumes.get(name));
    staying.extend(volumes.flat_map(|volume| ledger::relied_on(volume)).map(|(_, id)| id).chain([&new.id]));
    staying.extend(state.running_operations().all.iter().map(|other| &other.snapshot));
    series.iter().map(|record| &record.id).filter(|id| !staying.contains(id)).cloned().collect()
}

/// For each count, the newest snapshot in each of the latest periods that have one. `series` starts with the newest.
fn kept<'a>(series: &'a [&'a SnapshotRecord], keep: &Retention) -> impl Iterator<Item = &'a String> + use<'a> {
    keep.counts().flat_map(move |(unit, count)| {
        let periods = series.chunk_by(move |one, other| is_same_period(unit, one.time_ms, other.time_ms));
        periods.take(count as usize).map(|period| &period[0].id)
    })
}

/// `unit` is a key of [`Retention::counts`].
fn is_same_period(unit: &str, one_ms: u64, other_ms: u64) -> bool {
    let date = |ms: u64| {
        Timestamp::from_millisecond(ms as i64).unwrap_or(Timestamp::MAX).to_zoned_datetime(TimeZone::UTC).date()
    };
    let (one, other) = (date(one_ms), date(other_ms));
    let week = |date: jiff::civil::Date| (date.iso_week_date().year(), date.iso_week_date().week());
    match unit {
        "hourly" => one_ms / HOUR_MS == other_ms / HOUR_MS,
        "daily" => one == other,
        "weekly" => week(one) == week(other),
        "monthly" => one.first_of_month() == other.first_of_month(),
        "yearly" => one.year() == other.year(),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_count_keeps_the_newest_snapshot_of_its_latest_periods() {
        // 2027-01-03 is a Sunday, and belongs to the last week of 2026.
        let times =
            ["01-04T09:30", "01-04T09:10", "01-04T03:00", "01-03T03:00", "01-01T03:00"].map(|t| format!("2027-{t}"));
        let times =
            times.into_iter().chain(["2026-12-31T03:00", "2026-12-20T03:00", "2026-09-01T03:00"].map(String::from));
        let record = |(at, time): (usize, String)| {
            let mut record = SnapshotRecord::default();
            record.time_ms = format!("{time}Z").parse::<Timestamp>().unwrap().as_millisecond() as u64;
            record.id = at.to_string();
            record
        };
        let records: Vec<SnapshotRecord> = times.enumerate().map(record).collect();
        let series: Vec<&SnapshotRecord> = records.iter().collect();
        let none = Retention::default();
        for (keep, expected) in [
            (Retention { last: 2, ..none }, "01"),
            (Retention { hourly: 3, ..none }, "023"),
            (Retention { daily: 3, ..none }, "034"),
            (Retention { weekly: 3, ..none }, "036"),
            (Retention { monthly: 9, ..none }, "057"),
            (Retention { last: 2, yearly: 2, ..none }, "015"),
        ] {
            let ids: BTreeSet<&str> = kept(&series, &keep).map(String::as_str).collect();
            assert_eq!(ids.into_iter().collect::<String>(), expected, "{keep:?}");
        }
    }
}
