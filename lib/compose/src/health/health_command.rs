//! `healthcheck`: the command that says from inside how a container is.

use remuda_api::engine::EngineSpec;
use remuda_api::health::{HealthCommand, limits};

use crate::document::field::Field;
use crate::document::problem::shown;
use crate::document::quantity;
use crate::document::report::Report;
use crate::document::sources::Dialect;
use crate::document::value::Value;
use crate::keys;

const EXPECTED: &str = "a shell command, or a list that begins with CMD, CMD-SHELL or NONE";

/// The command; None when there is none or it is switched off, which switches off the image's own too.
pub(crate) fn read(
    field: &Field,
    engine: &mut EngineSpec,
    dialect: Dialect,
    report: &mut Report,
) -> Option<HealthCommand> {
    let mut entries = keys::acted(field, &keys::HEALTHCHECK, report);
    // An empty list selects the image's own check.
    entries
        .retain(|entry| entry.key() != "test" || !matches!(&entry.node.value, Value::List(items) if items.is_empty()));
    let (mut command, mut test, mut is_off) = (HealthCommand::new(Vec::new()), None, false);
    for entry in &entries {
        match entry.key() {
            "test" if dialect == Dialect::Swarm && has_unknown_kind(entry) => {
                let meaning = "as in Swarm, a list that does not begin with CMD, CMD-SHELL or NONE is not run";
                keys::not_yet(entry.place(), "test", meaning, report);
            }
            "test" => test = read_test(entry, report),
            // Zero selects the default, as in Docker.
            "retries" if entry.node.is_zero() => {}
            "disable" => is_off = entry.boolean(report).unwrap_or(false),
            "retries" => {
                let range = u64::from(*limits::RETRIES.start())..=u64::from(*limits::RETRIES.end());
                let retries = entry.integer(range, report).and_then(|retries| u32::try_from(retries).ok());
                command.retries = retries.unwrap_or(command.retries);
            }
            _ => read_time(entry, &mut command, report),
        }
    }
    engine.no_healthcheck = is_off || matches!(test, Some(Test::None));
    match test {
        _ if is_off => None,
        Some(Test::None) => None,
        Some(Test::Command(argv)) => Some(HealthCommand { argv, ..command }),
        None => {
            // A test that is there and wrong has been reported.
            if !entries.iter().any(|entry| entry.key() == "test") {
                let message = "has no `test:`, so these settings are ignored and only the image's own health check \
                    runs: add `test: [CMD, …]`, or remove the settings";
                report.notice(field.key_place(), message.to_owned());
            }
            None
        }
    }
}

fn has_unknown_kind(test: &Field) -> bool {
    let Value::List(items) = &test.node.value else { return false };
    let first = items.first().map(|item| &item.value);
    matches!(first, Some(Value::Text { text, .. }) if !matches!(&**text, "CMD" | "CMD-SHELL" | "NONE"))
}

fn read_time(entry: &Field, command: &mut HealthCommand, report: &mut Report) {
    let (slot, range_ms) = match entry.key() {
        "interval" => (&mut command.interval_ms, limits::INTERVAL_MS),
        "timeout" => (&mut command.timeout_ms, limits::TIMEOUT_MS),
        "start_period" => (&mut command.start_period_ms, limits::START_PERIOD_MS),
        "start_interval" => (&mut command.start_interval_ms, limits::INTERVAL_MS),
        _ => return,
    };
    if matches!(&entry.node.value, Value::Text { text, .. } if quantity::parse_duration_ms(text) == Some(0) && !text.contains(|c| matches!(c, '1'..='9')))
    {
        // Zero selects the default, as in Docker.
        return;
    }
    if let Value::Text { text, .. } = &entry.node.value
        && quantity::parse_duration_ms(text).is_some_and(|ms| ms > *range_ms.end())
    {
        let message = format!("this duration is reduced to the limit of {} h", range_ms.end() / 3_600_000);
        report.notice(entry.place(), message);
        *slot = *range_ms.end();
        return;
    }
    *slot = quantity::duration_ms(entry, range_ms, report).unwrap_or(*slot);
}

enum Test {
    /// Switched off.
    None,
    Command(Vec<String>),
}

fn read_test(field: &Field, report: &mut Report) -> Option<Test> {
    let words = match &field.node.value {
        Value::Text { .. } => {
            let line = field.text(EXPECTED, report)?;
            match line.trim() {
                "" => Vec::new(),
                "NONE" => return Some(Test::None),
                _ => vec!["CMD-SHELL".to_owned(), line.to_owned()],
            }
        }
        Value::List(_) => {
            let items = field.items(EXPECTED, report);
            let words: Option<Vec<String>> =
                items.iter().map(|item| item.text("an argument (text)", report).map(str::to_owned)).collect();
            words?
        }
        Value::Broken => return None,
        Value::Null | Value::Map(_) => {
            field.expected(EXPECTED, report);
            return None;
        }
    };
    if words.iter().any(|word| word.contains('\0')) {
        field.problem("an argument cannot contain a zero byte: remove it", report);
        return None;
    }
    match test_of(&words) {
        Ok(test) => Some(test),
        Err(message) => {
            field.problem(message, report);
            None
        }
    }
}

fn test_of(words: &[String]) -> Result<Test, String> {
    let Some((kind, arguments)) = words.split_first() else {
        return Err(format!("is empty: expected {EXPECTED}"));
    };
    match (kind.as_str(), arguments) {
        ("NONE", _) => Ok(Test::None),
        ("CMD", [program, ..]) if !program.is_empty() => match arguments.len() <= limits::ARGV_MAX {
            true => Ok(Test::Command(arguments.to_vec())),
            false => Err(format!("the command has {} arguments: the limit is {}", arguments.len(), limits::ARGV_MAX)),
        },
        ("CMD", _) => Err("CMD is not followed by a program: add one, as in `[CMD, curl, -f, …]`".into()),
        // Docker passes further items to the shell, where they become `$0`, `$1` and so on.
        ("CMD-SHELL", [line, ..]) if !line.trim().is_empty() => {
            test_of(&[&["CMD", "/bin/sh", "-c"].map(str::to_owned), arguments].concat())
        }
        ("CMD-SHELL", _) => Err("CMD-SHELL needs one command line: add it as the second item".into()),
        _ => {
            let advice = match keys::nearest(kind, ["CMD", "CMD-SHELL", "NONE"].into_iter()) {
                Some(meant) => format!("did you mean `{meant}`?"),
                None => "put CMD before the program".to_owned(),
            };
            Err(format!("the list must begin with CMD, CMD-SHELL or NONE, found {}: {advice}", shown(kind)))
        }
    }
}
