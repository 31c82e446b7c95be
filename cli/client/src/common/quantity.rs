//! Quantities as people write them: memory sizes, durations, label pairs.

use std::time::Duration;

// Flags and Compose files share one parser for each kind of quantity.
pub use remuda_compose::quantity::parse_duration as duration;
pub use remuda_compose::quantity::parse_size as memory_bytes;

/// A bandwidth: `50MB` or `50MB/s`.
pub fn bytes_per_s(text: &str) -> Result<u64, String> {
    memory_bytes(text.strip_suffix("/s").unwrap_or(text))
}

/// Cores: `2`, `0.5`; above 0.
pub fn cpu_cores(text: &str) -> Result<f64, String> {
    match text.parse::<f64>() {
        Ok(cores) if cores > 0.0 && cores < 1e6 => Ok(cores),
        _ => Err("expected a number of cores greater than 0, such as 2 or 0.5".into()),
    }
}

/// `zone=a` -> (`zone`, `a`); the value may be empty.
pub fn label(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        _ => Err("expected KEY=VALUE, such as zone=a".into()),
    }
}

/// Bytes for people: `1.5 GiB`.
pub fn memory_words(bytes: u64) -> String {
    const UNITS: [(u64, &str); 4] = [(1 << 40, "TiB"), (1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")];
    match UNITS.iter().find(|(size, _)| bytes >= *size) {
        Some((size, unit)) => format!("{:.1} {unit}", bytes as f64 / *size as f64),
        None => format!("{bytes} B"),
    }
}

/// A duration for messages: `0.3 s`, `12.0 s`, `10 min`, `1 h 30 min 5 s`.
pub fn duration_words(time: Duration) -> String {
    let seconds = time.as_secs();
    if seconds < 60 {
        return format!("{:.1} s", time.as_secs_f64());
    }
    let parts = [(seconds / 3_600, "h"), (seconds / 60 % 60, "min"), (seconds % 60, "s")];
    let parts = parts.iter().filter(|(count, _)| *count > 0).map(|(count, unit)| format!("{count} {unit}"));
    parts.collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_read_as_compose_does() {
        for (text, bytes) in [("512M", 512 << 20), ("2GiB", 2 << 30), ("1.5g", 3 << 29), ("64kb", 64 << 10), ("7", 7)] {
            assert_eq!(memory_bytes(text), Ok(bytes), "{text}");
        }
        for text in ["", "0", "-1", "12x", "M", "1e30T"] {
            assert!(memory_bytes(text).is_err(), "{text}");
        }
    }

    #[test]
    fn durations_need_a_known_unit() {
        assert_eq!(duration("15m"), Ok(Duration::from_secs(900)));
        assert_eq!(duration("60"), Ok(Duration::from_secs(60)));
        assert_eq!(duration("500ms"), Ok(Duration::from_millis(500)));
        for text in ["", "m", "1y", "-1s", "99999999999999999999s", "18446744073709551615d", "367d"] {
            assert!(duration(text).is_err(), "{text}");
        }
    }

    #[test]
    fn flags_accept_the_spellings_of_compose_files() {
        assert_eq!(duration("1m30s"), Ok(Duration::from_secs(90)));
        assert_eq!(duration("1d"), Ok(Duration::from_secs(86_400)));
        assert_eq!(memory_bytes("1Gi"), Ok(1 << 30));
    }

    #[test]
    fn long_durations_are_shown_in_minutes_and_hours() {
        let shown = [300, 12_000, 600_000, 5_405_000].map(|ms| duration_words(Duration::from_millis(ms)));
        assert_eq!(shown, ["0.3 s", "12.0 s", "10 min", "1 h 30 min 5 s"]);
    }

    #[test]
    fn a_label_has_a_key() {
        assert_eq!(label("zone=a"), Ok(("zone".into(), "a".into())));
        assert_eq!(label("ssd="), Ok(("ssd".into(), String::new())));
        assert!(label("=a").is_err() && label("zone").is_err());
    }

    #[test]
    fn bytes_are_shown_in_the_largest_unit_that_fits() {
        assert_eq!(memory_words(8 << 30), "8.0 GiB");
        assert_eq!(memory_words(100), "100 B");
    }
}
