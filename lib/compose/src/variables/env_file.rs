//! `env_file` and `label_file`: pairs that stand in files of their own.

use std::collections::BTreeMap;

use crate::document::context::Context;
use crate::document::field::Field;
use crate::document::path;
use crate::document::problem::shown;
use crate::document::report::Report;
use crate::document::sources::Dialect;
use crate::document::value::Value;
use crate::keys;
use crate::variables::dotenv::{self, Style};
use crate::variables::templates;

/// A file counts for each service that names it.
const TOO_LARGE: &str = "the env and label files of all services are too large in total: use fewer or smaller files";

const OPTIONAL: &str = "create it, or write `{path: …, required: false}` to make it optional";

/// The pairs of all files under `env_file`; of two that name one key the later one counts.
///
/// A name without a value takes the one it has where the command is typed, and is left out when it has none there.
pub(crate) fn read(field: &Field, context: &mut Context) -> BTreeMap<String, String> {
    let mut pairs = BTreeMap::new();
    for item in field.one_or_more("a path, or a list of them", &mut context.report) {
        let Some(mut request) = read_request(&item, &mut context.report) else {
            continue;
        };
        if context.dialect == Dialect::Swarm {
            request.style = Style::Raw;
        }
        for (name, value) in pairs_of(&item, &request, context) {
            let value = value.or_else(|| context.variable(&name, item.node.span).cloned());
            if let Some(value) = value {
                templates::check(&value, field, context);
                pairs.insert(name, value);
            }
        }
    }
    pairs
}

/// The pairs of all files under `label_file`; a name alone has the empty value.
pub(crate) fn read_labels(field: &Field, context: &mut Context) -> BTreeMap<String, String> {
    let mut pairs = BTreeMap::new();
    for item in field.one_or_more("a path, or a list of them", &mut context.report) {
        if let Some(path) = item.line("a path", &mut context.report) {
            let request = Request::of(path);
            let found = pairs_of(&item, &request, context).into_iter();
            pairs.extend(found.map(|(name, value)| (name, value.unwrap_or_default())));
        }
    }
    pairs
}

/// One file, as asked for.
pub(crate) struct Request {
    path: String,
    is_required: bool,
    style: Style,
    /// What to do when there is none.
    advice: &'static str,
}

impl Request {
    /// `path`, which must be there.
    pub(crate) fn of(path: &str) -> Self {
        Self {
            path: path.to_owned(),
            is_required: true,
            style: Style::Compose,
            advice: "create it, or correct the path",
        }
    }

    /// `path`, which may be missing.
    pub(crate) fn if_there(path: &str) -> Self {
        Self { is_required: false, ..Self::of(path) }
    }
}

fn read_request(field: &Field, report: &mut Report) -> Option<Request> {
    let Value::Map(_) = field.node.value else {
        return Some(Request { advice: OPTIONAL, ..Request::of(field.line(keys::ENV_FILE.expected, report)?) });
    };
    let (mut path, mut is_required, mut style) = (None, true, Style::Compose);
    for entry in keys::acted(field, &keys::ENV_FILE, report) {
        match entry.key() {
            "path" => path = Some(entry.line("a path", report)?.to_owned()),
            "required" => is_required = entry.boolean(report).unwrap_or(true),
            _ => style = entry.choice(&[("raw", Style::Raw)], report).unwrap_or(style),
        }
    }
    if path.is_none() {
        field.problem("has no `path:`: add the path of the file", report);
    }
    Some(Request { path: path?, is_required, style, advice: OPTIONAL })
}

/// The pairs of the file that `request`, written at `field`, asks for; nothing when it cannot be read (reported).
pub(crate) fn pairs_of(field: &Field, request: &Request, context: &mut Context) -> Vec<(String, Option<String>)> {
    let Some(path) = path::on_host(&request.path, field, context) else {
        return Vec::new();
    };
    let text = match context.named_file(&path, field) {
        Some(Some(text)) => text,
        Some(None) if request.is_required => {
            let message = format!("file {} does not exist: {}", shown(&path), request.advice);
            field.problem(message, &mut context.report);
            return Vec::new();
        }
        _ => return Vec::new(),
    };
    if !context.spend(text.len()) {
        field.problem(TOO_LARGE, &mut context.report);
        return Vec::new();
    }
    let parsed =
        dotenv::parse(&text, request.style, &|name| context.variable(name, field.node.span), context.bytes_left);
    for fault in &parsed.faults {
        field.problem(format!("{} line {}: {}", shown(&path), fault.line, fault.message), &mut context.report);
    }
    for name in &parsed.unset {
        let message = format!("variable {} is not set and expands to an empty string in {}", shown(name), shown(&path));
        context.report.notice(field.place(), message);
    }
    let weight = parsed.pairs.iter().map(|(name, value)| name.len() + value.as_ref().map_or(0, String::len)).sum();
    if !context.spend(weight) {
        field.problem(TOO_LARGE, &mut context.report);
        return Vec::new();
    }
    parsed.pairs
}
