//! Finds the other files that a Rust source file uses. It may find too many, which only repeats a step.

/// The directory of the test programs that need root. Several steps can each run a part of one.
pub const SUITES: &str = "tests/tests/";

/// The starts of the paths of included files, of the pages that a test names, and of imported modules of a root suite.
pub fn find(path: &str, text: &str) -> Vec<String> {
    let after = |marker: &'static str| text.match_indices(marker).map(move |(at, _)| &text[at + marker.len()..]);
    let included = ["include_str!(", "include_bytes!(", "include!(", "#[path ="].into_iter().flat_map(after);
    let literals = included.filter_map(|rest| rest.trim_start().strip_prefix('"')?.split('"').next());
    // An inline module with an empty path includes no file itself.
    let mut found: Vec<String> =
        literals.filter(|relative| !relative.is_empty()).map(|relative| resolve(path, relative)).collect();
    if path.split('/').any(|name| name == "tests") {
        let pages = ["\"docs/", "../docs/"].into_iter().flat_map(after);
        found.extend(pages.filter_map(|rest| rest.split(['"', '{']).next()).map(|page| format!("docs/{page}")));
    }
    if let Some((suite, file)) = path.strip_prefix(SUITES).and_then(|rest| rest.split_once('/')) {
        let mut modules: Vec<&str> = ["crate::", "super::"].into_iter().flat_map(after).flat_map(imported).collect();
        if file == "main.rs" {
            modules.extend(text.split("::").filter_map(|before| before.rsplit(is_separator).next()));
        }
        found.extend(modules.iter().flat_map(|name| [".rs", "/"].map(|end| format!("{SUITES}{suite}/{name}{end}"))));
    }
    found
}

/// The name at the start of `rest`, or all names of the list that starts there.
fn imported(rest: &str) -> impl Iterator<Item = &str> {
    let end = if rest.starts_with('{') { rest.find(';') } else { rest.find(is_separator) };
    rest[..end.unwrap_or(rest.len())].split(is_separator)
}

fn is_separator(character: char) -> bool {
    !character.is_alphanumeric() && character != '_'
}

fn resolve(source: &str, relative: &str) -> String {
    let mut names: Vec<&str> = source.split('/').collect();
    names.pop();
    for name in relative.split('/') {
        match name {
            ".." => _ = names.pop(),
            // A module includes the rest of its directory.
            "." | "mod.rs" => {}
            _ => names.push(name),
        }
    }
    names.join("/")
}
