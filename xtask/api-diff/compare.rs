//! Lists an API with the crate `public-api`, and finds the differences that can break a caller.

use crate::merge::Merged;
use anyhow::{Context, Result};
use public_api::PublicItem;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::fs;
use std::path::Path;

const TYPES: [&str; 5] = ["struct", "enum", "union", "trait", "type_alias"];

#[derive(Default)]
pub struct Api {
    pub packages: BTreeSet<String>,
    /// The declaration of each item, at each of its public paths.
    pub lines: BTreeSet<String>,
    /// The ID of the type or trait at each public path.
    types: HashMap<String, u32>,
    /// What a struct literal, a `match` or an implementation has to name, by the path of the type, variant or trait.
    members: BTreeMap<String, BTreeSet<String>>,
}

impl Api {
    /// Reads a directory with a `PACKAGE.json` for each package.
    pub fn read(dir: &Path) -> Result<Api> {
        let (mut api, mut merged) = (Api::default(), Merged::default());
        let entries = fs::read_dir(dir).with_context(|| format!("reading {}", dir.display()))?;
        for path in entries.map(|entry| Ok(entry?.path())).collect::<Result<BTreeSet<_>>>()? {
            api.packages.extend(path.file_stem().map(|name| name.display().to_string()));
            let mut add = || merged.add(fs::read_to_string(&path)?.parse()?);
            add().with_context(|| format!("reading {}", path.display()))?;
        }
        let (document, file) = (merged.finish()?, tempfile::NamedTempFile::new()?);
        fs::write(&file, document.to_string())?;
        for item in public_api::Builder::from_rustdoc_json(file.path()).sorted(false).build()?.items() {
            api.add(item, &document["index"]);
        }
        Ok(api)
    }

    fn add(&mut self, item: &PublicItem, index: &Value) {
        let Some(parent) = item.parent_id().map(|id| &index[id.0.to_string()]["inner"]) else { return };
        let (line, inner) = (item.to_string(), &index[item.id().0.to_string()]["inner"]);
        // The trait determines this signature, however an implementation spells it.
        if parent["impl"]["trait"].is_object() && inner["function"].is_object() {
            return;
        }
        let path = line.split(ends_path).find(|word| word.contains("::")).unwrap_or_default().trim_end_matches(':');
        if TYPES.iter().any(|kind| inner[kind].is_object()) {
            self.types.insert(path.to_owned(), item.id().0);
        }
        if let Some(members) = members(inner, index).filter(|_| !line.contains("#[non_exhaustive]")) {
            self.members.insert(path.to_owned(), members);
        }
        if inner["trait"]["is_dyn_compatible"] == true {
            self.lines.insert(format!("dyn {path}"));
        }
        self.lines.insert(line);
    }

    /// Replaces the paths of this API's types with their IDs, so that a type may move if its old path remains.
    fn resolve(&self, line: &str) -> String {
        let resolve_word = |word: &str| {
            let mut ends = word.match_indices(':').map(|(at, _)| at).chain([word.trim_end_matches(ends_path).len()]);
            let resolved = ends.find_map(|end| Some(format!("#{}{}", self.types.get(&word[..end])?, &word[end..])));
            resolved.unwrap_or_else(|| word.to_owned())
        };
        line.split_inclusive(ends_path).map(resolve_word).collect()
    }
}

fn ends_path(character: char) -> bool {
    !(character.is_alphanumeric() || character == '_' || character == ':')
}

/// The variants of an enum, the required items of a trait, or the fields of a struct or variant that has no private one.
fn members(inner: &Value, index: &Value) -> Option<BTreeSet<String>> {
    let (kind, body) = inner.as_object()?.iter().next()?;
    let ids = match kind.as_str() {
        "enum" => &body["variants"],
        "trait" => &body["items"],
        // A unit struct or variant.
        "struct" | "variant" if body["kind"].is_string() => return Some(BTreeSet::new()),
        "struct" if body["kind"]["plain"]["has_stripped_fields"] == false => &body["kind"]["plain"]["fields"],
        "variant" => &body["kind"]["struct"]["fields"],
        _ => return None,
    };
    let has_default = |inner: &Value| {
        inner["function"]["has_body"] == true
            || !inner["assoc_const"]["value"].is_null()
            || !inner["assoc_type"]["type"].is_null()
    };
    let items = ids.as_array()?.iter().map(|id| &index[id.to_string()]).filter(|item| !has_default(&item["inner"]));
    Some(items.filter_map(|item| item["name"].as_str().map(str::to_owned)).collect())
}

/// One line for each break that is not a line of `exceptions`. A removed package cannot be excepted.
pub fn breaks(released: &Api, current: &Api, exceptions: &str) -> Vec<String> {
    let resolved = current.lines.iter().map(|line| current.resolve(line));
    let kept: HashSet<String> = resolved.flat_map(|line| [line.replace("pub const fn ", "pub fn "), line]).collect();
    let lost = released.lines.iter().filter(|line| !kept.contains(&current.resolve(line)));
    let mut found: Vec<String> = lost.map(|line| format!("removed or changed: {line}")).collect();
    for (path, before) in &released.members {
        match current.members.get(path) {
            Some(now) => found.extend(now.difference(before).map(|name| format!("now required: {path}::{name}"))),
            None if current.types.contains_key(path) => found.push(format!("no longer exhaustive: {path}")),
            None => {}
        }
    }
    found.retain(|line| !exceptions.lines().any(|accepted| accepted == line));
    found.extend(released.packages.difference(&current.packages).map(|name| format!("removed package: {name}")));
    found
}
