//! The functions of catalog templates: the deterministic part of Sprig, and Rancher's `splitPreserveQuotes`.
//!
//! Functions that read the clock, the environment or random numbers are left out, because they would change the stack at
//! every upgrade. A missing value counts as the empty string.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use gtmpl_ng::{Func, FuncError, Value};
use sha2::{Digest, Sha256};

use super::template::{ITEMS_MAX, VALUE_MAX_BYTES};

type Outcome = Result<Value, FuncError>;

pub(super) const FUNCTIONS: &[(&str, Func)] = &[
    // Answers are strings, and templates also compare them with numbers and booleans.
    ("eq", |args| Ok(Value::Bool(args.iter().skip(1).any(|other| text(other) == text(&args[0]))))),
    ("ne", |args| texts(args).map(|[one, other]| Value::Bool(one != other))),
    ("lower", |args| texts(args).map(|[text]| text.to_lowercase().into())),
    ("upper", |args| texts(args).map(|[text]| text.to_uppercase().into())),
    ("title", |args| texts(args).map(|[text]| title(&text).into())),
    ("trim", |args| texts(args).map(|[text]| text.trim().into())),
    ("trimAll", |args| texts(args).map(|[set, text]| text.trim_matches(|c: char| set.contains(c)).into())),
    ("trimPrefix", |args| texts(args).map(|[part, text]| text.strip_prefix(&part).unwrap_or(&text).into())),
    ("trimSuffix", |args| texts(args).map(|[part, text]| text.strip_suffix(&part).unwrap_or(&text).into())),
    ("nospace", |args| texts(args).map(|[text]| text.replace(char::is_whitespace, "").into())),
    ("contains", |args| texts(args).map(|[part, text]| text.contains(&part).into())),
    ("hasPrefix", |args| texts(args).map(|[part, text]| text.starts_with(&part).into())),
    ("hasSuffix", |args| texts(args).map(|[part, text]| text.ends_with(&part).into())),
    ("replace", |args| texts(args).and_then(|[old, new, text]| replace(&text, &old, &new))),
    ("repeat", |args| texts(args).and_then(|[count, text]| repeat(&text, number(&count)).map(Value::String))),
    ("indent", |args| texts(args).and_then(|[width, text]| indent("", &width, &text))),
    ("nindent", |args| texts(args).and_then(|[width, text]| indent("\n", &width, &text))),
    ("trunc", |args| texts(args).map(|[end, text]| truncate(&text, number(&end)))),
    ("substr", |args| texts(args).map(|[start, end, text]| substring(&text, number(&start), number(&end)))),
    ("quote", |args| Ok(joined(args, " ", |text| serde_json::Value::String(text).to_string()))),
    ("squote", |args| Ok(joined(args, " ", |text| format!("'{text}'")))),
    ("cat", |args| Ok(joined(args, " ", |text| text))),
    ("toString", |args| texts(args).map(|[text]| text.into())),
    ("b64enc", |args| texts(args).map(|[text]| STANDARD.encode(text).into())),
    ("b64dec", |args| texts(args).and_then(|[text]| decode(&text))),
    ("sha256sum", |args| texts(args).map(|[text]| hex::encode(Sha256::digest(text)).into())),
    ("default", |args| {
        Ok(args.iter().take(2).rfind(|value| !is_empty(value)).or(args.first()).cloned().unwrap_or(Value::Nil))
    }),
    ("coalesce", |args| Ok(args.iter().find(|value| !is_empty(value)).cloned().unwrap_or(Value::Nil))),
    ("empty", |args| values(args).map(|[value]| is_empty(value).into())),
    ("ternary", |args| values(args).map(|[yes, no, test]| if is_empty(test) { no.clone() } else { yes.clone() })),
    ("fail", |args| texts(args).and_then(|[message]| Err(FuncError::Generic(message)))),
    ("atoi", integer),
    ("int", integer),
    ("int64", integer),
    ("add", |args| fold(args, i64::checked_add)),
    ("add1", |args| values(args).and_then(|[value]| fold(&[value.clone(), 1.into()], i64::checked_add))),
    ("sub", |args| fold(args, i64::checked_sub)),
    ("mul", |args| fold(args, i64::checked_mul)),
    ("div", |args| fold(args, i64::checked_div)),
    ("mod", |args| fold(args, i64::checked_rem)),
    ("max", |args| fold(args, |one, other| Some(one.max(other)))),
    ("min", |args| fold(args, |one, other| Some(one.min(other)))),
    ("until", |args| texts(args).and_then(|[end]| sequence(0, number(&end), number(&end).signum()))),
    ("untilStep", |args| {
        texts(args).and_then(|[start, end, step]| sequence(number(&start), number(&end), number(&step)))
    }),
    ("list", |args| list(args.to_vec())),
    ("tuple", |args| list(args.to_vec())),
    ("append", |args| values(args).and_then(|[all, item]| list([items(all), std::slice::from_ref(item)].concat()))),
    ("first", |args| values(args).map(|[all]| items(all).first().cloned().unwrap_or(Value::Nil))),
    ("last", |args| values(args).map(|[all]| items(all).last().cloned().unwrap_or(Value::Nil))),
    ("rest", |args| values(args).and_then(|[all]| list(items(all).iter().skip(1).cloned().collect()))),
    ("compact", |args| {
        values(args).and_then(|[all]| list(items(all).iter().filter(|item| !is_empty(item)).cloned().collect()))
    }),
    ("has", |args| values(args).map(|[item, all]| items(all).contains(item).into())),
    ("join", |args| values(args).and_then(|[separator, all]| join(&text(separator), items(all)))),
    ("splitList", |args| {
        texts(args).and_then(|[separator, text]| list(text.split(&separator).map(Value::from).collect()))
    }),
    ("split", |args| texts(args).and_then(|[separator, text]| split(&separator, &text))),
    ("splitPreserveQuotes", |args| texts(args).and_then(|[text]| list(words(&text)))),
    ("dict", dictionary),
    ("hasKey", |args| {
        values(args).map(|[map, key]| matches!(map, Value::Map(map) if map.contains_key(&text(key))).into())
    }),
];

