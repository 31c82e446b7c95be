//! Times as text: RFC 3339.

use std::time::Duration;

use jiff::Timestamp;
use jiff::civil::DateTime;

/// 2500-01-01T00:00:00Z.
const PARSED_END_S: u64 = 16_725_225_600;

/// Unix nanoseconds of `2026-11-20T16:27:06.632767924Z`, with up to nine digits of a second; None if it is none, is
/// before 1970 (`0001-01-01T00:00:00Z` is a container engine's *never*), or after 2500.
pub fn unix_ns(text: &str) -> Option<u64> {
    let ns = u64::try_from(text.parse::<Timestamp>().ok()?.as_nanosecond()).ok()?;
    (ns / 1_000_000_000 < PARSED_END_S).then_some(ns)
}

/// In UTC with milliseconds: `2026-11-20T10:03:00.250Z`.
pub fn rfc3339(unix_ms: u64) -> String {
    format!("{:.3}Z", utc(unix_ms))
}

/// In UTC with whole seconds, for messages: `2026-11-20T10:03:00Z`.
pub fn rfc3339_seconds(unix_ms: u64) -> String {
    format!("{:.0}Z", utc(unix_ms))
}

/// Saturates at the end of the year 9999, the last time that RFC 3339 can express.
fn utc(unix_ms: u64) -> DateTime {
    DateTime::constant(1970, 1, 1, 0, 0, 0, 0).saturating_add(Duration::from_millis(unix_ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_written_in_utc_with_milliseconds() {
        assert_eq!(rfc3339(0), "1970-01-01T00:00:00.000Z");
        assert_eq!(rfc3339(951_782_400_000), "2000-02-29T00:00:00.000Z");
        assert_eq!(rfc3339(1_709_210_096_789), "2024-02-29T12:34:56.789Z");
        assert_eq!(rfc3339(1_795_168_980_250), "2026-11-20T10:03:00.250Z");
    }

    #[test]
    fn times_out_of_range_do_not_panic() {
        assert_eq!(rfc3339(u64::MAX), "9999-12-31T23:59:59.999Z");
        assert_eq!(rfc3339_seconds(u64::MAX), "9999-12-31T23:59:59Z");
        assert_eq!(unix_ns("2500-01-01T00:00:00Z"), None);
        assert_eq!(unix_ns("2499-12-31T23:59:59Z"), Some((PARSED_END_S - 1) * 1_000_000_000));
    }

    #[test]
    fn the_engines_times_are_read_to_the_nanosecond() {
        assert_eq!(unix_ns("1970-01-01T00:00:00Z"), Some(0));
        assert_eq!(unix_ns("2024-02-29T12:34:56.789Z"), Some(1_709_210_096_789_000_000));
        assert_eq!(unix_ns("2024-02-29T14:34:56.000000789+02:00"), Some(1_709_210_096_000_000_789));
        assert_eq!(unix_ns("2024-02-29T10:34:56-02:00"), Some(1_709_210_096_000_000_000));
    }

    #[test]
    fn what_is_no_time_or_the_engines_never_is_none() {
        for text in ["", "0001-01-01T00:00:00Z", "2024-02-29", "2024-13-01T00:00:00Z", "2024-02-29T12:34:56.Z", "T:"] {
            assert_eq!(unix_ns(text), None, "{text}");
        }
    }
}
