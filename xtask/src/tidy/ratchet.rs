//! Size rules: a limit for functions, with a list of exceptions that may only shrink, and advice for files.

use super::Finding;
use super::source::Source;
use crate::cargo;
use anyhow::{Context, Result, bail};
use std::collections::BTreeMap;
use std::fmt::Write;
use std::fs;

/// A longer file often has more than one job.
const FILE_LINES: usize = 400;
/// Lines of a function from which on it must be listed.
const FUNCTION_LINES: usize = 70;
const LIST: &str = "xtask/ratchet.toml";

/// The allowed number of lines, by `path::function`.
type Listed = BTreeMap<String, usize>;

/// A note about a long file. It never fails the check.
pub fn advice(source: &Source) -> Option<String> {
    let Source { path, line_count, .. } = source;
    (*line_count > FILE_LINES)
        .then(|| format!("advice: {path} has {line_count} lines; split it if it has several jobs"))
}

/// What is larger than the limit and than the list allows.
pub fn check(sources: &[Source]) -> Result<Vec<Finding>> {
    let text = fs::read_to_string(cargo::at(LIST)).unwrap_or_default();
    let listed = parse(&text).with_context(|| format!("reading {LIST}"))?;
    Ok(compare(sources, &listed))
}

/// Writes today's large functions to the list.
pub fn bless(sources: &[Source]) -> Result<()> {
    let mut listed = Listed::default();
    for source in sources {
        for (key, _, line_count) in large_functions(source) {
            listed.insert(key, line_count);
        }
    }
    fs::write(cargo::at(LIST), print(&listed))?;
    println!("{LIST}: {} functions", listed.len());
    Ok(())
}

fn compare(sources: &[Source], listed: &Listed) -> Vec<Finding> {
    let mut findings = Vec::new();
    for source in sources {
        for (key, line, line_count) in large_functions(source) {
            let allowed = listed.get(&key).copied().unwrap_or(FUNCTION_LINES);
            if line_count > allowed {
                findings.push(Finding {
                    file: source.path.clone(),
                    line,
                    rule: "function length",
                    what_to_do: format!(
                        "{key} has {line_count} lines, {allowed} allowed: move a step into its own function"
                    ),
                });
            }
        }
    }
    findings
}

/// Key, line and length; of several with one name the longest, since names are what the list knows.
fn large_functions(source: &Source) -> Vec<(String, usize, usize)> {
    let mut large = BTreeMap::<String, (usize, usize)>::new();
    for function in source.functions().into_iter().filter(|function| function.line_count > FUNCTION_LINES) {
        let entry = large.entry(format!("{}::{}", source.path, function.name)).or_default();
        if function.line_count > entry.1 {
            *entry = (function.line, function.line_count);
        }
    }
    large.into_iter().map(|(key, (line, line_count))| (key, line, line_count)).collect()
}

fn parse(text: &str) -> Result<Listed> {
    let mut listed = Listed::default();
    for (index, line) in text.lines().enumerate() {
        let line = line.trim();
        match line {
            "" | "[functions]" => {}
            comment if comment.starts_with('#') => {}
            entry => {
                let Some((key, count)) = entry.split_once('=') else {
                    bail!("line {}: expected \"path\" = lines", index + 1)
                };
                let count = count.trim().parse().with_context(|| format!("line {}: not a number", index + 1))?;
                listed.insert(key.trim().trim_matches('"').to_owned(), count);
            }
        }
    }
    Ok(listed)
}

fn print(listed: &Listed) -> String {
    let mut text = String::from(
        "# Functions above 70 lines: they may shrink, not grow.\n# Written by `cargo xtask tidy --bless`.\n\n[functions]\n",
    );
    for (key, count) in listed {
        let _ = writeln!(text, "\"{key}\" = {count}");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file_of(line_count: usize) -> Source {
        Source::new("a.rs".into(), &"\n".repeat(line_count))
    }

    #[test]
    fn a_listed_function_may_stay_and_shrink_but_not_grow() {
        let listed = parse("[functions]\n\"a.rs::f\" = 80\n").unwrap();
        let source =
            |lines: usize| Source::new("a.rs".into(), &format!("fn f() {{\n{}}}\n", "    g();\n".repeat(lines - 2)));
        assert_eq!([75, 80, 81].map(|lines| compare(&[source(lines)], &listed).len()), [0, 0, 1]);
    }

    #[test]
    fn a_long_file_gets_advice_and_no_finding() {
        assert!(advice(&file_of(400)).is_none());
        assert!(advice(&file_of(401)).is_some());
        assert!(compare(&[file_of(401)], &Listed::default()).is_empty());
    }

    #[test]
    fn the_list_reads_back_what_it_wrote() {
        let listed = Listed::from([("a.rs::f".into(), 71)]);
        assert_eq!(parse(&print(&listed)).unwrap(), listed);
    }
}
