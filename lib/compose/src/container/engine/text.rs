//! Text helpers that the readers of engine keys share.

use crate::document::field::Field;
use crate::document::report::Report;
use crate::keys;

/// Longest word such as a cgroup's or runtime's name, bytes.
const WORD_MAX_BYTES: usize = 255;

/// `key=value` for each.
pub(crate) fn joined(pairs: std::collections::BTreeMap<String, String>) -> Vec<String> {
    pairs.into_iter().map(|(key, value)| format!("{key}={value}")).collect()
}

pub(crate) fn read_word(field: &Field, expected: &str, report: &mut Report) -> String {
    let Some(word) = field.line(expected, report) else {
        return String::new();
    };
    if word.len() > WORD_MAX_BYTES || word.contains(char::is_whitespace) {
        field.expected(expected, report);
    }
    word.to_owned()
}

/// The one of `known` that was meant, or else what to write; nothing when nobody will read it.
pub(super) fn advice<'k>(
    wrong: &str,
    known: impl Iterator<Item = &'k str>,
    otherwise: &str,
    report: &Report,
) -> String {
    if report.is_full() {
        return String::new();
    }
    match keys::nearest(wrong, known) {
        Some(near) => format!("did you mean `{near}`?"),
        None => otherwise.to_owned(),
    }
}
