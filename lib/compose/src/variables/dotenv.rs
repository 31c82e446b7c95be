//! Files of `NAME=value` lines, such as `.env`: [`parse`].

use std::collections::{BTreeMap, BTreeSet};

use crate::document::problem::shown;
use crate::variables::interpolate::{self, LookUp};

/// Most faults kept of one file; more are not read by anyone.
const FAULTS_MAX: usize = 20;
/// Each of these warnings scans the text for its line.
const UNSET_WARNINGS_MAX: usize = 20;

/// How values are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Style {
    /// As Compose has it: quotes, comments, `${VAR}`.
    Compose,
    /// All behind the `=`, as it is.
    Raw,
}

/// What a file holds.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Parsed {
    /// In the order of the file; a name without `=` has no value.
    pub pairs: Vec<(String, Option<String>)>,
    pub faults: Vec<Fault>,
    /// Variables in values that are not set anywhere; empty text stands for them.
    pub unset: BTreeSet<String>,
}

impl Parsed {
    /// The line number in `text` and a warning for each unset variable. For example, `PW=pa$word` sets `pa`.
    pub fn warnings(&self, text: &str) -> Vec<(usize, String)> {
        let warning = |name: &String| {
            let uses = [format!("${name}"), format!("${{{name}")];
            let line = text.lines().position(|line| uses.iter().any(|used| line.contains(used.as_str())));
            let message =
                format!("`${name}` is not set and becomes empty; to keep a `$`, put the value in single quotes");
            (line.unwrap_or(0) + 1, message)
        };
        self.unset.iter().take(UNSET_WARNINGS_MAX).map(warning).collect()
    }
}

/// A line that is none of `NAME=value`.
#[derive(Debug, PartialEq, Eq)]
pub struct Fault {
    /// From 1.
    pub line: usize,
    /// What is wrong and what to write.
    pub message: String,
}

/// Reads `text`; `${VAR}` in values is what `look_up` says, else what the lines before do. Values together may hold
/// `max_bytes`.
///
/// `export NAME=value`, `NAME: value` and comments with `#` are read. Values are bare, in single quotes (as they are) or
/// in double quotes (`\n`, `\t`, `\"`, `\\`, `\$`); quoted ones may go over several lines.
pub fn parse(text: &str, style: Style, look_up: LookUp, max_bytes: usize) -> Parsed {
    parse_after(BTreeMap::new(), text, style, look_up, max_bytes)
}

/// The same of a file that comes after others, which have said so much.
pub fn parse_after(
    mut known: BTreeMap<String, String>,
    text: &str,
    style: Style,
    look_up: LookUp,
    max_bytes: usize,
) -> Parsed {
    let mut bytes_left = max_bytes;
    let mut parsed = Parsed::default();
    let mut rest = text.trim_start_matches('\u{FEFF}');
    let mut line = 1;
    while !rest.is_empty() && parsed.faults.len() < FAULTS_MAX {
        let end = rest.find('\n').map_or(rest.len(), |at| at + 1);
        let (first, mut after) = rest.split_at(end);
        let at_line = line;
        match one(first, after, style) {
            Ok(None) => {}
            Ok(Some(pair)) => {
                after = pair.after;
                match pair.value.map(|value| value.expand(look_up, &known, bytes_left, &mut parsed.unset)).transpose() {
                    Ok(value) => {
                        let len = pair.name.len() + value.as_ref().map_or(0, String::len);
                        bytes_left = bytes_left.saturating_sub(len);
                        known.extend(value.clone().map(|value| (pair.name.to_owned(), value)));
                        parsed.pairs.push((pair.name.to_owned(), value));
                    }
                    Err(message) => parsed.faults.push(Fault { line: at_line, message }),
                }
            }
            Err(message) => parsed.faults.push(Fault { line: at_line, message }),
        }
        line += rest[..rest.len() - after.len()].matches('\n').count();
        rest = after;
    }
    parsed
}

struct Pair<'t> {
    name: &'t str,
    value: Option<Raw>,
    /// The text behind the value's last line.
    after: &'t str,
}

