//! Variables that Compose files see, and those that say what their stack is called.

use std::collections::BTreeMap;
use std::path::Path;

use super::{Error, catalog, stack_name};
use crate::dotenv::{self, Style};
use crate::{FILE_MAX_BYTES, SourceFile, name_in};

/// The stack's name, for who writes it down and for files that mention it.
pub const PROJECT_NAME: &str = "COMPOSE_PROJECT_NAME";
/// Active profiles, with commas between them.
pub const PROFILES: &str = "COMPOSE_PROFILES";

/// `env`, and what dotenv files add to it: of several the last counts.
pub fn with_files(
    files: &[SourceFile],
    env: BTreeMap<String, String>,
    log: fn(&str),
) -> Result<BTreeMap<String, String>, Error> {
    let mut all: BTreeMap<String, String> = BTreeMap::new();
    for SourceFile { path, text } in files {
        let parsed = dotenv::parse_after(all.clone(), text, Style::Compose, &|name| env.get(name), FILE_MAX_BYTES);
        if !parsed.faults.is_empty() {
            let lines = parsed.faults.iter().map(|fault| format!("{path}:{}: {}", fault.line, fault.message));
            let advice = Some("write one KEY=VALUE per line; # starts a comment");
            return Err(Error::Failed { message: format!("cannot parse {path}"), details: lines.collect(), advice });
        }
        for (line, message) in parsed.warnings(text) {
            log(&format!("warning: {path}:{line}: {message}"));
        }
        all.extend(parsed.pairs.into_iter().filter_map(|(name, value)| Some((name, value?))));
    }
    all.extend(env);
    Ok(all)
}

/// What a stack is called that nobody named on the command line: by a variable, by its files, by its folder.
pub fn stack(files: &[SourceFile], directory: &str, env: &BTreeMap<String, String>) -> Result<String, Error> {
    let refused = |from: &str, why: String| {
        Error::Usage(format!("cannot use {from} as the stack name: {why}"), "specify a name with -s STACK")
    };
    if let Some(name) = env.get(PROJECT_NAME).filter(|name| !name.is_empty()) {
        return stack_name(name).map_err(|why| refused(&format!("{PROJECT_NAME}={name}"), why));
    }
    if let Some(name) = name_in(files, env) {
        // Whether it can be one is said with its line, when the files are read.
        return Ok(name);
    }
    stack_name(&of_folder(directory)).map_err(|why| refused(&format!("directory {directory}"), why))
}

/// As Compose makes it: lower case, only letters, digits, `-` and `_`, the first a letter or digit.
fn of_folder(directory: &str) -> String {
    let name = catalog::named_by(Path::new(directory)).file_name().unwrap_or_default().to_string_lossy().to_lowercase();
    let kept: String = name.chars().filter(|c| c.is_ascii_alphanumeric() || "-_".contains(*c)).collect();
    kept.trim_start_matches(['-', '_']).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(text: &str) -> SourceFile {
        SourceFile { path: "a".into(), text: text.into() }
    }

    #[test]
    fn a_stack_is_called_by_variable_then_file_then_folder() {
        let env = BTreeMap::from([(PROJECT_NAME.to_owned(), "One".to_owned())]);
        let named = [file("name: two")];
        assert_eq!(stack(&named, "/a/three", &env).unwrap(), "One");
        assert_eq!(stack(&named, "/a/three", &BTreeMap::new()).unwrap(), "two");
        assert_eq!(stack(&[file("")], "/a/_My Shop.v2", &BTreeMap::new()).unwrap(), "myshopv2");
        assert!(stack(&[file("")], "/", &BTreeMap::new()).is_err());
        let bad = BTreeMap::from([(PROJECT_NAME.to_owned(), "a.b".to_owned())]);
        let rejected = stack(&named, "/a", &bad);
        assert!(matches!(rejected, Err(Error::Usage(message, _)) if message.contains("COMPOSE_PROJECT_NAME=a.b")));
    }

    #[test]
    fn of_several_files_of_variables_the_last_counts_and_the_environment_before_all() {
        let env = BTreeMap::from([("A".to_owned(), "0".to_owned())]);
        let all = with_files(&[file("A=1\nB=1\nC=1"), file("B=2\nD=$A$B$C")], env, |_| {}).unwrap();
        assert_eq!(all.into_values().collect::<Vec<_>>(), ["0", "2", "1", "021"]);
    }
}
