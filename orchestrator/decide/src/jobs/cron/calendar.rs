//! Computes when a schedule is due.
//!
//! Daylight saving time follows crontab(5) practice. A job at a fixed hour runs once a day: at the end of a skipped hour,
//! and in the first pass of a repeated one. A job whose hour field starts with `*` follows elapsed time.

use std::time::Duration;

use chrono::DateTime;
use croner::Cron;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use remuda_api::scaling::Schedule;
use remuda_api::units;

/// Enough for a date that occurs once in 28 years.
const TRANSITIONS_MAX: usize = 128;
const EXPRESSION_MAX_BYTES: usize = 512;
const NAMES: [(&str, &str); 7] = [
    ("@yearly", "0 0 1 1 *"),
    ("@annually", "0 0 1 1 *"),
    ("@monthly", "0 0 1 * *"),
    ("@weekly", "0 0 * * 0"),
    ("@daily", "0 0 * * *"),
    ("@midnight", "0 0 * * *"),
    ("@hourly", "0 * * * *"),
];

pub struct Calendar {
    times: Times,
    zone: TimeZone,
}

enum Times {
    /// Multiples of this many seconds since 1970.
    Every(i64),
    Fields {
        cron: Box<Cron>,
        has_fixed_hour: bool,
    },
}

impl Calendar {
    /// The error has the name of the invalid field and a message.
    pub fn of(schedule: &Schedule) -> Result<Calendar, (&'static str, String)> {
        let times = Times::parse(schedule.cron.trim()).map_err(|why| {
            let example = "write minute, hour, day, month and weekday, such as `30 3 * * mon-fri`, or `@daily`";
            ("cron", format!("is not a valid schedule ({why}): {example}"))
        })?;
        let zone = TimeZone::get(&schedule.time_zone).ok().filter(|zone| !zone.is_unknown()).ok_or_else(|| {
            let advice = "use a name such as `Europe/Berlin`, and install the package tzdata on every server";
            ("time_zone", format!("is not a known time zone: {advice}"))
        })?;
        Ok(Calendar { times, zone })
    }

    /// The first time after `after_ms` (both unix ms), or `None` if there is none.
    pub fn next_ms(&self, after_ms: u64) -> Option<u64> {
        let after_s = i64::try_from(after_ms / 1_000).ok()?;
        let next_s = match &self.times {
            Times::Every(interval_s) => (after_s / interval_s + 1).checked_mul(*interval_s)?,
            Times::Fields { cron, has_fixed_hour } => self.first_from(cron, *has_fixed_hour, after_s + 1)?,
        };
        u64::try_from(next_s).ok()?.checked_mul(1_000)
    }

    /// Searches each period between two clock changes with that period's offset.
    fn first_from(&self, cron: &Cron, has_fixed_hour: bool, mut from_s: i64) -> Option<i64> {
        for _ in 0..TRANSITIONS_MAX {
            let offset_s = self.offset_s(from_s)?;
            let local = DateTime::from_timestamp(from_s + offset_s, 0)?;
            let at_s = cron.find_next_occurrence(&local, true).ok()?.timestamp() - offset_s;
            let change = self.zone.following(Timestamp::from_second(from_s).ok()?).next();
            from_s = match change.map(|change| change.timestamp().as_second()).filter(|change_s| *change_s <= at_s) {
                Some(change_s) if has_fixed_hour && at_s < change_s + self.offset_s(change_s)? - offset_s => {
                    return Some(change_s);
                }
                Some(change_s) => change_s,
                None => match self.repeated_until_s(at_s).filter(|_| has_fixed_hour) {
                    Some(end_s) => end_s,
                    None => return Some(at_s),
                },
            };
        }
        None
    }

    fn offset_s(&self, at_s: i64) -> Option<i64> {
        Some(self.zone.to_offset(Timestamp::from_second(at_s).ok()?).seconds().into())
    }

    /// If the clock shows the local time of `at_s` for the second time, when that repetition ends.
    fn repeated_until_s(&self, at_s: i64) -> Option<i64> {
        let change_s = self.zone.preceding(Timestamp::from_second(at_s + 1).ok()?).next()?.timestamp().as_second();
        let end_s = change_s + self.offset_s(change_s - 1)? - self.offset_s(change_s)?;
        (at_s < end_s).then_some(end_s)
    }
}

