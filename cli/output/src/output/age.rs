//! How long ago something was, in the words of `docker ps`.

use std::time::{SystemTime, UNIX_EPOCH};

/// `5 minutes ago`, of a time that the server gave (RFC 3339, UTC); None if it is none.
pub fn ago(time: &str) -> Option<String> {
    let now_s = SystemTime::now().duration_since(UNIX_EPOCH).ok()?.as_secs();
    Some(in_words(now_s.saturating_sub(unix_s(time)?)))
}

/// By the steps that Docker takes: one unit, the largest of which there are two.
fn in_words(seconds: u64) -> String {
    const MINUTE: u64 = 60;
    const HOUR: u64 = 60 * MINUTE;
    const DAY: u64 = 24 * HOUR;
    let (count, unit) = match seconds {
        0 => return "less than a second ago".into(),
        1 => return "1 second ago".into(),
        s if s < MINUTE => (s, "seconds"),
        s if s < 2 * MINUTE => return "about a minute ago".into(),
        s if s < HOUR => (s / MINUTE, "minutes"),
        s if s < 2 * HOUR => return "about an hour ago".into(),
        s if s < 2 * DAY => (s / HOUR, "hours"),
        s if s < 14 * DAY => (s / DAY, "days"),
        s if s < 60 * DAY => (s / (7 * DAY), "weeks"),
        s if s < 730 * DAY => (s / (30 * DAY), "months"),
        s => (s / (365 * DAY), "years"),
    };
    format!("{count} {unit} ago")
}

/// Of `2026-11-20T10:03:00.250Z`.
fn unix_s(time: &str) -> Option<u64> {
    Some(remuda_api::moment::unix_ns(time)? / 1_000_000_000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_of_the_server_are_read() {
        for (time, seconds) in [
            ("1970-01-01T00:00:00.000Z", Some(0)),
            ("2000-02-29T00:00:00Z", Some(951_782_400)),
            ("2026-11-20T10:03:00.250Z", Some(1_795_168_980)),
            ("2026-13-20T10:03:00Z", None),
            ("yesterday", None),
            ("", None),
        ] {
            assert_eq!(unix_s(time), seconds, "{time}");
        }
    }

    #[test]
    fn an_age_has_one_unit() {
        let words = [0, 7, 90, 600, 4_000, 90_000, 864_000, 31_536_000].map(in_words);
        let expected = [
            "less than a second",
            "7 seconds",
            "about a minute",
            "10 minutes",
            "about an hour",
            "25 hours",
            "10 days",
            "12 months",
        ];
        assert_eq!(words, expected.map(|age| format!("{age} ago")));
    }
}
