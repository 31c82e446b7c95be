//! The output of `remuda rollout history --revision` and `remuda rollout diff`.

use std::collections::{BTreeMap, BTreeSet};

use remuda_api::apply::FieldChange;
use remuda_api::credentials::has_credentials;
use remuda_api::spec::{ServiceMode, StackSpec};
use remuda_api::update::Revision;
use serde_json::{Value, json};

use super::redact::{REDACTED, is_secret_name};
use crate::common::failure::Failure;
use crate::output::listing::{Format, json, out, outln};
use crate::output::yaml;

/// The revisions of one service, newest first.
pub struct History {
    pub stack: String,
    pub service: String,
    pub revisions: Vec<Revision>,
}

impl History {
    /// Prints one revision as a Compose file.
    pub fn show(&self, number: u32, format: Format) -> Result<(), Failure> {
        let revision = self.find(number)?;
        if format == Format::Json {
            return out(&json(revision)?);
        }
        outln!("# {}/{}, {}", self.stack, self.service, title(revision))?;
        revision.spec.image_digest.iter().try_for_each(|digest| outln!("# image digest: {digest}"))?;
        out(&yaml::print(&json!({"services": {&self.service: self.compose(revision)}}))?)
    }

    /// `to` defaults to the current revision, and `from` to the one before `to`.
    pub fn diff(&self, from: Option<u32>, to: Option<u32>, shows_secrets: bool, format: Format) -> Result<(), Failure> {
        let current = self.revisions.iter().find(|revision| revision.current).map_or(0, |revision| revision.revision);
        let new = self.find(to.unwrap_or(current))?;
        let earlier = self.revisions.iter().map(|revision| revision.revision).filter(|number| *number < new.revision);
        let path = format!("{}/{}", self.stack, self.service);
        let none = || Failure::new(format!("{path} has no revision before {} to compare with", new.revision));
        let old = self.find(from.or(earlier.max()).ok_or_else(none)?)?;
        let changes = changes(&self.keys(old), &self.keys(new), shows_secrets);
        if format == Format::Json {
            return out(&json(
                &json!({"service": path, "from": old.revision, "to": new.revision, "changes": changes}),
            )?);
        }
        outln!("--- {path}, {}", title(old))?;
        outln!("+++ {path}, {}", title(new))?;
        for FieldChange { field, old, new } in &changes {
            for (sign, value) in [('-', old), ('+', new)] {
                match value {
                    Value::Null => {}
                    Value::String(text) if !text.is_empty() => outln!("{sign} {field}: {text}")?,
                    value => outln!("{sign} {field}: {value}")?,
                }
            }
        }
        if changes.is_empty() { outln!("the revisions have the same settings") } else { Ok(()) }
    }

    fn find(&self, number: u32) -> Result<&Revision, Failure> {
        self.revisions.iter().find(|revision| revision.revision == number).ok_or_else(|| {
            let known: Vec<String> = self.revisions.iter().rev().map(|known| known.revision.to_string()).collect();
            Failure::new(format!("{}/{} has no revision {number}", self.stack, self.service))
                .advice(format!("stored revisions: {}", known.join(", ")))
        })
    }

    fn compose(&self, revision: &Revision) -> Value {
        let mut spec = revision.spec.clone();
        // The scale is not part of a revision: a rollback keeps the current one.
        let current = self.revisions.iter().find(|known| known.current).map(|known| &known.spec.mode);
        if let (ServiceMode::Replicated { replicas }, Some(ServiceMode::Replicated { replicas: scale })) =
            (&mut spec.mode, current)
        {
            *replicas = replicas.or(*scale);
        }
        let services = [(self.service.clone(), spec)].into();
        let stack = StackSpec { name: self.stack.clone(), services, ..StackSpec::default() };
        remuda_compose::print(&stack)["services"][&self.service].take()
    }

    /// The Compose keys of a revision, and what the server resolved its image, secrets and configs to.
    fn keys(&self, revision: &Revision) -> BTreeMap<String, Value> {
        let (spec, mut keys) = (&revision.spec, BTreeMap::new());
        flatten("", self.compose(revision), &mut keys);
        keys.extend(spec.image_digest.iter().map(|digest| ("image digest".to_owned(), json!(digest))));
        let files = spec.secrets.iter().chain(&spec.configs);
        keys.extend(files.map(|file| (format!("version of {}", file.target), json!(file.blob))));
        keys
    }
}

fn title(revision: &Revision) -> String {
    let Revision { revision: number, created, author, cause, .. } = revision;
    let part = |before: &str, text: &String| if text.is_empty() { String::new() } else { format!("{before}{text}") };
    let current = if revision.current { " (current)" } else { "" };
    format!("revision {number}{current}{}{}{}", part(", ", created), part(", by ", author), part(": ", cause))
}

/// Maps and lists of maps are taken apart. Any other list, such as a command, is one value.
fn flatten(path: &str, value: Value, keys: &mut BTreeMap<String, Value>) {
    match value {
        Value::Object(map) if !map.is_empty() => {
            let dot = if path.is_empty() { "" } else { "." };
            map.into_iter().for_each(|(key, value)| flatten(&format!("{path}{dot}{key}"), value, keys));
        }
        Value::Array(items) if items.iter().any(Value::is_object) => {
            items.into_iter().enumerate().for_each(|(index, item)| flatten(&format!("{path}[{index}]"), item, keys));
        }
        // A key without a value, such as a network, differs from a missing key.
        Value::Null => drop(keys.insert(path.to_owned(), json!({}))),
        value => drop(keys.insert(path.to_owned(), value)),
    }
}

fn changes(old: &BTreeMap<String, Value>, new: &BTreeMap<String, Value>, shows_secrets: bool) -> Vec<FieldChange> {
    let fields: BTreeSet<&String> = old.keys().chain(new.keys()).filter(|key| old.get(*key) != new.get(*key)).collect();
    let change = |field: &String| {
        let is_reference = field.starts_with("secrets") || field.starts_with("version of ");
        let shown = |value: &Value| {
            let is_secret = !is_reference && is_secret_name(field) || has_credentials(&value.to_string());
            if is_secret && !shows_secrets { json!(REDACTED) } else { value.clone() }
        };
        let [old, new] = [old, new].map(|side| side.get(field).map(shown).unwrap_or_default());
        FieldChange { field: field.clone(), old, new }
    };
    fields.into_iter().map(change).collect()
}
