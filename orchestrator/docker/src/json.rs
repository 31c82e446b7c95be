//! Builders for JSON objects that omit empty fields, as Docker and Compose files do.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

#[derive(Default)]
pub(crate) struct Object(Map<String, Value>);

impl Object {
    pub fn new() -> Object {
        Object::default()
    }

    /// Adds the field unless it is null, false or empty. Zero is kept.
    pub fn with(self, key: &str, value: impl Into<Value>) -> Object {
        self.with_value(key, value.into())
    }

    fn with_value(self, key: &str, value: Value) -> Object {
        if is_empty(&value) { self } else { self.always(key, value) }
    }

    pub fn always(mut self, key: &str, value: Value) -> Object {
        self.0.insert(key.to_owned(), value);
        self
    }
}

impl From<Object> for Value {
    fn from(object: Object) -> Value {
        Value::Object(object.0)
    }
}

pub(crate) fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::Bool(true) | Value::Number(_) => false,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.is_empty(),
    }
}

pub(crate) fn map(pairs: &BTreeMap<String, String>) -> Value {
    Value::Object(pairs.iter().map(|(key, value)| (key.clone(), value.as_str().into())).collect())
}

/// A list of `key=value` as an object.
pub(crate) fn map_of_pairs(pairs: &[String]) -> Value {
    let split = pairs.iter().map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    Value::Object(split.map(|(key, value)| (key.to_owned(), value.into())).collect())
}

pub(crate) fn nonzero(number: u64) -> Option<u64> {
    (number != 0).then_some(number)
}

pub(crate) fn nanoseconds(ms: u64) -> u64 {
    ms.saturating_mul(1_000_000)
}
