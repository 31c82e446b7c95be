//! Renders the Go templates of a catalog entry, within limits on time, memory and output.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use gtmpl_ng::{Context, ErrorContext, ExecError, Limits, ParseError, Template, Value};

use super::describe::{Description, describe_version};
use super::functions::FUNCTIONS;
use crate::document::entry::catalog_block;
use crate::document::limits::FILE_MAX_BYTES;
use crate::document::problem::{Position, Problem, escaped};
use crate::document::sources::SourceFile;

/// Ends the name of a file that is a template.
pub const TEMPLATE_SUFFIX: &str = ".tpl";

/// A published template renders in about a millisecond.
const TIME_MAX: Duration = Duration::from_secs(2);
/// Loop iterations and calls of named templates, together.
const STEPS_MAX: usize = 100_000;
/// The largest result of a function, and the largest value in `.Values`.
pub(super) const VALUE_MAX_BYTES: usize = 32 << 10;
/// The most items of a list that a function returns.
pub(super) const ITEMS_MAX: usize = 1_000;
/// The engine copies a value for each argument and variable. These two limits bound that memory.
const ACTION_WORDS_MAX: usize = 100;
const DECLARATIONS_MAX: usize = 100;
const MESSAGE_MAX_CHARS: usize = 300;

/// Replaces each template among the files with its output. Other files are unchanged.
///
/// A template is a file whose name ends with `.tpl`, or a file of a catalog entry that refers to Rancher's template data.
/// `.Values` holds `answers` and the defaults of the other questions. `previous_version` is the installed version during an
/// upgrade, and otherwise empty.
pub fn render(
    files: &mut [SourceFile],
    rancher: Option<&mut SourceFile>,
    answers: &BTreeMap<String, String>,
    stack: &str,
    previous_version: &str,
) -> Result<(), Vec<Problem>> {
    let is_entry = rancher.as_ref().is_some_and(|file| catalog_block(&file.text).is_some());
    if !files.iter().chain(rancher.as_deref()).any(|file| is_template(file, is_entry)) {
        return Ok(());
    }
    let description = rancher.as_deref().map(describe_version).transpose()?.unwrap_or_default();
    for file in files.iter_mut().chain(rancher).filter(|file| is_template(file, is_entry)) {
        let data = data(&file.text, &description, answers, stack, previous_version);
        let output = data.and_then(|data| execute(&file.text, data));
        file.text = output.map_err(|(at, message)| vec![problem(file, at, &message)])?;
        // Later errors have the line numbers of the output.
        file.path.push_str(" (rendered)");
    }
    Ok(())
}

fn is_template(file: &SourceFile, is_entry: bool) -> bool {
    let uses_data = |action: &str| {
        let action = action.split("}}").next().unwrap_or_default();
        [".Values", ".Stack.", ".Release."].iter().any(|data| action.contains(data))
    };
    let is_disabled = file.text.starts_with("# notemplating") || file.text.starts_with("#notemplating");
    !is_disabled && (file.path.ends_with(TEMPLATE_SUFFIX) || (is_entry && file.text.split("{{").skip(1).any(uses_data)))
}

/// A line and a column in bytes, both from 1, and a message.
type Error = ((usize, usize), String);

fn data(
    text: &str,
    description: &Description,
    answers: &BTreeMap<String, String>,
    stack: &str,
    previous_version: &str,
) -> Result<Value, Error> {
    let defaults = description.questions.iter().map(|question| (&question.variable, &question.default));
    let is_asked = |name: &String| description.questions.iter().any(|question| question.variable == *name);
    // The answers may be a whole process environment, of which a template sees only what it names.
    let given = answers.iter().filter(|(name, _)| is_asked(name) || text.contains(name.as_str()));
    let values: BTreeMap<&String, &String> = defaults.chain(given).collect();
    if values.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>() > 2 * VALUE_MAX_BYTES {
        return Err(((1, 1), format!("the answers are larger than {} KiB in total", (2 * VALUE_MAX_BYTES) >> 10)));
    }
    let map = |pairs: &[(&str, &str)]| {
        Value::Map(pairs.iter().map(|(key, value)| ((*key).to_owned(), Value::String((*value).to_owned()))).collect())
    };
    let values: Vec<(&str, &str)> = values.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
    let version: String = description.get("version").chars().take(MESSAGE_MAX_CHARS).collect();
    Ok(Value::Map(HashMap::from([
        ("Values".to_owned(), map(&values)),
        ("Stack".to_owned(), map(&[("Name", stack)])),
        ("Release".to_owned(), map(&[("Version", &version), ("PreviousVersion", previous_version)])),
    ])))
}

