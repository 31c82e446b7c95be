//! Takes fields out of a Docker spec. Whatever is left afterwards is reported, so no field is dropped silently.

use std::collections::BTreeMap;

use remuda_api::spec::{NetworkSpec, VolumeSpec};
use remuda_decide::state::State;
use serde_json::{Map, Value};

use crate::error::{Error, Result};
use crate::json::is_empty;

/// Fields that are ignored with a warning, by the end of their path. Any other unread field is an error.
const IGNORED: [(&str, &str); 6] = [
    ("Isolation", "it applies only to Windows containers"),
    ("CredentialSpec", "it applies only to Windows containers"),
    ("Placement.Platforms", "the server reads the platforms from the image"),
    ("GenericResources", "the container does not get these resources, and they do not affect scheduling"),
    ("DriverOpts", "every network uses Remuda's built-in overlay"),
    ("VolumeOptions.Labels", "the labels are not set on the volume"),
];
/// Unread fields that one error names.
const REPORTED_MAX: usize = 10;

/// The service that is being read, and what it needs besides its own spec.
pub(super) struct Reader<'a> {
    pub state: &'a State,
    pub stack: &'a str,
    pub name: &'a str,
    pub networks: BTreeMap<String, NetworkSpec>,
    pub volumes: BTreeMap<String, VolumeSpec>,
    pub warnings: Vec<String>,
}

impl<'a> Reader<'a> {
    pub fn new(state: &'a State, stack: &'a str, name: &'a str) -> Reader<'a> {
        Reader { state, stack, name, networks: BTreeMap::new(), volumes: BTreeMap::new(), warnings: Vec::new() }
    }

    pub fn warn(&mut self, field: &str, why: &str) {
        self.warnings.push(format!("{field} is ignored: {why}"));
    }

    pub fn check_unread(&mut self, docker: &Value) -> Result<()> {
        let mut rejected = Vec::new();
        self.visit("", docker, &mut rejected);
        rejected.truncate(REPORTED_MAX);
        match rejected.is_empty() {
            true => Ok(()),
            false => Err(Error::invalid(format!("not supported, or not a valid value: {}", rejected.join(", ")))),
        }
    }

    fn visit(&mut self, path: &str, value: &Value, rejected: &mut Vec<String>) {
        if is_unset(value) {
            return;
        }
        if let Some((_, why)) = IGNORED.iter().find(|(end, _)| path.ends_with(end)) {
            return self.warn(path, why);
        }
        match value {
            Value::Object(fields) => {
                let dot = if path.is_empty() { "" } else { "." };
                for (key, field) in fields {
                    self.visit(&format!("{path}{dot}{}", key.escape_debug()), field, rejected);
                }
            }
            Value::Array(items) => {
                for (index, item) in items.iter().enumerate() {
                    self.visit(&format!("{path}[{index}]"), item, rejected);
                }
            }
            _ => rejected.push(path.to_owned()),
        }
    }
}

/// Whether the value consists only of Go's zero values.
fn is_unset(value: &Value) -> bool {
    match value {
        Value::Object(fields) => fields.values().all(is_unset),
        Value::Array(items) => items.iter().all(is_unset),
        Value::Number(number) => number.as_f64() == Some(0.0),
        other => is_empty(other),
    }
}

/// The field at a dotted path.
pub(super) fn at<'v>(value: &'v mut Value, path: &str) -> Option<&'v mut Value> {
    path.split('.').try_fold(value, |value, key| value.as_object_mut()?.get_mut(key))
}

/// Takes the field if it passes the test. Otherwise it stays, and is reported.
pub(super) fn take_if(value: &mut Value, path: &str, test: fn(&Value) -> bool) -> Value {
    at(value, path).filter(|field| test(field)).map(Value::take).unwrap_or_default()
}

/// None if it is empty.
pub(super) fn text(value: &mut Value, path: &str) -> Option<String> {
    take_if(value, path, Value::is_string).as_str().filter(|text| !text.is_empty()).map(str::to_owned)
}

pub(super) fn flag(value: &mut Value, path: &str) -> bool {
    take_if(value, path, Value::is_boolean) == true
}

pub(super) fn number(value: &mut Value, path: &str) -> Option<u64> {
    take_if(value, path, Value::is_u64).as_u64()
}

/// None if it is zero, which selects the default.
pub(super) fn positive(value: &mut Value, path: &str) -> Option<u64> {
    number(value, path).filter(|number| *number != 0)
}

pub(super) fn duration(nanoseconds: Option<u64>) -> Option<String> {
    nanoseconds.map(|nanoseconds| format!("{}ms", nanoseconds.div_ceil(1_000_000)))
}

pub(super) fn texts(value: &mut Value, path: &str) -> Vec<String> {
    let list = take_if(value, path, |list| list.as_array().is_some_and(|items| items.iter().all(Value::is_string)));
    list.as_array().into_iter().flatten().filter_map(Value::as_str).map(str::to_owned).collect()
}

/// An object whose values are strings.
pub(super) fn pairs(value: &mut Value, path: &str) -> Map<String, Value> {
    match take_if(value, path, |map| map.as_object().is_some_and(|fields| fields.values().all(Value::is_string))) {
        Value::Object(fields) => fields,
        _ => Map::new(),
    }
}

/// The items of a list, in place.
pub(super) fn items<'v>(value: &'v mut Value, path: &str) -> &'v mut [Value] {
    at(value, path).and_then(Value::as_array_mut).map(Vec::as_mut_slice).unwrap_or_default()
}
