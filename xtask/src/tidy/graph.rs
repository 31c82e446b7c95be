//! The graph of imports between the files of each crate.
//!
//! An edge leads to the file that defines an item, however it is re-exported. `mod` declarations, re-exports that the
//! file does not use itself, and test code add no edges. Method calls are invisible at this level.

use super::paths::{line_of, use_paths};
use super::source::{Source, word_positions};
use std::collections::BTreeMap;

/// A chain of re-exports is followed for at most this many steps, so that a circular one ends.
const REEXPORTS_MAX: usize = 8;

/// The crate's directory, followed by the names of the modules.
type ModulePath<'a> = Vec<&'a str>;

/// For each file, the files that it imports, each with the line of the first import.
pub type Graph<'a> = BTreeMap<&'a str, BTreeMap<&'a str, usize>>;

struct File<'a> {
    source: &'a Source,
    /// Byte offset and path of each `use` outside of tests.
    uses: Vec<(usize, String)>,
}

type Files<'a> = BTreeMap<ModulePath<'a>, File<'a>>;

pub fn of(sources: &[Source]) -> Graph<'_> {
    let file = |source| Some((module_path(source)?, File { source, uses: use_paths(product_code(source)) }));
    let files: Files = sources.iter().filter_map(file).collect();
    let mut graph = Graph::new();
    for (module, file) in &files {
        let code = product_code(file.source);
        let used = file.uses.iter().filter(|(at, path)| !is_only_reexported(code, *at, path));
        let edges = graph.entry(&file.source.path).or_default();
        for (at, path) in used.map(|(at, path)| (*at, path.as_str())).chain(written_paths(code)) {
            let segments: Vec<_> = path.split("::").collect();
            if let Some(target) = resolve(&files, module, &segments, REEXPORTS_MAX)
                && target != file.source.path
            {
                edges.entry(target).or_insert_with(|| line_of(code, at));
            }
        }
    }
    graph
}

/// None for test files and for files outside of `src/`.
fn module_path(source: &Source) -> Option<ModulePath<'_>> {
    let (root, inside) = source.path.split_once("/src/")?;
    let mut path: Vec<_> = [root].into_iter().chain(inside.strip_suffix(".rs")?.split('/')).collect();
    if path[1..].contains(&"tests") {
        return None;
    }
    if path.last() == Some(&"mod") || path[1..] == ["lib"] || path[1..] == ["main"] {
        path.pop();
    }
    Some(path)
}

fn product_code(source: &Source) -> &str {
    let lines = source.code.split_inclusive('\n').take(source.tests_from - 1);
    &source.code[..lines.map(str::len).sum()]
}

/// The start of the `use` declaration that `at` lies in, if any.
fn enclosing_use(code: &str, at: usize) -> Option<usize> {
    let statement = code[..at].rfind(';').map_or(0, |end| end + 1);
    word_positions(&code[statement..at], "use").last().map(|offset| statement + offset)
}

fn is_only_reexported(code: &str, at: usize, path: &str) -> bool {
    let Some(start) = enclosing_use(code, at) else { return false };
    let line = code[..start].rsplit('\n').next().unwrap_or_default();
    let is_used = |at: usize| enclosing_use(code, at).is_none() && !code[..at].ends_with("mod ");
    line.trim_start().starts_with("pub") && !word_positions(code, imported_name(path)).into_iter().any(is_used)
}

fn imported_name(path: &str) -> &str {
    path.trim_end_matches("::self").rsplit("::").next().unwrap_or_default()
}

/// Paths of two or more segments outside of `use` declarations.
fn written_paths(code: &str) -> impl Iterator<Item = (usize, &str)> {
    let words = code.split(|c: char| !(c.is_alphanumeric() || c == '_' || c == ':'));
    let paths = words.filter(|word| word.trim_matches(':').contains("::"));
    let placed = paths.map(|path| (path.as_ptr().addr() - code.as_ptr().addr(), path));
    placed.filter(|(at, _)| enclosing_use(code, *at).is_none())
}

/// The file that defines what `path` names in `module`. None if that lies outside of the crate.
fn resolve<'a>(files: &Files<'a>, module: &[&'a str], path: &[&str], steps_left: usize) -> Option<&'a str> {
    let file = files.get(module)?;
    let Some((first, rest)) = path.split_first() else { return Some(&file.source.path) };
    match *first {
        "crate" => return resolve(files, &module[..1], rest, steps_left),
        "super" => return resolve(files, &module[..module.len() - 1], rest, steps_left),
        "self" => return resolve(files, module, rest, steps_left),
        _ => {}
    }
    if let Some(child) = files.get(&[module, &[*first]].concat()).and_then(|child| module_path(child.source)) {
        return resolve(files, &child, rest, steps_left);
    }
    match file.uses.iter().find(|(_, used)| imported_name(used) == *first) {
        Some((_, used)) => {
            let longer: Vec<_> = used.split("::").chain(rest.iter().copied()).collect();
            let target = resolve(files, module, &longer, steps_left.checked_sub(1)?)?;
            (target != file.source.path).then_some(target)
        }
        None => Some(&file.source.path),
    }
}