/// A value whose variables are not replaced yet.
enum Raw {
    AsItIs(String),
    /// May hold variables.
    Text(String),
}

impl Raw {
    fn expand(
        self,
        look_up: LookUp,
        known: &BTreeMap<String, String>,
        max_bytes: usize,
        unset: &mut BTreeSet<String>,
    ) -> Result<String, String> {
        let text = match self {
            Self::AsItIs(text) => return Ok(text),
            Self::Text(text) if !text.contains('$') => return Ok(text),
            Self::Text(text) => text,
        };
        let expanded = interpolate::expand(&text, &|name| look_up(name).or_else(|| known.get(name)), max_bytes)?;
        unset.extend(expanded.unset);
        Ok(expanded.text)
    }
}

/// The pair that begins in `line`; a quoted value may go on in `after`.
fn one<'t>(line: &'t str, after: &'t str, style: Style) -> Result<Option<Pair<'t>>, String> {
    let content = line.trim();
    if content.is_empty() || content.starts_with('#') {
        return Ok(None);
    }
    let content =
        content.strip_prefix("export").filter(|rest| rest.starts_with([' ', '\t'])).unwrap_or(content).trim_start();
    let is_raw = style == Style::Raw;
    let end = content.find(|c| c == '=' || (c == ':' && !is_raw)).unwrap_or(content.len());
    let name = content[..end].trim_end();
    let is_allowed = |c: char| match style {
        Style::Compose => c.is_alphanumeric() || "_.-[]".contains(c),
        Style::Raw => !c.is_whitespace() && !c.is_control(),
    };
    let is_name = !name.is_empty() && name.chars().all(is_allowed);
    if !is_name {
        return Err(format!(
            "{} is not a variable definition: write one `NAME=value` per line, and begin comments with `#`",
            shown(content)
        ));
    }
    if end == content.len() {
        return Ok(Some(Pair { name, value: None, after }));
    }
    let value = content[end + 1..].trim_start();
    if is_raw {
        let value = line.split_once('=').map_or("", |(_, value)| value.trim_end_matches(['\r', '\n']));
        return Ok(Some(Pair { name, value: Some(Raw::AsItIs(value.to_owned())), after }));
    }
    match value.chars().next() {
        Some(quote @ ('\'' | '"')) => {
            let (value, after) = quoted(quote, line, after)?;
            Ok(Some(Pair { name, value: Some(value), after }))
        }
        _ => {
            let end = value.find(" #").unwrap_or(value.len());
            let value = value[..end].trim_end();
            Ok(Some(Pair { name, value: Some(Raw::Text(value.to_owned())), after }))
        }
    }
}

/// The quoted value of `line`, whose first quote opens it, and the text behind its last line.
fn quoted<'t>(quote: char, line: &'t str, after: &'t str) -> Result<(Raw, &'t str), String> {
    let mut value = String::new();
    let mut rest = line.split_once(quote).map_or("", |(_, rest)| rest);
    let mut after = after;
    loop {
        while let Some(at) = rest.find([quote, '\\']) {
            value.push_str(&rest[..at]);
            if rest[at..].starts_with(quote) {
                return closed(quote, value, &rest[at + 1..], after);
            }
            rest = unescape(quote, &rest[at + 1..], &mut value);
        }
        value.push_str(rest);
        if after.is_empty() {
            return Err("a quote is not closed: add the closing quote".to_owned());
        }
        let end = after.find('\n').map_or(after.len(), |at| at + 1);
        (rest, after) = after.split_at(end);
    }
}