fn error(message: &str) -> FuncError {
    FuncError::Generic(message.to_owned())
}

fn text(value: &Value) -> String {
    if matches!(value, Value::NoValue | Value::Nil) { String::new() } else { value.to_string() }
}

/// As in Sprig, text that is not a number is 0.
fn number(text: &str) -> i64 {
    text.parse().unwrap_or(0)
}

fn items(value: &Value) -> &[Value] {
    if let Value::Array(items) = value { items } else { std::slice::from_ref(value) }
}

fn values<const N: usize>(args: &[Value]) -> Result<&[Value; N], FuncError> {
    args.try_into().map_err(|_| FuncError::ExactlyXArgs("this function".into(), N))
}

fn texts<const N: usize>(args: &[Value]) -> Result<[String; N], FuncError> {
    values::<N>(args).map(|values| values.each_ref().map(text))
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::NoValue | Value::Nil | Value::Bool(false) => true,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Map(entries) | Value::Object(entries) => entries.is_empty(),
        Value::Number(number) => number.as_i64() == Some(0),
        Value::Bool(true) | Value::Function(_) => false,
    }
}

/// The engine checks the size of a result only after it is built.
fn check_product(count: usize, each_bytes: usize) -> Result<(), FuncError> {
    if count.saturating_mul(each_bytes) > VALUE_MAX_BYTES {
        return Err(FuncError::Generic(format!("the result is larger than {} KiB", VALUE_MAX_BYTES >> 10)));
    }
    Ok(())
}

fn repeat(text: &str, count: i64) -> Result<String, FuncError> {
    let count = usize::try_from(count).map_err(|_| error("the count is negative"))?;
    check_product(count, text.len()).map(|()| text.repeat(count))
}

fn replace(text: &str, old: &str, new: &str) -> Outcome {
    check_product(text.matches(old).count(), new.len()).map(|()| text.replace(old, new).into())
}