impl Times {
    fn parse(text: &str) -> Result<Times, String> {
        if text.len() > EXPRESSION_MAX_BYTES || !text.bytes().all(|byte| byte.is_ascii_graphic() || byte == b' ') {
            return Err("it is too long or has unusual characters".to_owned());
        }
        if let Some(interval) = text.strip_prefix("@every ") {
            let is_valid = |interval: &Duration| interval.subsec_nanos() == 0 && !interval.is_zero();
            let interval = units::parse_duration(interval.trim()).ok().filter(is_valid);
            let seconds = interval.and_then(|interval| i64::try_from(interval.as_secs()).ok());
            return seconds.map(Times::Every).ok_or_else(|| "`@every` needs whole seconds, such as 90s".to_owned());
        }
        let text = NAMES.iter().find(|(name, _)| name.eq_ignore_ascii_case(text)).map_or(text, |(_, fields)| fields);
        let fields: Vec<&str> = text.split_whitespace().collect();
        let ([_, hour, _, _, _] | [_, _, hour, _, _, _]) = fields[..] else {
            return Err("it needs five fields, or six with leading seconds".to_owned());
        };
        // The parser accepts a field without any value, and would then search every hour of three millennia.
        if fields.iter().any(|field| field.split(',').any(str::is_empty)) {
            return Err("a list has an empty item".to_owned());
        }
        let cron = Cron::new(&fields.join(" ")).with_seconds_optional().parse().map_err(|error| error.to_string())?;
        Ok(Times::Fields { cron: Box::new(cron), has_fixed_hour: !hour.starts_with(['*', '?']) })
    }
}

#[cfg(test)]
mod autoscaling_tests {
    use remuda_api::moment::{rfc3339_seconds, unix_ns};

    use super::*;

    fn calendar(cron: &str, time_zone: &str) -> Result<Calendar, (&'static str, String)> {
        Calendar::of(&Schedule { cron: cron.into(), time_zone: time_zone.into(), ..Schedule::default() })
    }

    /// The next three times, in UTC, as `MM-DDTHH:MM:SS`.
    fn times(cron: &str, zone: &str, after: &str) -> String {
        let calendar = calendar(cron, zone).expect(cron);
        let after_ms = unix_ns(&format!("2026-{after}:00Z")).expect(after) / 1_000_000;
        let times = std::iter::successors(calendar.next_ms(after_ms), |at_ms| calendar.next_ms(*at_ms));
        times.take(3).map(|at_ms| rfc3339_seconds(at_ms)[5..19].to_owned()).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn expressions_mean_what_they_do_in_a_crontab() {
        for (cron, expected) in [
            ("30 3 * * mon-fri", "01-01T03:30:00 01-02T03:30:00 01-05T03:30:00"),
            ("0 0 13 * 5", "01-02T00:00:00 01-09T00:00:00 01-13T00:00:00"),
            ("0 0 * * 7", "01-04T00:00:00 01-11T00:00:00 01-18T00:00:00"),
            ("*/20 * * * * ?", "01-01T00:00:20 01-01T00:00:40 01-01T00:01:00"),
            ("0 0/5 * * * ?", "01-01T00:05:00 01-01T00:10:00 01-01T00:15:00"),
            ("0 0 4 ? * MON", "01-05T04:00:00 01-12T04:00:00 01-19T04:00:00"),
            ("@midnight", "01-02T00:00:00 01-03T00:00:00 01-04T00:00:00"),
            ("@every 1m30s", "01-01T00:01:30 01-01T00:03:00 01-01T00:04:30"),
        ] {
            assert_eq!(times(cron, "UTC", "01-01T00:00"), expected, "{cron}");
        }
    }

    /// Berlin skips 02:00 to 03:00 on 29 March, and repeats it on 25 October. Both happen at 01:00 UTC.
    #[test]
    fn a_fixed_hour_runs_once_when_the_clocks_change_and_an_interval_keeps_its_pace() {
        for (cron, after, expected) in [
            ("30 2 * * *", "03-28T00:00", "03-28T01:30:00 03-29T01:00:00 03-30T00:30:00"),
            ("0 2,3 * * *", "03-29T00:00", "03-29T01:00:00 03-30T00:00:00 03-30T01:00:00"),
            ("30 2 * * *", "10-24T00:00", "10-24T00:30:00 10-25T00:30:00 10-26T01:30:00"),
            ("30 2 * * *", "10-25T01:10", "10-26T01:30:00 10-27T01:30:00 10-28T01:30:00"),
            ("0 3 * * *", "10-24T00:00", "10-24T01:00:00 10-25T02:00:00 10-26T02:00:00"),
            ("30 * * * *", "03-29T00:00", "03-29T00:30:00 03-29T01:30:00 03-29T02:30:00"),
            ("30 * * * *", "10-25T00:00", "10-25T00:30:00 10-25T01:30:00 10-25T02:30:00"),
        ] {
            assert_eq!(times(cron, "Europe/Berlin", after), expected, "{cron} after {after}");
        }
    }

    #[test]
    fn invalid_expressions_and_zones_are_errors() {
        let invalid = ["", "* * * *", "60 * * * *", "*/0 * * * *", ", * * * *", "@reboot", "@every 0s", "é * * * *"];
        for cron in invalid {
            assert_eq!(calendar(cron, "UTC").err().map(|(field, _)| field), Some("cron"), "{cron}");
        }
        for zone in ["", "Berlin", "../UTC", "Etc/Unknown"] {
            assert_eq!(calendar("@daily", zone).err().map(|(field, _)| field), Some("time_zone"), "{zone}");
        }
    }
}
