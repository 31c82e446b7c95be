//! Sizes and durations as text.

use std::time::Duration;

use jiff::fmt::friendly::SpanPrinter;

const BINARY: [(u64, &str); 5] =
    [(1 << 50, "PiB"), (1 << 40, "TiB"), (1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")];
const DECIMAL: [(u64, &str); 3] = [(1_000_000_000, "GB"), (1_000_000, "MB"), (1_000, "kB")];
const DAY_MS: u64 = 86_400_000;

/// Formats a size such as `512 MiB`, `1 GB` or `23.5 GiB`, rounded down. Use it for an amount that is available.
pub fn bytes(count: u64) -> String {
    format_bytes(count, |tenths, unit| tenths / unit)
}

/// As [`bytes`], rounded up. Use it for an amount that is required, so that it never prints as equal to a smaller
/// available amount.
pub fn bytes_rounded_up(count: u64) -> String {
    format_bytes(count, u128::div_ceil)
}

fn format_bytes(count: u64, divide: fn(u128, u128) -> u128) -> String {
    if count == 0 {
        return "0".into();
    }
    // A round number stays as the user wrote it.
    let is_round = |(unit, _): &&(u64, &str)| count.is_multiple_of(*unit) && count / unit < 10_000;
    if let Some((unit, name)) = BINARY.iter().chain(&DECIMAL).find(is_round) {
        return format!("{} {name}", count / unit);
    }
    let Some((unit, name)) = BINARY.iter().find(|(unit, _)| count >= *unit) else {
        return counted(count, "byte");
    };
    let tenths = divide(u128::from(count) * 10, u128::from(*unit));
    format!("{}.{} {name}", tenths / 10, tenths % 10)
}

/// Formats thousandths of a core, such as `0.5 cpu`.
pub fn cpu(milli: u64) -> String {
    let text = format!("{}.{:03}", milli / 1000, milli % 1000);
    format!("{} cpu", text.trim_end_matches('0').trim_end_matches('.'))
}

/// Formats a duration such as `500ms`, `1h 30m` or `7d`.
pub fn duration_ms(ms: u64) -> String {
    let time = SpanPrinter::new().unsigned_duration_to_string(&Duration::from_millis(ms % DAY_MS));
    match (ms / DAY_MS, ms % DAY_MS) {
        (0, _) => time,
        (days, 0) => format!("{days}d"),
        (days, _) => format!("{days}d {time}"),
    }
}

/// As [`duration_ms`].
pub fn duration(time: Duration) -> String {
    duration_ms(time.as_millis().try_into().unwrap_or(u64::MAX))
}

/// Parses `0`, or numbers with units in any order, such as `1m30s`, `1.5d` or `2 weeks`. `M` stands for months.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    if text == "0" {
        return Ok(Duration::ZERO);
    }
    sum_of_terms(text.trim()).ok_or_else(|| "expected a duration such as 90s, 1h30m or 7d".into())
}

/// jiff's parser would reject units out of order, fractions of a day, and months.
fn sum_of_terms(mut text: &str) -> Option<Duration> {
    let is_numeric = |c: char| c.is_ascii_digit() || c == '.' || c.is_whitespace();
    let mut sum_ns = 0_u128;
    loop {
        let (number, rest) = text.split_at(text.find(|c| !is_numeric(c))?);
        let (unit, rest) = rest.split_at(rest.find(is_numeric).unwrap_or(rest.len()));
        let number: String = number.split_whitespace().collect();
        let (whole, fraction) = number.split_once('.').unwrap_or((&number, "0"));
        if whole.is_empty() || fraction.is_empty() {
            return None;
        }
        let digits: u128 = format!("{whole}{fraction}").parse().ok()?;
        let scale = 10_u128.checked_pow(fraction.len().try_into().ok()?)?;
        let length = unit_length(unit)?;
        let scaled_ns = digits.checked_mul(length.as_nanos())?;
        // Servers of every release must read the term, so it must be exact: in seconds from hours up, else in ns.
        let step_ns = if length >= Duration::from_hours(1) { 1_000_000_000 } else { 1 };
        if !scaled_ns.is_multiple_of(scale.checked_mul(step_ns)?) {
            return None;
        }
        sum_ns = sum_ns.checked_add(scaled_ns / scale)?;
        if rest.is_empty() {
            return (sum_ns <= Duration::MAX.as_nanos()).then(|| Duration::from_nanos_u128(sum_ns));
        }
        text = rest;
    }
}