fn indent(prefix: &str, width: &str, text: &str) -> Outcome {
    let padding = repeat(" ", number(width))?;
    let rest = replace(text, "\n", &format!("\n{padding}"))?;
    Ok(format!("{prefix}{padding}{rest}").into())
}

fn title(text: &str) -> String {
    let before = std::iter::once(' ').chain(text.chars());
    let letter =
        |(before, c): (char, char)| if before.is_alphanumeric() || before == '_' { c } else { c.to_ascii_uppercase() };
    before.zip(text.chars()).map(letter).collect()
}

/// A negative `end` is the end of the text.
fn substring(text: &str, start: i64, end: i64) -> Value {
    let (start, end) = (usize::try_from(start).unwrap_or(0), usize::try_from(end).unwrap_or(usize::MAX));
    Value::String(text.chars().take(end).skip(start).collect())
}

/// A negative `count` keeps the end of the text.
fn truncate(text: &str, count: i64) -> Value {
    let len = i64::try_from(text.chars().count()).unwrap_or(i64::MAX);
    if count < 0 { substring(text, len + count, -1) } else { substring(text, 0, count) }
}

fn joined(args: &[Value], separator: &str, each: fn(String) -> String) -> Value {
    args.iter().map(text).map(each).collect::<Vec<_>>().join(separator).into()
}

fn join(separator: &str, items: &[Value]) -> Outcome {
    check_product(items.len(), separator.len()).map(|()| joined(items, separator, |text| text))
}

fn decode(text: &str) -> Outcome {
    let decoded = STANDARD.decode(text).ok().and_then(|bytes| String::from_utf8(bytes).ok());
    decoded.map(Value::String).ok_or_else(|| error("the argument is not text in base64"))
}

fn integer(args: &[Value]) -> Outcome {
    texts(args).map(|[text]| number(&text).into())
}

fn fold(args: &[Value], step: fn(i64, i64) -> Option<i64>) -> Outcome {
    let mut numbers = args.iter().map(|value| number(&text(value)));
    let first = numbers.next().unwrap_or(0);
    numbers.try_fold(first, step).map(Value::from).ok_or_else(|| error("overflow or division by zero"))
}

fn sequence(start: i64, end: i64, step: i64) -> Outcome {
    let numbers = std::iter::successors(Some(start), |number| number.checked_add(step));
    let numbers = numbers.take_while(|number| (step > 0 && *number < end) || (step < 0 && *number > end));
    list(numbers.take(ITEMS_MAX + 1).map(Value::from).collect())
}

/// The number of values in `value`, at any depth.
fn count(value: &Value) -> usize {
    match value {
        Value::Array(items) => items.iter().map(count).sum::<usize>().max(1),
        Value::Map(entries) | Value::Object(entries) => entries.values().map(count).sum::<usize>().max(1),
        _ => 1,
    }
}

fn bounded(value: Value) -> Outcome {
    if count(&value) > ITEMS_MAX {
        return Err(FuncError::Generic(format!("the result has more than {ITEMS_MAX} items")));
    }
    Ok(value)
}

fn list(items: Vec<Value>) -> Outcome {
    bounded(Value::Array(items))
}

/// A map with the keys `_0`, `_1` and so on.
fn split(separator: &str, text: &str) -> Outcome {
    let parts = text.split(separator).enumerate().map(|(index, part)| (format!("_{index}"), part.into()));
    bounded(Value::Map(parts.collect()))
}

fn dictionary(args: &[Value]) -> Outcome {
    let pair = |pair: &[Value]| (text(&pair[0]), pair.get(1).cloned().unwrap_or_else(|| "".into()));
    bounded(Value::Map(args.chunks(2).map(pair).collect()))
}

/// Splits at white space outside of quotes. The quotes remain.
fn words(text: &str) -> Vec<Value> {
    let mut quote = None;
    let is_separator = |c: char| {
        quote = match quote {
            Some(open) => Some(open).filter(|open| *open != c),
            None => Some(c).filter(|c| matches!(c, '"' | '\'')),
        };
        quote.is_none() && c.is_whitespace()
    };
    text.split(is_separator).filter(|word| !word.is_empty()).map(Value::from).collect()
}
