//! `command` and `entrypoint`: a list of arguments, or one line split as Docker does. Also their `working_dir`.

use crate::document::field::Field;
use crate::document::path;
use crate::document::report::Report;
use crate::document::sources::Dialect;
use crate::document::value::Value;

/// None when nothing is said: the image's own. An empty list or text is an empty list.
pub(crate) fn read(field: &Field, dialect: Dialect, report: &mut Report) -> Option<Vec<String>> {
    match &field.node.value {
        Value::Null | Value::Broken => None,
        Value::Text { text, .. } => match split(text, dialect) {
            Ok(Split { words, warning }) => {
                if let Some(warning) = warning {
                    report.notice(field.place(), warning.to_owned());
                }
                checked(field, words, report)
            }
            Err(message) => {
                field.problem(message, report);
                None
            }
        },
        Value::List(_) | Value::Map(_) => {
            let items = field.items("a list of arguments or a command line", report);
            let words = items.iter().filter_map(|item| item.text("an argument (text)", report).map(str::to_owned));
            let words = words.collect();
            checked(field, words, report)
        }
    }
}

fn checked(field: &Field, words: Vec<String>, report: &mut Report) -> Option<Vec<String>> {
    if words.iter().any(|word| word.contains('\0')) {
        field.problem("an argument cannot contain a zero byte: remove it", report);
        return None;
    }
    Some(words)
}

const TRAILING_BACKSLASH: &str =
    "the command ends with a backslash: remove it, or write `\\\\` for a literal backslash";
const DROPPED_BACKSLASH: &str = "unlike a shell, Docker removes every backslash inside double quotes, and so does Remuda: \
                                 write `\\\\` to keep one, or write the command as a list";
const NO_SHELL: &str = "no shell runs this command, so `;`, `&`, `|`, `<` and `>` are passed as arguments: use \
                        `sh -c '…'` if you need a shell";

#[derive(Default)]
struct Split {
    words: Vec<String>,
    /// Set if a shell would read the line differently.
    warning: Option<&'static str>,
}

/// Splits a line into words as Docker does. Quotes keep spaces, and outside single quotes a backslash escapes the next
/// character.
///
/// `docker compose` also knows `\n` and `\t`, and keeps a command substitution in one word. `docker stack` has comments.
fn split(line: &str, dialect: Dialect) -> Result<Split, &'static str> {
    let is_compose = dialect == Dialect::Compose;
    let mut split = Split::default();
    let mut word: Option<String> = None;
    let (mut quote, mut substitution_end) = (None, None);
    let mut chars = line.chars();
    while let Some(c) = chars.next() {
        match (quote, c) {
            (None, ' ' | '\t' | '\r' | '\n') if substitution_end.is_none() => split.words.extend(word.take()),
            (None, '#') if !is_compose && word.is_none() => drop(chars.find(|c| *c == '\n')),
            (None, '\'' | '"') => {
                quote = Some(c);
                word.get_or_insert_default();
            }
            (Some(open), c) if c == open => quote = None,
            (None | Some('"'), '\\') => {
                let escaped = chars.next().ok_or(TRAILING_BACKSLASH)?;
                if quote.is_some() && !matches!(escaped, '"' | '\\' | '$' | '`' | '\n') {
                    split.warning = Some(DROPPED_BACKSLASH);
                }
                word.get_or_insert_default().push(match escaped {
                    'n' if is_compose => '\n',
                    't' if is_compose => '\t',
                    other => other,
                });
            }
            (Some(_), c) => word.get_or_insert_default().push(c),
            (None, c) => {
                let word = word.get_or_insert_default();
                match (substitution_end, c) {
                    (Some(end), c) if c == end => substitution_end = None,
                    (None, '`') if is_compose => substitution_end = Some('`'),
                    (None, '(') if is_compose && word.ends_with('$') => substitution_end = Some(')'),
                    (None, ';' | '&' | '|' | '<' | '>') => split.warning = Some(NO_SHELL),
                    _ => {}
                }
                word.push(c);
            }
        }
    }
    if quote.is_some() {
        return Err("a quote is not closed: close it, or write the command as a list");
    }
    if substitution_end.is_some() {
        return Err("a command substitution is not closed: close it, or write the command as a list");
    }
    split.words.extend(word);
    Ok(split)
}

pub(crate) fn read_directory(entry: &Field, report: &mut Report) -> Option<String> {
    let expected = "an absolute path such as `/srv`";
    let text = entry.line(expected, report)?;
    if !text.starts_with('/') || text.len() > path::PATH_MAX_BYTES {
        entry.expected_to_deploy(expected, report);
    }
    Some(text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_split_as_a_shell_would() {
        for (line, words) in [
            ("", vec![]),
            ("  nginx  -g 'daemon off;' ", vec!["nginx", "-g", "daemon off;"]),
            (r#"sh -c "echo \"$A\" \n" x\ y ''"#, vec!["sh", "-c", "echo \"$A\" \n", "x y", ""]),
            ("a'b'\"c\"d", vec!["abcd"]),
        ] {
            assert_eq!(split(line, Dialect::Compose).expect(line).words, words);
        }
    }

    #[test]
    fn open_quotes_and_a_last_backslash_are_refused() {
        assert!(split("echo 'a", Dialect::Compose).is_err());
        assert!(split("echo \"a", Dialect::Compose).is_err());
        assert!(split("echo \\", Dialect::Compose).is_err());
    }
}
