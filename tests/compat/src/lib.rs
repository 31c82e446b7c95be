//! The stored data and the interface of earlier releases, for compatibility tests.
//!
//! `record.py` recorded the files in `0.1.0/` from release b91906c, and [`Release`] has those of the later ones. Never
//! edit them: if a test fails, fix the code.

pub mod agent;
mod release;

use std::path::Path;

use serde_json::{Map, Value};

pub use release::{Files, Release};

/// Shorthands for [`Release::E108C77F`].
pub mod e108c77f {
    pub use crate::Files;

    pub fn text(name: &str) -> String {
        crate::Release::E108C77F.text(name)
    }
}

/// The content of a recorded file.
pub fn text(name: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("0.1.0").join(name);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// The content of a recorded file that is a JSON object.
pub fn table(name: &str) -> Map<String, Value> {
    serde_json::from_str(&text(name)).expect("a JSON object")
}

/// Lists the fields of `recorded` that are missing from `current` or have another value. New fields are allowed.
pub fn losses(path: &str, recorded: &Value, current: &Value) -> Vec<String> {
    match (recorded, current) {
        (Value::Object(recorded), Value::Object(current)) => {
            let of_field = |(key, value): (&String, &Value)| match current.get(key) {
                Some(current) => losses(&format!("{path}.{key}"), value, current),
                None => vec![format!("{path}.{key} is missing")],
            };
            recorded.iter().flat_map(of_field).collect()
        }
        (Value::Array(recorded), Value::Array(current)) if recorded.len() == current.len() => {
            let pairs = recorded.iter().zip(current).enumerate();
            pairs.flat_map(|(at, (recorded, current))| losses(&format!("{path}[{at}]"), recorded, current)).collect()
        }
        _ if recorded == current => Vec::new(),
        _ => vec![format!("{path} was {recorded} and is {current}")],
    }
}

#[test]
fn a_renamed_or_changed_field_is_a_loss_and_a_new_field_is_not() {
    let recorded = serde_json::json!({"old_name": null, "list": [{"value": 1}]});
    let current = serde_json::json!({"new_name": null, "list": [{"value": 2, "added": true}]});
    assert_eq!(losses("r", &recorded, &current), ["r.old_name is missing", "r.list[0].value was 1 and is 2"]);
}
