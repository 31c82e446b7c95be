//! `environment` and `labels`: names to values, as a map or as a list of `NAME=value`.

use std::collections::{BTreeMap, HashMap};

use crate::document::context::Context;
use crate::document::field::Field;
use crate::document::problem::shown;
use crate::document::report::Report;
use crate::document::value::Value;
use crate::variables::templates;

/// Variables of the containers, which may be Swarm templates.
pub(crate) fn read_environment(field: &Field, context: &mut Context) -> BTreeMap<String, String> {
    let variables = read_variables(field, context);
    variables.values().for_each(|value| templates::check(value, field, context));
    variables
}

/// Variables or build arguments. A name alone takes the value it has where the command is typed, and is left out when it
/// has none there.
pub(crate) fn read_variables(field: &Field, context: &mut Context) -> BTreeMap<String, String> {
    let mut variables = BTreeMap::new();
    for (name, value) in read_pairs(field, "NAME=value", context) {
        let value = value.or_else(|| context.variable(&name, field.node.span).cloned());
        if let Some(value) = value {
            if !context.spend(value.len()) {
                field.problem(
                    "the values taken from the environment are too large: use shorter values",
                    &mut context.report,
                );
                break;
            }
            variables.insert(name, value);
        }
    }
    variables
}

/// The value of a map entry. Docker prints an unquoted YAML boolean or number in its own spelling. Booleans follow it.
/// Numbers keep their spelling, because Docker's result (`18` for `022`, `3.1` for `3.10`) is almost never intended.
fn read_value(entry: &Field, report: &mut Report) -> Option<String> {
    let text = entry.text("text, a number, `true` or `false`", report)?;
    if !matches!(entry.node.value, Value::Text { plain: true, .. }) || entry.node.has_variables {
        return Some(text.to_owned());
    }
    if matches!(text, "True" | "TRUE" | "False" | "FALSE") {
        return Some(text.to_ascii_lowercase());
    }
    let float = || text.parse::<f64>().ok().filter(|number| number.is_finite() && text.contains(['.', 'e', 'E']));
    let number = entry.node.integer().map(|number| number.to_string()).or_else(|| Some(float()?.to_string()));
    if number.is_some_and(|number| number != text) {
        let message = "this number keeps its spelling, whereas Docker would rewrite it (`3.10` as `3.1`, `022` as \
                       `18`): quote it to get the same value in both";
        report.notice(entry.place(), message.to_owned());
    }
    Some(text.to_owned())
}

/// Labels of the containers; a name alone has the empty value.
pub(crate) fn read_labels(field: &Field, context: &mut Context) -> BTreeMap<String, String> {
    let pairs = read_pairs(field, "name=value", context).into_iter();
    pairs.map(|(name, value)| (name, value.unwrap_or_default())).collect()
}

fn read_pairs(field: &Field, form: &str, context: &mut Context) -> Vec<(String, Option<String>)> {
    let report = &mut context.report;
    let mut pairs: Vec<(String, Option<String>)> = Vec::new();
    let mut positions: HashMap<&str, usize> = HashMap::new();
    if let Value::Map(_) = field.node.value {
        for entry in field.members() {
            let value = match entry.node.value {
                Value::Null => None,
                _ => read_value(&entry, report),
            };
            if is_good(&entry, entry.key(), value.as_deref(), report) {
                pairs.push((entry.key().to_owned(), value));
            }
        }
        return pairs;
    }
    for item in field.items(&format!("a map, or a list of `{form}`"), report) {
        let Some(text) = item.text(&format!("`{form}`"), report) else {
            continue;
        };
        let (name, value) = match text.split_once('=') {
            Some((name, value)) => (name, Some(value)),
            None => (text, None),
        };
        if !is_good(&item, name, value, report) {
            continue;
        }
        let value = value.map(str::to_owned);
        if let Some(position) = positions.get(name) {
            report.notice(item.place(), format!("{} is set more than once: the last value is used", shown(name)));
            pairs[*position].1 = value;
        } else {
            positions.insert(name, pairs.len());
            pairs.push((name.to_owned(), value));
        }
    }
    pairs
}

fn is_good(field: &Field, name: &str, value: Option<&str>, report: &mut Report) -> bool {
    if name.trim().is_empty() {
        report.notice(field.place(), "this entry has no name and is ignored (is a variable not set?)".to_owned());
        return false;
    }
    let is_name = !name.contains(['=', '\0']);
    if !is_name {
        field.problem(format!("{} is not a valid name: it must not contain `=` or a zero byte", shown(name)), report);
    } else if name.contains(char::is_whitespace) {
        let message = format!("the name {} contains white space, which is kept as in Docker", shown(name));
        report.notice(field.place(), message);
    }
    let has_zero = value.is_some_and(|value| value.contains('\0'));
    if has_zero {
        field.problem("a value cannot contain a zero byte: remove it", report);
    }
    is_name && !has_zero
}
