//! Escaping of control characters, so that labels, names and other user text cannot drive the terminal or forge output.
//!
//! Output goes through `listing::out`, `outln!`, `errln!`, the table printer or `Failure`, and all of them use this
//! module. The escapes are valid inside JSON strings and double-quoted YAML strings, so escaping a whole JSON document
//! does not change its value. Backslashes are not escaped, which makes escaping idempotent.

/// Whether `c` is a C0 or C1 control, DEL, a line or paragraph separator, or a bidirectional control (UAX #9).
pub fn is_unsafe(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Escapes every unsafe character. The result is a single line.
pub fn line(text: &str) -> String {
    escape_except(text, &[])
}

/// Escapes unsafe characters, but keeps line feeds and tabs.
pub fn text(text: &str) -> String {
    escape_except(text, &['\n', '\t'])
}

fn escape_except(text: &str, kept: &[char]) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            _ if !is_unsafe(c) || kept.contains(&c) => escaped.push(c),
            '\n' | '\r' | '\t' => escaped.extend(c.escape_default()),
            _ => escaped.push_str(&format!("\\u{:04x}", u32::from(c))),
        }
    }
    escaped
}

/// Like `eprintln!`, but escapes all control characters, so the output is exactly one line.
#[macro_export]
macro_rules! errln {
    ($($argument:tt)*) => {
        eprintln!("{}", $crate::common::escape::line(&format!($($argument)*)))
    };
}
pub use errln;

#[cfg(test)]
mod tests {
    use super::*;

    const CONTROLS: &str = "\0\x1b[2J\x7f\u{9b}\u{202e}\u{2066}\r\n\t";

    #[test]
    fn every_class_of_control_character_is_escaped() {
        assert_eq!(line(CONTROLS), r"\u0000\u001b[2J\u007f\u009b\u202e\u2066\r\n\t");
        assert_eq!(text("a\r\n\tb"), "a\\r\n\tb");
        assert_eq!(line(&line(CONTROLS)), line(CONTROLS));
    }

    #[test]
    fn ordinary_text_is_unchanged() {
        let ordinary = "Zürich 東京 שלום 👩\u{200d}💻 C:\\dir";
        assert_eq!(line(ordinary), ordinary);
    }

    #[test]
    fn escaped_json_has_the_same_value() {
        let value = serde_json::json!({CONTROLS: ["\\\u{202e}", CONTROLS]});
        let escaped = text(&serde_json::to_string_pretty(&value).unwrap());
        assert!(!escaped.contains(|c| c != '\n' && is_unsafe(c)), "{escaped:?}");
        assert_eq!(serde_json::from_str::<serde_json::Value>(&escaped).unwrap(), value);
    }
}
