//! Durations (`1m30s`), sizes (`512M`) and cores (`0.5`), exactly and without overflow.
//!
//! Compose files and command-line flags share these parsers.

use std::ops::RangeInclusive;
use std::time::Duration;

use crate::document::field::Field;
use crate::document::report::Report;
use crate::document::value::Value;

/// Longest duration. It can be added to any point in time without overflow.
const DURATION_MAX: Duration = Duration::from_secs(366 * 86_400);
/// Digits after the decimal point that are read. Further digits are below the resolution of every unit.
const FRACTION_MAX_DIGITS: usize = 18;

/// Parses a duration such as `90s`, `1m30s`, `1.5h` or `1d`. A number without a unit is in seconds.
///
/// The units are `ns`, `us`, `ms`, `s`, `m`, `h` and `d`, and the result is rounded down to milliseconds. Returns a
/// message for the user if the text is not a duration or exceeds 366 days.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let ms = parse_duration_ms(text).or_else(|| Decimal::parse(text.trim())?.times(1_000, Round::Down));
    let ms = ms.ok_or("expected a duration such as 90s, 1m30s or 1d (units: ms, s, m, h, d)")?;
    Some(Duration::from_millis(ms))
        .filter(|time| *time <= DURATION_MAX)
        .ok_or_else(|| "must be at most one year".into())
}

/// Parses a size such as `512M`, `1.5g` or `2GiB` into bytes. A number without a unit is in bytes.
///
/// All units are powers of 1024, as in Docker. Returns a message for the user if the text is not a size or is zero.
pub fn parse_size(text: &str) -> Result<u64, String> {
    match parse_size_bytes(text) {
        None => Err("expected a size such as 512M or 2G (units: K, M, G, T)".into()),
        Some(0) => Err("must be at least one byte, for example 512M".into()),
        Some(bytes) => Ok(bytes),
    }
}

/// A duration with units, milliseconds; parts of a millisecond are dropped.
pub(crate) fn duration_ms(field: &Field, range_ms: RangeInclusive<u64>, report: &mut Report) -> Option<u64> {
    let least = match range_ms.start() {
        0 => String::new(),
        least => format!("from {least} ms "),
    };
    let most = match range_ms.end() / 60_000 {
        minutes @ ..60 => format!("{minutes} min"),
        minutes => format!("{} h", minutes / 60),
    };
    let expected = format!("a duration with a unit, such as `10s` or `1m30s`, {least}up to {most}");
    let duration = parse_duration_ms(field.text(&expected, report)?).filter(|ms| range_ms.contains(ms));
    if duration.is_none() {
        field.expected(&expected, report);
    }
    duration
}

/// Whether the field is a size of zero, with or without a unit. It means no limit, or the default.
pub(crate) fn is_zero_size(field: &Field) -> bool {
    let has_only_zeros = |text: &str| parse_size_bytes(text) == Some(0) && !text.contains(|c| matches!(c, '1'..='9'));
    field.node.is_zero() || matches!(&field.node.value, Value::Text { text, .. } if has_only_zeros(text))
}

/// A size such as `512M`, bytes, above 0; units are powers of 1024, as Compose has them.
pub(crate) fn size_bytes(field: &Field, max_bytes: u64, report: &mut Report) -> Option<u64> {
    let expected = "a size above 0 such as `512M` or `1.5G` (omit the key for no limit)";
    let size = parse_size_bytes(field.text(expected, report)?).filter(|bytes| (1..=max_bytes).contains(bytes));
    if size.is_none() {
        field.expected(expected, report);
    }
    size
}

/// Cores such as `0.5`, thousandths, above 0; finer parts are rounded up.
pub(crate) fn cpu_milli(field: &Field, max_milli: u64, report: &mut Report) -> Option<u64> {
    let expected =
        format!("a number of cores above 0 such as `0.5`, up to {} (omit the key for no limit)", max_milli / 1_000);
    let cpus = Decimal::parse(field.text(&expected, report)?.trim());
    let milli = cpus.and_then(|cpus| cpus.times(1_000, Round::Up)).filter(|milli| (1..=max_milli).contains(milli));
    if milli.is_none() {
        field.expected(&expected, report);
    }
    milli
}

/// A duration in milliseconds. Only zero may lack a unit, because some keys of a file count in seconds and others in
/// milliseconds.
pub(crate) fn parse_duration_ms(text: &str) -> Option<u64> {
    let mut rest = text.trim();
    if rest == "0" {
        return Some(0);
    }
    let mut total_ns: u64 = 0;
    loop {
        let (number, behind) = split_number(rest);
        let (unit, behind) = behind.split_at(behind.len() - behind.trim_start_matches(char::is_alphabetic).len());
        let unit_ns = match unit {
            "ns" => 1,
            "us" | "µs" | "μs" => 1_000,
            "ms" => 1_000_000,
            "s" => 1_000_000_000,
            "m" => 60_000_000_000,
            "h" => 3_600_000_000_000,
            "d" => 86_400_000_000_000,
            _ => return None,
        };
        total_ns = total_ns.checked_add(Decimal::parse(number)?.times(unit_ns, Round::Down)?)?;
        rest = behind;
        if rest.is_empty() {
            return Some(total_ns / 1_000_000);
        }
    }
}