/// Appends the meaning of the escape sequence whose backslash precedes `text`, and returns the text after the sequence.
/// An unknown sequence keeps its backslash.
fn unescape<'t>(quote: char, text: &'t str, value: &mut String) -> &'t str {
    let meaning = match (quote, text.chars().next()) {
        ('\'', Some('\'')) => "'",
        ('\'', Some('\\')) => "\\\\",
        ('"', Some('"')) => "\"",
        ('"', Some('\\')) => "\\",
        ('"', Some('a')) => "\x07",
        ('"', Some('b')) => "\x08",
        ('"', Some('f')) => "\x0C",
        ('"', Some('n')) => "\n",
        ('"', Some('r')) => "\r",
        ('"', Some('t')) => "\t",
        ('"', Some('v')) => "\x0B",
        // Interpolation turns this into one dollar sign.
        ('"', Some('$')) => "$$",
        ('"', Some('0')) => {
            let digits = text.get(..4).and_then(|digits| u8::from_str_radix(digits, 8).ok());
            let Some(byte) = digits.filter(|byte| *byte != 0) else {
                value.push('\\');
                return text;
            };
            value.push(char::from(byte));
            return &text[4..];
        }
        _ => {
            value.push('\\');
            return text;
        }
    };
    value.push_str(meaning);
    &text[1..]
}

fn closed<'t>(quote: char, value: String, behind: &str, after: &'t str) -> Result<(Raw, &'t str), String> {
    let behind = behind.trim();
    if !behind.is_empty() && !behind.starts_with('#') {
        return Err(format!(
            "unexpected {} after the closing quote: remove it, or quote the whole value",
            shown(behind)
        ));
    }
    let raw = if quote == '"' { Raw::Text(value) } else { Raw::AsItIs(value) };
    Ok((raw, after))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAX_BYTES: usize = 1_000;

    fn pairs(text: &str) -> Vec<(String, String)> {
        let env = BTreeMap::from([("SET".to_owned(), "outside".to_owned())]);
        let parsed = parse(text, Style::Compose, &|name| env.get(name), MAX_BYTES);
        assert_eq!(parsed.faults, []);
        parsed.pairs.into_iter().map(|(name, value)| (name, value.unwrap_or("(none)".into()))).collect()
    }

    #[test]
    fn every_way_of_writing_a_value_is_read() {
        let text = "\u{FEFF}# c\n\nA=1\r\nexport B = two words # note\nC='a # $B'\nD=\"x\\n\\\"y\\\"\" # z\nE=\nF=a#b\nG: yaml\nH\nI=$SET ${A} ${NO:-d}\nJ=\"\\$A $A\"\nK='two\nlines'\nL=#\n";
        let expected = [
            ("A", "1"),
            ("B", "two words"),
            ("C", "a # $B"),
            ("D", "x\n\"y\""),
            ("E", ""),
            ("F", "a#b"),
            ("G", "yaml"),
            ("H", "(none)"),
            ("I", "outside 1 d"),
            ("J", "$A 1"),
            ("K", "two\nlines"),
            ("L", "#"),
        ];
        assert_eq!(pairs(text), expected.map(|(name, value)| (name.to_owned(), value.to_owned())));
    }

    #[test]
    fn raw_values_are_taken_as_they_are() {
        let parsed = parse("A='x' # $B\n# c\nB\n", Style::Raw, &|_| None, MAX_BYTES);
        let expected = [("A".to_owned(), Some("'x' # $B".to_owned())), ("B".to_owned(), None)];
        assert_eq!(parsed.pairs, expected);
    }

    #[test]
    fn values_that_grow_from_line_to_line_end_at_the_limit() {
        let text: String = (1..100).map(|n| format!("K{n}=${{K{}}}${{K{}}}x\n", n - 1, n - 1)).collect();
        let parsed = parse(&text, Style::Compose, &|_| None, MAX_BYTES);
        assert!(parsed.pairs.iter().all(|(_, value)| value.as_ref().is_some_and(|value| value.len() < MAX_BYTES)));
        assert_eq!(parsed.faults.len(), FAULTS_MAX);
    }

    #[test]
    fn lines_that_are_no_pair_are_all_named() {
        let text = "A=1\nnon sense\n=x\nB='two\nlines' x\nC=${\nD=\"open\n\n";
        let parsed = parse(text, Style::Compose, &|_| None, MAX_BYTES);
        assert_eq!(parsed.faults.iter().map(|fault| fault.line).collect::<Vec<_>>(), [2, 3, 4, 5, 6, 7]);
    }
}
