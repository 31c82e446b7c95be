//! `ulimits`: how much a process may use, one number or soft and hard.

use remuda_api::engine::Ulimit;
use serde_json::json;

use super::text::advice;
use crate::document::field::Field;
use crate::document::problem::shown;
use crate::document::report::Report;
use crate::document::value::Value;
use crate::keys;

/// What setrlimit(2) knows, as Docker calls it.
const NAMES: [&str; 15] = [
    "core",
    "cpu",
    "data",
    "fsize",
    "locks",
    "memlock",
    "msgqueue",
    "nice",
    "nofile",
    "nproc",
    "rss",
    "rtprio",
    "rttime",
    "sigpending",
    "stack",
];

/// The limits; -1 = none.
pub(crate) fn read(field: &Field, report: &mut Report) -> Vec<Ulimit> {
    let mut limits = Vec::new();
    for entry in field.entries("a map from limits such as `nofile:` to numbers", report) {
        if !NAMES.contains(&entry.key()) {
            let advice = advice(entry.key(), NAMES.into_iter(), "see setrlimit(2) for the valid names", report);
            entry.problem_at_key(format!("unknown limit {}: {advice}", shown(entry.key())), report);
        } else if let Some((soft, hard)) = read_limit(&entry, report) {
            limits.push(Ulimit { name: entry.key().to_owned(), soft, hard });
        }
    }
    limits
}

fn read_limit(field: &Field, report: &mut Report) -> Option<(i64, i64)> {
    let Value::Map(_) = field.node.value else {
        let both = field.signed(-1..=i64::MAX, report)?;
        return Some((both, both));
    };
    let (mut soft, mut hard) = (None, None);
    for entry in keys::acted(field, &keys::ULIMIT, report) {
        let slot = if entry.key() == "soft" { &mut soft } else { &mut hard };
        *slot = Some(entry.signed(-1..=i64::MAX, report)?);
    }
    let (Some(soft), Some(hard)) = (soft, hard) else {
        field.problem("needs both `soft:` and `hard:`, or one number for both", report);
        return None;
    };
    if hard >= 0 && (soft < 0 || soft > hard) {
        field.problem("the soft limit exceeds the hard limit: lower `soft` or raise `hard`", report);
        return None;
    }
    Some((soft, hard))
}

pub(crate) fn print(limits: Vec<Ulimit>) -> serde_json::Value {
    limits.into_iter().map(|limit| (limit.name, json!({"soft": limit.soft, "hard": limit.hard}))).collect()
}