fn execute(text: &str, data: Value) -> Result<String, Error> {
    // The `catalog:` block is read before the answers are known, so its braces are plain text.
    let text = match catalog_block(text) {
        Some(block) => {
            let literal = text[block.clone()].replace("{{", "{{\"{{\"}}");
            [&text[..block.start], &literal, &text[block.end..]].concat()
        }
        None => text.to_owned(),
    };
    check_size(&text)?;
    let mut limits = Limits::default();
    limits.deadline = Some(TIME_MAX);
    (limits.iterations, limits.total_iterations) = (Some(ITEMS_MAX), Some(STEPS_MAX));
    (limits.output_bytes, limits.function_output) = (Some(FILE_MAX_BYTES), Some(VALUE_MAX_BYTES));
    let mut template = Template::with_limits(limits);
    template.add_funcs(FUNCTIONS);
    let at = |context: &ErrorContext| (context.line, context.col);
    template.parse(text).map_err(|error| match error {
        ParseError::WithContext(context, message) => (at(&context), message),
        other => ((1, 1), other.to_string()),
    })?;
    template.render(&Context::from(data)).map_err(|error| match error {
        ExecError::Structured(error) => (at(&error.context), error.message),
        other => ((1, 1), other.to_string()),
    })
}

/// Enforces [`ACTION_WORDS_MAX`] and [`DECLARATIONS_MAX`].
fn check_size(text: &str) -> Result<(), Error> {
    let bytes = text.as_bytes();
    let (mut at, mut declarations) = (0, 0);
    while let Some(start) = text.get(at..).and_then(|rest| rest.find("{{")).map(|found| at + found) {
        let (mut words, mut quote) = (0, None);
        at = start + 2;
        if text[at..].trim_start_matches(['-', ' ', '\t', '\r', '\n']).starts_with("/*") {
            at = text[at..].find("*/").map_or(text.len(), |end| at + end);
        }
        while at < bytes.len() && (quote.is_some() || !bytes[at..].starts_with(b"}}")) {
            match (quote, bytes[at]) {
                (Some(b'"' | b'\''), b'\\') => at += 1,
                (Some(open), byte) => quote = Some(open).filter(|open| *open != byte),
                (None, byte @ (b'"' | b'\'' | b'`')) => quote = Some(byte),
                (None, b':') => declarations += 1,
                (None, b'.' | b'$' | b'(') => words += 1,
                _ => {}
            }
            at += 1;
        }
        let message = match () {
            () if words > ACTION_WORDS_MAX => format!("this action has more than {ACTION_WORDS_MAX} operands"),
            () if declarations > DECLARATIONS_MAX => format!("it declares more than {DECLARATIONS_MAX} variables"),
            () => continue,
        };
        return Err(((text[..start].matches('\n').count() + 1, 1), message));
    }
    Ok(())
}

fn problem(file: &SourceFile, (line, column_bytes): (usize, usize), message: &str) -> Problem {
    let mut lines = file.text.split_inclusive('\n');
    let line_start: usize = lines.by_ref().take(line.saturating_sub(1)).map(str::len).sum();
    let before = lines.next().and_then(|line| line.get(..column_bytes.saturating_sub(1))).unwrap_or_default();
    let at = Position {
        line: u32::try_from(line.max(1)).unwrap_or(u32::MAX),
        column: u32::try_from(before.chars().count() + 1).unwrap_or(u32::MAX),
        offset_bytes: line_start + before.len(),
        ..Position::start_of(&file.path)
    };
    let message: String = message.chars().take(MESSAGE_MAX_CHARS).flat_map(escaped).collect();
    Problem { at, field: String::new(), message: format!("cannot render the template: {message}") }
}
