//! Merges rustdoc's JSON of several crates into that of one crate, with a module for each.
//!
//! rustdoc does not describe an item that is re-exported from another crate. After the merge, such an item is local.

use anyhow::{Context, Result, ensure};
use serde_json::{Map, Value, json};
use std::collections::HashMap;

/// Callers rely on these auto traits. The others are unstable, or change with almost any private field.
const AUTO_TRAITS: [&str; 3] = ["Send", "Sync", "Unpin"];

#[derive(Default)]
pub struct Merged {
    /// The new ID of each item, by its kind and the path of its definition, or else by its crate and its old ID.
    ids: HashMap<String, usize>,
    roots: Vec<Value>,
    index: Map<String, Value>,
    paths: Map<String, Value>,
    /// The other fields of the last crate.
    header: Value,
}

impl Merged {
    pub fn add(&mut self, mut document: Value) -> Result<()> {
        let (index, paths) = (document["index"].take(), document["paths"].take());
        let Value::Object(index) = index else { anyhow::bail!("it has no index") };
        for mut item in index.into_values().filter(is_compared) {
            (item["span"], item["docs"], item["links"]) = (Value::Null, Value::Null, json!({}));
            self.renumber(&mut item["id"], &paths);
            self.renumber(&mut item["inner"], &paths);
            self.index.insert(item["id"].to_string(), item);
        }
        self.renumber(&mut document["root"], &paths);
        self.roots.push(document["root"].take());
        self.header = document;
        Ok(())
    }

    /// Every number in the description of an item is an ID.
    fn renumber(&mut self, value: &mut Value, paths: &Value) {
        match value {
            Value::Array(values) => values.iter_mut().for_each(|value| self.renumber(value, paths)),
            Value::Object(fields) => fields.values_mut().for_each(|value| self.renumber(value, paths)),
            Value::Number(old) => {
                let summary = paths.get(old.to_string());
                let key = match summary {
                    Some(summary) => format!("{} {}", summary["kind"], summary["path"]),
                    None => format!("{} {old}", self.roots.len()),
                };
                let next = self.ids.len();
                *value = json!(self.ids.entry(key).or_insert(next));
                if let Some(summary) = summary {
                    self.paths.entry(value.to_string()).or_insert_with(|| summary.clone());
                }
            }
            _ => {}
        }
    }

    pub fn finish(mut self) -> Result<Value> {
        let crates: Vec<&Value> = self.roots.iter().map(|id| &self.index[&id.to_string()]).collect();
        for import in self.index.values().filter_map(|item| item["inner"].get("use")) {
            let id = import["id"].to_string();
            let is_own = self.paths.get(&id).is_some_and(|to| crates.iter().any(|one| one["name"] == to["path"][0]));
            ensure!(!is_own || self.index.contains_key(&id), "cannot follow the re-export of {}", import["source"]);
        }
        // The root has no name, so paths start with the name of a crate.
        let (mut root, id) = (Value::clone(crates.first().context("there are no packages")?), self.ids.len());
        (root["id"], root["name"], root["inner"]["module"]["items"]) = (id.into(), Value::Null, self.roots.into());
        self.index.insert(id.to_string(), root);
        let mut document = self.header;
        (document["root"], document["index"], document["paths"]) = (id.into(), self.index.into(), self.paths.into());
        Ok(document)
    }
}

fn is_compared(item: &Value) -> bool {
    let implementation = &item["inner"]["impl"];
    let is_relied_on = || AUTO_TRAITS.iter().any(|name| implementation["trait"]["path"] == *name);
    item["crate_id"] == 0
        && implementation["blanket_impl"].is_null()
        && implementation["is_negative"] != true
        && (implementation["is_synthetic"] != true || is_relied_on())
}
