//! Conversion of the server's validation errors to errors with a Compose key, a file and a line.

use remuda_api::resource::FieldError;
use remuda_api::spec::StackSpec;
use serde_json::Value;

use super::{Located, fields, locate};
use crate::document::problem::{Position, Problem};
use crate::document::sources::Sources;

/// One problem per distinct error, in the order of the files. `spec` is what was loaded from `sources` and rejected.
pub fn problems(sources: &Sources, spec: &StackSpec, errors: &[FieldError]) -> Vec<Problem> {
    let spec = serde_json::to_value(spec).unwrap_or_default();
    let lookups: Vec<Lookup> = errors.iter().map(|error| Lookup::new(&error.field, &spec)).collect();
    // A single call, because each call parses the files.
    let paths: Vec<String> =
        lookups.iter().flat_map(|lookup| [&lookup.keys, &lookup.ends]).flatten().cloned().collect();
    let mut found = locate(sources, &paths).into_iter();
    let mut problems: Vec<Problem> = Vec::new();
    for (error, lookup) in errors.iter().zip(&lookups) {
        let keys: Vec<_> = found.by_ref().take(lookup.keys.len()).collect();
        let ends: Vec<_> = found.by_ref().take(lookup.ends.len()).collect();
        let (field, at) = lookup.resolve(keys, &ends).unwrap_or_else(|| (lookup.keys[0].clone(), start(sources)));
        problems.push(Problem { at, field, message: error.message.clone() });
    }
    problems.sort_by_key(|problem| (problem.at.file.clone(), problem.at.offset_bytes, problem.message.clone()));
    problems.dedup();
    problems
}

/// The key paths to look up for one error.
struct Lookup {
    /// The spellings of the field in a Compose file.
    keys: Vec<String>,
    /// For an item of a list: the list itself, its last item, and the item after that. A port range or a `tmpfs` entry
    /// makes the list in the spec longer than the one in the file, and the server's index then refers to another item.
    ends: Vec<String>,
}

impl Lookup {
    fn new(field: &str, spec: &Value) -> Self {
        let keys = fields::of_stack_field(field);
        let ends = || {
            let pointer = format!("/{}", field.split_once('[')?.0.replace('.', "/"));
            let last = spec.pointer(&pointer)?.as_array()?.len().checked_sub(1)?;
            let list = keys[0].split_once('[')?.0;
            Some(vec![list.to_owned(), format!("{list}[{last}]"), format!("{list}[{}]", last + 1)])
        };
        Self { ends: ends().unwrap_or_default(), keys }
    }

    /// The key to show and its position, from the results for `keys` and `ends`.
    fn resolve(&self, keys: Vec<Option<Located>>, ends: &[Option<Located>]) -> Option<(String, Position)> {
        let exists = |index: usize| ends.get(index)?.as_ref().filter(|found| found.field == self.ends[index]);
        if let Some(list) = exists(0).filter(|_| exists(1).is_none() || exists(2).is_some()) {
            return Some((list.field.clone(), list.at.clone()));
        }
        // The short syntax has no keys inside an item, so a path counts as written once its item is found.
        let is_written = |key: &str, found: &Located| found.field == key || found.field.contains('[');
        let found: Vec<_> = self.keys.iter().zip(keys).filter_map(|(key, found)| Some((key, found?))).collect();
        match found.iter().find(|(key, found)| is_written(key, found)) {
            Some((_, found)) => Some((found.field.clone(), found.at.clone())),
            // The key is not in the files: point to its closest parent.
            None => {
                let (key, parent) = found.into_iter().rev().max_by_key(|(_, found)| found.field.len())?;
                Some((key.clone(), parent.at))
            }
        }
    }
}

/// The position of an error that concerns the stack as a whole.
fn start(sources: &Sources) -> Position {
    let file = sources.files.first().map_or("", |file| file.path.as_str());
    Position { file: file.into(), line: 1, column: 1, offset_bytes: 0, len_bytes: 0 }
}