/// A size such as `512M`, bytes; None for anything else.
pub(crate) fn parse_size_bytes(text: &str) -> Option<u64> {
    let (number, unit) = split_number(text.trim());
    let unit_bytes = match unit.to_ascii_lowercase().trim_end_matches("ib").trim_end_matches('b') {
        "" => 1,
        "k" | "ki" => 1 << 10,
        "m" | "mi" => 1 << 20,
        "g" | "gi" => 1 << 30,
        "t" | "ti" => 1 << 40,
        _ => return None,
    };
    Decimal::parse(number)?.times(unit_bytes, Round::Down)
}

/// Splits off the leading digits and points, and drops the white space after them.
fn split_number(text: &str) -> (&str, &str) {
    let rest = text.trim_start_matches(|c: char| c.is_ascii_digit() || c == '.');
    (&text[..text.len() - rest.len()], rest.trim_start())
}

/// A decimal number as written: `digits / 10^fraction_digits`.
#[derive(Clone, Copy)]
struct Decimal {
    digits: u128,
    fraction_digits: u32,
}

#[derive(Clone, Copy, PartialEq)]
enum Round {
    Up,
    Down,
}

impl Decimal {
    /// Digits with at most one point among them; no sign, no exponent.
    fn parse(text: &str) -> Option<Self> {
        let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
        if !whole.bytes().chain(fraction.bytes()).all(|b| b.is_ascii_digit()) {
            return None;
        }
        let fraction = &fraction[..fraction.len().min(FRACTION_MAX_DIGITS)];
        let digits = format!("{whole}{fraction}").parse().ok()?;
        Some(Self { digits, fraction_digits: u32::try_from(fraction.len()).ok()? })
    }

    fn times(self, factor: u64, round: Round) -> Option<u64> {
        let product = self.digits.checked_mul(u128::from(factor))?;
        let divisor = 10u128.checked_pow(self.fraction_digits)?;
        let result = match round {
            Round::Up => product.div_ceil(divisor),
            Round::Down => product / divisor,
        };
        u64::try_from(result).ok()
    }
}

/// `1500ms`, `10s`.
pub(crate) fn duration(ms: u64) -> String {
    match ms % 1_000 {
        0 => format!("{}s", ms / 1_000),
        _ => format!("{ms}ms"),
    }
}

/// Bytes in the largest unit that says them exactly; 0 = nothing.
pub(crate) fn size(bytes: u64) -> String {
    const UNITS: [(u64, &str); 4] = [(1 << 40, "T"), (1 << 30, "G"), (1 << 20, "M"), (1 << 10, "K")];
    match UNITS.iter().find(|(unit, _)| bytes >= *unit && bytes.is_multiple_of(*unit)) {
        _ if bytes == 0 => String::new(),
        Some((unit, name)) => format!("{}{name}", bytes / unit),
        None => bytes.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_add_up_their_parts() {
        for (text, ms) in
            [("10s", 10_000), ("1m30s", 90_000), ("500ms", 500), ("1.5h", 5_400_000), ("0s", 0), ("900us", 0)]
        {
            assert_eq!(parse_duration_ms(text), Some(ms), "{text}");
        }
        for text in ["", "10", "s", "-1s", "1y", "1e9s", "99999999999999999999h", "1..5s", "ü"] {
            assert_eq!(parse_duration_ms(text), None, "{text}");
        }
    }

    #[test]
    fn the_public_parsers_accept_the_spellings_of_files_and_of_flags() {
        for (text, ms) in [
            ("1m30s", 90_000),
            ("1d", 86_400_000),
            ("60", 60_000),
            ("10 s", 10_000),
            (".5s", 500),
            ("0", 0),
            ("366d", 31_622_400_000),
            ("2000000ns", 2),
        ] {
            assert_eq!(parse_duration(text), Ok(Duration::from_millis(ms)), "{text}");
        }
        for text in ["", "m", "1M", "1m30", "-1s", "367d", "18446744073709551615d"] {
            assert!(parse_duration(text).is_err(), "{text}");
        }
        for (text, bytes) in
            [("7", 7), ("64kb", 64 << 10), ("1Gi", 1 << 30), ("2 GiB", 2 << 30), ("1.50000000000000000000001k", 1_536)]
        {
            assert_eq!(parse_size(text), Ok(bytes), "{text}");
        }
        for text in ["", "0", "0.1", "-1", "12x", "M", "1e30T"] {
            assert!(parse_size(text).is_err(), "{text}");
        }
    }

    #[test]
    fn sizes_count_in_powers_of_1024() {
        for (text, bytes) in
            [("512M", 512 << 20), ("1.5g", 3 << 29), ("10 kb", 10 << 10), ("64", 64), ("2GiB", 2 << 30)]
        {
            assert_eq!(parse_size_bytes(text), Some(bytes), "{text}");
        }
        for text in ["", "M", "-1M", "1e309", "1Q", "99999999999T", "1.2.3M"] {
            assert_eq!(parse_size_bytes(text), None, "{text}");
        }
    }

    #[test]
    fn cores_are_exact_to_the_thousandth_and_rounded_up() {
        let milli = |text| Decimal::parse(text).and_then(|cpus| cpus.times(1_000, Round::Up));
        for (text, expected) in [("0.5", 500), ("2", 2_000), ("0.0001", 1), (".25", 250), ("1.", 1_000)] {
            assert_eq!(milli(text), Some(expected), "{text}");
        }
        for text in ["", ".", "1e3", "-1", "NaN", "inf"] {
            assert_eq!(milli(text), None, "{text}");
        }
    }
}
