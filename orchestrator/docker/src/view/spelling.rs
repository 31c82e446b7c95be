//! Returns a service's spec as its client wrote it.
//!
//! The stored spec has defaults and normal forms, but tools such as Ansible compare what they read with what they sent.
//! Each field that differs is therefore stored with a digest of the derived value that it stands for. It replaces only
//! that value, so a later change by `remuda up` shows.

use remuda_api::spec::ServiceSpec;
use remuda_decide::revisions::spec_digest;
use remuda_decide::state::{SentField, Service, Spelling};
use serde_json::{Value, json};

use super::View;
use crate::json::is_empty;
use crate::names::hashed;

fn derived_digest(derived: &Value, path: &[String]) -> String {
    let value = match path {
        // The place of the task's networks before API 1.29.
        [only] if only == "Networks" => &derived["TaskTemplate"]["Networks"],
        _ => path.iter().fold(derived, |value, key| &value[key]),
    };
    hashed(&value.to_string())
}

/// `derived` is Docker's form of `spec`.
pub(crate) fn of(spec: &ServiceSpec, derived: &Value, sent: &Value) -> Spelling {
    let (mut fields, mut pending) = (Vec::new(), vec![(Vec::<String>::new(), derived, sent)]);
    while let Some((path, ours, theirs)) = pending.pop() {
        match (ours, theirs) {
            _ if ours == theirs => {}
            // The mode is an enum, which must not end up with two variants.
            (Value::Object(one), Value::Object(other)) if path != ["Mode"] => {
                let keys = one.keys().chain(other.keys().filter(|key| !one.contains_key(*key)));
                pending.extend(
                    keys.map(|key| ([&path[..], std::slice::from_ref(key)].concat(), &ours[key], &theirs[key])),
                );
            }
            _ => fields.push(SentField { derived_digest: derived_digest(derived, &path), path, value: theirs.clone() }),
        }
    }
    Spelling { spec_digest: spec_digest(spec), fields }
}

/// `derived` is Docker's form of `spec`, which is the service's current spec or an earlier one.
pub(crate) fn apply(view: View, service: &Service, spec: &ServiceSpec, mut derived: Value) -> Value {
    // The sent fields can contain passwords.
    let Some(record) = service.docker.as_ref().filter(|_| !view.is_redacted()) else { return derived };
    let digest = (record.spellings.len() > 1).then(|| spec_digest(spec));
    let own = record.spellings.iter().find(|spelling| Some(&spelling.spec_digest) == digest.as_ref());
    let fields = own.or(record.spellings.last()).into_iter().flat_map(|spelling| &spelling.fields);
    let valid: Vec<_> = fields.filter(|field| field.derived_digest == derived_digest(&derived, &field.path)).collect();
    for field in valid {
        let Some((key, parents)) = field.path.split_last() else { continue };
        let parent = parents.iter().try_fold(&mut derived, |value, key| value.get_mut(key));
        match (parent.and_then(Value::as_object_mut), &field.value) {
            (Some(parent), Value::Null) => parent.shift_remove(key),
            (Some(parent), value) => parent.insert(key.clone(), value.clone()),
            (None, _) => None,
        };
    }
    derived
}

/// For `insertDefaults`: adds the values in effect to the sections for which Swarm has defaults.
pub(super) fn insert_defaults(shown: &mut Value, derived: &Value) {
    fill(&mut shown["TaskTemplate"]["ContainerSpec"], &derived["TaskTemplate"]["ContainerSpec"], "StopGracePeriod");
    for key in ["Resources", "RestartPolicy", "Placement"] {
        fill(&mut shown["TaskTemplate"], &derived["TaskTemplate"], key);
    }
    fill(&mut shown["TaskTemplate"]["ContainerSpec"], &json!({"DNSConfig": {}}), "DNSConfig");
    for key in ["UpdateConfig", "RollbackConfig"] {
        fill(shown, derived, key);
    }
}

fn fill(shown: &mut Value, derived: &Value, key: &str) {
    let (Some(shown), Some(value)) = (shown.as_object_mut(), derived.get(key)) else { return };
    let section = shown.entry(key).or_insert_with(|| if value.is_object() { json!({}) } else { value.clone() });
    for (key, _) in value.as_object().into_iter().flatten().filter(|(_, field)| !is_empty(field)) {
        fill(section, value, key);
    }
}