/// Schedules are stored as text and read by servers of every release, so these spellings and lengths cannot change.
fn unit_length(unit: &str) -> Option<Duration> {
    Some(match unit {
        "ns" | "nsec" | "nanos" => Duration::from_nanos(1),
        "us" | "µs" | "usec" => Duration::from_micros(1),
        "ms" | "msec" | "millis" => Duration::from_millis(1),
        "s" | "sec" | "secs" | "second" | "seconds" => Duration::from_secs(1),
        "m" | "min" | "mins" | "minute" | "minutes" => Duration::from_mins(1),
        "h" | "hr" | "hrs" | "hour" | "hours" => Duration::from_hours(1),
        "d" | "day" | "days" => Duration::from_hours(24),
        "w" | "wk" | "wks" | "week" | "weeks" => Duration::from_hours(7 * 24),
        // 30.44 days
        "M" | "month" | "months" => Duration::from_secs(2_630_016),
        "y" | "yr" | "yrs" | "year" | "years" => Duration::from_hours(365 * 24 + 6),
        _ => return None,
    })
}

/// Formats a count and a noun with a regular plural, such as `1 host` or `3 hosts`.
pub fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_sizes_keep_their_unit() {
        let sizes = [0, 1, 999, 500 << 10, 512 << 20, 64 << 30, 1_000_000_000, 500_000_000];
        assert_eq!(sizes.map(bytes), ["0", "1 byte", "999 bytes", "500 KiB", "512 MiB", "64 GiB", "1 GB", "500 MB"]);
    }

    #[test]
    fn other_sizes_use_the_largest_unit() {
        assert_eq!(bytes(24_681_188 << 10), "23.5 GiB");
        assert_eq!(bytes((1536 << 20) + 1), "1.5 GiB");
        assert_eq!(bytes(u64::MAX), "16383.9 PiB");
    }

    #[test]
    fn a_required_size_prints_larger_than_a_smaller_available_size() {
        assert_eq!(bytes_rounded_up((1 << 30) + 2), "1.1 GiB");
        assert_eq!(bytes((1 << 30) + 1), "1.0 GiB");
    }

    #[test]
    fn cpu_has_no_trailing_zeros() {
        assert_eq!([0, 1, 500, 10_000].map(cpu), ["0 cpu", "0.001 cpu", "0.5 cpu", "10 cpu"]);
    }

    #[test]
    fn durations_use_the_largest_units() {
        assert_eq!([0, 500, 10_000, 5_400_000].map(duration_ms), ["0s", "500ms", "10s", "1h 30m"]);
        assert_eq!([90 * DAY_MS, DAY_MS + 1_500].map(duration_ms), ["90d", "1d 1s 500ms"]);
        assert_eq!(duration_ms(u64::MAX), "213503982334d 14h 25m 51s 615ms");
    }

    #[test]
    fn every_unit_of_the_releases_keeps_its_length() {
        for (units, length) in [
            ("ns nsec nanos", Duration::from_nanos(1)),
            ("us µs usec", Duration::from_micros(1)),
            ("ms msec millis", Duration::from_millis(1)),
            ("s sec secs second seconds", Duration::from_secs(1)),
            ("m min mins minute minutes", Duration::from_mins(1)),
            ("h hr hrs hour hours", Duration::from_hours(1)),
            ("d day days", Duration::from_hours(24)),
            ("w wk wks week weeks", Duration::from_hours(168)),
            ("M month months", Duration::from_secs(2_630_016)),
            ("y yr yrs year years", Duration::from_secs(31_557_600)),
        ] {
            for unit in units.split(' ') {
                assert_eq!(parse_duration(&format!("3{unit}")), Ok(length * 3), "{unit}");
            }
        }
    }

    #[test]
    fn a_duration_is_the_sum_of_its_terms() {
        for (text, seconds) in [("0", 0), ("1m30s", 90), ("30s 1m 1m", 150), (" 2 hours ", 7_200), ("1.05d", 90_720)] {
            assert_eq!(parse_duration(text), Ok(Duration::from_secs(seconds)), "{text}");
        }
        for text in [
            "",
            "5",
            "s",
            "1h30",
            "-1s",
            "1s ago",
            "1..5s",
            ".5m",
            "1.m",
            "1mo",
            "1m s",
            "999999999999999999999s",
            "1ü",
        ] {
            assert!(parse_duration(text).is_err(), "{text}");
        }
        assert_eq!(
            ["1.001h 0.4s", "0.5ns", "1.001m"].map(|text| parse_duration(text).ok()),
            [None, None, Some(Duration::from_millis(60_060))]
        );
    }
}
