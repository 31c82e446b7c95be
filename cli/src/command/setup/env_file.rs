//! The environment files from which the units take their options.
//!
//! systemd unquotes a list of options twice: once when it reads the file (systemd.exec(5), `EnvironmentFile=`) and once
//! when it splits `$VARIABLE` into arguments (systemd.service(5), "Command lines").

use std::ffi::{OsStr, OsString};
use std::path::Path;

use super::changes::Changes;
use crate::common::failure::{Context, Failure};

const HEADER: &str = "# Written by `remuda init` or `remuda join`.";

/// The text of a file with plain `variables`, and with `options` as a list of arguments in `options_variable`.
pub fn render(variables: &[(&str, &OsStr)], options_variable: &str, options: &[OsString]) -> Result<String, Failure> {
    let mut text = format!("{HEADER} Changes take effect when the service restarts.\n");
    for (name, value) in variables {
        text.push_str(&assignment(name, printable(value)?));
    }
    let words = options.iter().map(|word| printable(word).map(argument)).collect::<Result<Vec<_>, _>>()?;
    text.push_str(&assignment(options_variable, &words.join(" ")));
    Ok(text)
}

/// Writes the file. A file that the operator wrote is kept beside it, with the suffix `.bak`.
pub fn write(file: &Path, text: &str, changes: &mut Changes) -> Result<(), Failure> {
    if file.exists() {
        let old = std::fs::read(file).cannot(format!("read {}", file.display()))?;
        if !old.starts_with(HEADER.as_bytes()) && old != text.as_bytes() {
            let backup = file.with_extension("env.bak");
            changes.write(&backup, &old, 0o600)?;
            eprintln!("Saved the previous {} as {}", file.display(), backup.display());
        }
    }
    changes.write(file, text.as_bytes(), 0o600)
}

/// Whether a line of the file, other than a comment, contains `flag`.
pub fn has_flag(text: &str, flag: &str) -> bool {
    let lines = text.lines().filter(|line| !line.trim_start().starts_with(['#', ';']));
    lines.flat_map(|line| line.split([' ', '\t', '"', '\'', '='])).any(|word| word == flag)
}

/// The list of arguments in `variable`, if the file sets it.
pub fn options(text: &str, variable: &str) -> Option<Vec<OsString>> {
    let text = text.replace("\\\n", "");
    let value = text.lines().rev().find_map(|line| line.trim_start().strip_prefix(variable)?.strip_prefix('='))?;
    Some(split(&split(value).join(" ")).into_iter().map(OsString::from).collect())
}

/// Splits at white space, and removes one level of quotes and backslashes.
fn split(text: &str) -> Vec<String> {
    let (mut words, mut word, mut quote, mut chars) = (Vec::new(), None::<String>, None, text.chars());
    while let Some(c) = chars.next() {
        match c {
            '\\' => word.get_or_insert_default().extend(chars.next()),
            _ if quote == Some(c) => quote = None,
            '"' | '\'' if quote.is_none() => (quote, word) = (Some(c), word.take().or(Some(String::new()))),
            _ if quote.is_none() && c.is_whitespace() => words.extend(word.take()),
            _ => word.get_or_insert_default().push(c),
        }
    }
    words.extend(word);
    words
}

fn printable(value: &OsStr) -> Result<&str, Failure> {
    value.to_str().filter(|text| !text.contains(char::is_control)).ok_or_else(|| {
        Failure::usage(format!("the value {value:?} cannot be stored in a systemd environment file"))
            .advice("use UTF-8 text without control characters")
    })
}

fn assignment(name: &str, value: &str) -> String {
    format!("{name}=\"{}\"\n", escape(value, "\"\\$`"))
}

fn argument(word: &str) -> String {
    if word.is_empty() || word.contains([' ', '"', '\'', '\\']) {
        return format!("'{}'", escape(word, "'\\"));
    }
    word.to_owned()
}

fn escape(text: &str, special: &str) -> String {
    text.chars().flat_map(|c| special.contains(c).then_some('\\').into_iter().chain([c])).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(words: &[&str]) -> Result<String, Failure> {
        let words: Vec<OsString> = words.iter().map(OsString::from).collect();
        Ok(render(&[], "OPTIONS", &words)?.lines().last().unwrap().to_owned())
    }

    #[test]
    fn options_are_quoted_for_both_of_systemds_passes() {
        assert_eq!(options(&["--label", "zone=a"]).unwrap(), r#"OPTIONS="--label zone=a""#);
        assert_eq!(options(&["a b", ""]).unwrap(), r#"OPTIONS="'a b' ''""#);
        assert_eq!(options(&[r#"it's "x""#]).unwrap(), r#"OPTIONS="'it\\'s \"x\"'""#);
        assert_eq!(options(&[r"a\b", "$HOME`%n"]).unwrap(), r#"OPTIONS="'a\\\\b' \$HOME\`%n""#);
    }

    #[test]
    fn options_are_read_back_as_they_were_written() {
        let words = ["--label", "a b", "", r#"it's "x""#, r"a\b", "$HOME`%n"].map(OsString::from);
        assert_eq!(super::options(&render(&[], "OPTIONS", &words).unwrap(), "OPTIONS").unwrap(), words);
        assert_eq!(super::options("#OPTIONS=a\nOPTIONS=--name \\\n h1\n", "OPTIONS").unwrap(), ["--name", "h1"]);
        assert_eq!(super::options("OPTIONS_OLD=a\n", "OPTIONS"), None);
    }

    #[test]
    fn control_characters_are_rejected() {
        assert!(options(&["a\nEVIL=1"]).is_err());
        assert!(render(&[("DIR", OsStr::new("a\tb"))], "OPTIONS", &[]).is_err());
    }

    #[test]
    fn a_flag_in_a_comment_does_not_count() {
        assert!(has_flag("OPTIONS=--no-agent\n", "--no-agent"));
        assert!(has_flag("OPTIONS=\"--name h1 --no-agent\"\n", "--no-agent"));
        assert!(!has_flag("# OPTIONS=--no-agent\nOPTIONS=\n", "--no-agent"));
    }

    #[test]
    fn only_a_file_written_by_the_operator_is_backed_up() {
        let root = tempfile::tempdir().unwrap();
        let file = root.path().join("agent.env");
        std::fs::write(&file, "MINE=1\n").unwrap();
        let text = render(&[], "OPTIONS", &[]).unwrap();
        for _ in 0..2 {
            write(&file, &text, &mut Changes::default()).unwrap();
        }
        assert_eq!(std::fs::read_to_string(&file).unwrap(), text);
        assert_eq!(std::fs::read_to_string(root.path().join("agent.env.bak")).unwrap(), "MINE=1\n");
    }
}
