//! Finds where a key is written, so that errors reported by the server can point to a file and line.

pub mod fields;
pub mod rejection;

use crate::document::context::Context;
use crate::document::problem::Position;
use crate::document::report;
use crate::document::sources::Sources;
use crate::document::value::{Node, Span, Value};
use crate::yaml::parse;
use crate::{project, rancher};

/// The part of a key path that the files contain, and its position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Located {
    /// The longest prefix of the path that exists, such as `services.web.ports[0]`.
    pub field: String,
    pub at: Position,
}

/// Looks up Compose key paths such as `services.web.ports[0].published` in the merged files and in the Rancher file.
/// An entry is `None` if no part of its path exists.
pub fn locate(sources: &Sources, paths: &[String]) -> Vec<Option<Located>> {
    let mut context = Context::new(sources);
    let count = sources.files.len() as u32;
    if sources.rancher.is_some() {
        rancher::questions::answer(count, &mut context);
    }
    let overlay = sources.rancher.and_then(|_| parse::parse(count, &mut context));
    let project = project::read(count, &mut context).map(|project| project.root);
    let one = |path: &String| {
        let found = overlay.iter().chain(&project).filter_map(|root| {
            // Version 1 files list their services at the top level.
            let inner = path.strip_prefix("services.").filter(|_| root.get("services").is_none());
            descend(root, inner.unwrap_or(path))
        });
        let (rest, span) = found.rev().min_by_key(|(rest, _)| rest.len())?;
        let field = path[..path.len() - rest.len()].to_owned();
        Some(Located { field, at: report::position(&context.files, span) })
    };
    paths.iter().map(one).collect()
}

/// Follows `path` as far as it exists. Returns the remainder and the span of the last key or item found.
fn descend<'p>(node: &Node, path: &'p str) -> Option<(&'p str, Span)> {
    let (child, span, rest) = match &node.value {
        Value::Map(entries) => {
            let path = path.strip_prefix('.').unwrap_or(path);
            // Keys may contain dots, so the longest matching key wins.
            let matches = entries.iter().filter_map(|entry| {
                let rest = path.strip_prefix(&*entry.key)?;
                (rest.is_empty() || rest.starts_with(['.', '['])).then_some((&entry.value, entry.key_span, rest))
            });
            matches.min_by_key(|(_, _, rest)| rest.len())?
        }
        Value::List(items) => {
            let (index, rest) = path.strip_prefix('[')?.split_once(']')?;
            let item = items.get(index.parse::<usize>().ok()?)?;
            (item, item.span, rest)
        }
        _ => return None,
    };
    descend(child, rest).or(Some((rest, span)))
}
