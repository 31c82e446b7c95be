//! The changes of a plan, expressed in Compose keys and values.
//!
//! The server reports which fields of a service spec differ. This module applies these fields to the deployed spec,
//! prints the service before and after as `remuda config` does, and compares the two.

use std::collections::BTreeSet;

use remuda_api::apply::{FieldChange, ServiceChange};
use remuda_api::spec::{ServiceSpec, StackSpec};
use serde_json::{Value, json};

use crate::common::compose_keys;

/// Keys whose values are often passwords. A plan shows only that they changed.
const SENSITIVE_KEYS: [&str; 2] = ["environment", "logging.options"];

/// The two versions of a stack that a plan compares.
pub struct Specs {
    pub deployed: StackSpec,
    pub desired: StackSpec,
}

/// The changed fields of a service as Compose keys. If both values are null, they are hidden or have no Compose form.
pub fn changes(service: &ServiceChange, specs: &Specs) -> Vec<FieldChange> {
    let mut changes: Vec<FieldChange> = Vec::new();
    for group in service.fields.chunk_by(|one, other| top_level(&one.field) == top_level(&other.field)) {
        match top_level(&group[0].field) {
            "image_digest" => {
                changes.push(FieldChange { field: "image digest".into(), ..group[0].clone() });
                continue;
            }
            // The server derives these from the digest.
            "image_is_pushed" | "image_platforms" if service.fields.iter().any(|f| f.field == "image_digest") => {
                continue;
            }
            _ => {}
        }
        let mut found = compare_field(&service.service, group, specs).unwrap_or_default();
        if found.is_empty() {
            found.extend(group.iter().map(without_compose_form));
        }
        // Several fields of the spec can come from one Compose key.
        found.retain(|change| changes.iter().all(|earlier| earlier.field != change.field));
        changes.extend(found);
    }
    changes
}

fn top_level(field: &str) -> &str {
    field.split(['.', '[']).next().unwrap_or(field)
}

/// A change that the printed file does not show. A new version of a secret or config keeps its name in the file.
fn without_compose_form(change: &FieldChange) -> FieldChange {
    match change.field.strip_suffix("].blob") {
        Some(item) => FieldChange { field: format!("{item}].source"), ..change.clone() },
        None => hidden(compose_keys::of_service_field(&change.field).remove(0)),
    }
}

fn hidden(field: String) -> FieldChange {
    FieldChange { field, old: Value::Null, new: Value::Null }
}

/// How the Compose form of service `name` changes if only the top-level field of `group` gets its new value.
fn compare_field(name: &str, group: &[FieldChange], specs: &Specs) -> Option<Vec<FieldChange>> {
    let change = group.first()?;
    let field = top_level(&change.field);
    if field == "scale" {
        return Some(vec![FieldChange { field: compose_keys::of_service_field(field).remove(0), ..change.clone() }]);
    }
    let before = specs.deployed.services.get(name)?;
    let mut after = serde_json::to_value(before).ok()?;
    match serde_json::to_value(specs.desired.services.get(name)?).ok()?.get(field) {
        // The server keeps some ports private that the file would publish, so its values count.
        _ if field == "ports" => group.iter().try_for_each(|change| set_port_field(&mut after[field], change))?,
        Some(value) => after[field] = value.clone(),
        None => drop(after.as_object_mut()?.remove(field)),
    }
    let after: ServiceSpec = serde_json::from_slice(after.to_string().as_bytes()).ok()?;
    let mut found = Vec::new();
    compare("", &printed(name, before, &specs.deployed), &printed(name, &after, &specs.desired), &mut found);
    Some(found)
}

/// Applies a change of `ports` or `ports[N].KEY` to the list `ports`.
fn set_port_field(ports: &mut Value, change: &FieldChange) -> Option<()> {
    let Some((index, key)) = change.field.strip_prefix("ports[").and_then(|rest| rest.split_once("].")) else {
        *ports = change.new.clone();
        return Some(());
    };
    let port = ports.get_mut(index.parse::<usize>().ok()?)?.as_object_mut()?;
    match &change.new {
        Value::Null => port.remove(key),
        value => port.insert(key.to_owned(), value.clone()),
    };
    Some(())
}

/// The Compose form of one service. Its primary service is included because a sidekick's `network_mode` names it.
fn printed(name: &str, service: &ServiceSpec, stack: &StackSpec) -> Value {
    let primaries = stack.services.iter().filter(|(_, other)| other.sidekicks.iter().any(|sidekick| sidekick == name));
    let services =
        primaries.chain([(&name.to_owned(), service)]).map(|(name, spec)| (name.clone(), spec.clone())).collect();
    remuda_compose::print(&StackSpec { name: stack.name.clone(), services, ..StackSpec::default() })["services"][name]
        .take()
}

/// Compares maps key by key, equally long lists of maps item by item, and all other values as a whole.
fn compare(path: &str, old: &Value, new: &Value, found: &mut Vec<FieldChange>) {
    let is_within = |key: &&str| path.strip_prefix(key).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'));
    match (old, new) {
        _ if old == new => {}
        (Value::Null, Value::Object(map)) | (Value::Object(map), Value::Null) if map.is_empty() => {
            found.push(FieldChange { field: path.to_owned(), old: old.clone(), new: new.clone() });
        }
        (Value::Object(_) | Value::Null, Value::Object(_) | Value::Null) => {
            let maps = [old, new].into_iter().filter_map(Value::as_object);
            for key in maps.flat_map(|map| map.keys()).collect::<BTreeSet<_>>() {
                let path = if path.is_empty() { key.clone() } else { format!("{path}.{key}") };
                // A key without a value, such as a network, still differs from a missing key.
                let of =
                    |side: &Value| side.get(key).map(|value| if value.is_null() { json!({}) } else { value.clone() });
                compare(&path, &of(old).unwrap_or_default(), &of(new).unwrap_or_default(), found);
            }
        }
        _ if SENSITIVE_KEYS.iter().any(is_within) => found.push(hidden(path.to_owned())),
        (Value::Array(old), Value::Array(new)) if old.len() == new.len() && old.iter().all(Value::is_object) => {
            for (index, (old, new)) in old.iter().zip(new).enumerate() {
                compare(&format!("{path}[{index}]"), old, new, found);
            }
        }
        _ => found.push(FieldChange { field: path.to_owned(), old: old.clone(), new: new.clone() }),
    }
}
