//! Listings: a table for people, an array with exactly the contract's fields for programs.

use std::io::{IsTerminal, Write};

use comfy_table::{ContentArrangement, Table, presets};
use serde::Serialize;

use crate::common::escape;
use crate::common::failure::{Context, Failure};

/// `-o`, on every listing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// A table with the main columns
    #[default]
    Table,
    /// A table with more columns and no truncation
    Wide,
    /// An array of objects
    Json,
}

#[derive(Clone, Copy, Debug, clap::Args)]
pub struct OutputArgs {
    /// Output format
    #[arg(short, long, value_enum, default_value_t, value_name = "FORMAT")]
    pub output: Format,
}

/// `-o` and `-q`, on a listing whose rows have names.
#[derive(Clone, Copy, Debug, clap::Args)]
#[non_exhaustive]
pub struct ListingArgs {
    /// Output format
    #[arg(short, long, value_enum, default_value_t, value_name = "FORMAT")]
    pub output: Format,
    /// Print only the names or IDs
    #[arg(short, long, conflicts_with = "output")]
    pub quiet: bool,
}

impl ListingArgs {
    pub fn print<R: Row>(self, rows: &[R]) -> Result<(), Failure> {
        match self.quiet {
            true => out(&rows.iter().map(|row| escape::line(&row.id()) + "\n").collect::<String>()),
            false => print(rows, self.output),
        }
    }
}

impl From<OutputArgs> for ListingArgs {
    fn from(OutputArgs { output }: OutputArgs) -> Self {
        Self { output, quiet: false }
    }
}

/// Something that is listed: one row each.
pub trait Row: Serialize {
    const COLUMNS: &'static [&'static str];
    /// Columns that `-o wide` adds.
    const WIDE: &'static [&'static str];
    /// Columns that come last in both formats, so that adding them moves no other column. Their cells follow the wide ones.
    const LAST: &'static [&'static str] = &[];
    /// Fields that the API has beyond the listing's contract (DESIGN.md section 5); `inspect` shows them.
    const BEYOND: &'static [&'static str] = &[];
    /// Columns whose cells may span several lines. In all other columns, line breaks are escaped.
    const MULTILINE: &'static [&'static str] = &[];
    /// As many cells as there are columns, the wide ones last; several lines in one only where `is_wide`.
    fn cells(&self, is_wide: bool) -> Vec<String>;
    /// What `--quiet` prints: the word that other commands take for this row. The default is the first cell.
    fn id(&self) -> String {
        self.cells(true).into_iter().next().unwrap_or_default()
    }
}

pub fn print<R: Row>(rows: &[R], format: Format) -> Result<(), Failure> {
    let text = match format {
        Format::Json => json(&contract(rows)?)?,
        Format::Wide => table(rows, true, None),
        Format::Table => table(rows, false, terminal_columns()),
    };
    out(&text)
}

/// The rows with exactly the contract's fields.
fn contract<R: Row>(rows: &[R]) -> Result<Vec<serde_json::Value>, Failure> {
    let of = |row: &R| {
        let mut value = serde_json::to_value(row).cannot("print JSON")?;
        if let Some(object) = value.as_object_mut() {
            object.retain(|field, _| !R::BEYOND.contains(&field.as_str()));
        }
        Ok(value)
    };
    rows.iter().map(of).collect()
}

/// Pretty JSON with a newline at its end.
pub fn json(value: &impl Serialize) -> Result<String, Failure> {
    let mut text = serde_json::to_string_pretty(value).cannot("print JSON")?;
    text.push('\n');
    Ok(text)
}

/// Writes to standard output, with control characters other than line breaks and tabs escaped.
pub fn out(text: &str) -> Result<(), Failure> {
    out_raw(&escape::text(text))
}

/// Writes to standard output without escaping: for container logs and for the CLI's own terminal sequences.
pub fn out_raw(text: &str) -> Result<(), Failure> {
    let mut stdout = std::io::stdout().lock();
    stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush()).cannot("write to standard output")
}

/// Like `println!`, but escapes all control characters, so the output is exactly one line. Returns write errors.
#[macro_export]
macro_rules! outln {
    ($($argument:tt)*) => {
        $crate::output::listing::out_raw(&($crate::common::escape::line(&format!($($argument)*)) + "\n"))
    };
}
pub use outln;

/// `columns` None = as wide as it gets.
fn table<R: Row>(rows: &[R], is_wide: bool, columns: Option<u16>) -> String {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).force_no_tty();
    if let Some(columns) = columns {
        table.set_content_arrangement(ContentArrangement::Dynamic).set_width(columns);
    }
    let names = || R::COLUMNS.iter().chain(R::WIDE).chain(R::LAST);
    let is_shown = |at: usize| is_wide || !(R::COLUMNS.len()..R::COLUMNS.len() + R::WIDE.len()).contains(&at);
    let escaped = |(column, cell): (&&str, String)| match R::MULTILINE.contains(column) {
        true => cell.lines().map(escape::line).collect::<Vec<_>>().join("\n"),
        false => escape::line(&cell),
    };
    table.set_header(names().enumerate().filter(|(at, _)| is_shown(*at)).map(|(_, name)| *name));
    for row in rows {
        let cells = names().zip(row.cells(is_wide)).enumerate();
        table.add_row(cells.filter(|(at, _)| is_shown(*at)).map(|(_, cell)| escaped(cell)));
    }
    let count = table.column_count();
    for column in 0..count {
        if let Some(column) = table.column_mut(column) {
            column.set_padding((0, 2));
        }
    }
    table.lines().map(|line| format!("{}\n", line.trim_end())).collect()
}

fn terminal_columns() -> Option<u16> {
    std::io::stdout().is_terminal().then(|| crate::output::terminal::size().map(|size| size.columns)).flatten()
}

/// A cell for something that may not exist.
pub fn or_dash(value: &Option<impl ToString>) -> String {
    value.as_ref().map_or_else(|| "-".into(), ToString::to_string)
}

/// Text from a host or a container, fit for a terminal: one line or many, no colours, no control characters.
pub fn plain(text: &str) -> String {
    text.lines().map(plain_line).collect::<Vec<_>>().join("\n")
}

/// Without colour sequences (ECMA-48, 8.3.117), which are common in logs. Tabs become spaces; other controls are escaped.
fn plain_line(line: &str) -> String {
    let mut pieces = line.split("\x1b[");
    let mut plain = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        match piece.trim_start_matches(|c: char| c.is_ascii_digit() || c == ';').strip_prefix('m') {
            Some(rest) => plain.push_str(rest),
            None => plain.extend(["\x1b[", piece]),
        }
    }
    escape::line(plain.replace('\t', " ").trim_end())
}

/// Its first line, with `…` where there are more.
pub fn first_line(text: &str) -> String {
    let text = plain(text);
    match text.trim().split_once('\n') {
        Some((first, _)) => format!("{} …", first.trim_end()),
        None => text.trim().to_owned(),
    }
}

/// What a container wrote last, if `reason` has it: the lines below its `last lines:`.
pub fn last_lines(reason: &str) -> Vec<String> {
    let text = plain(reason);
    text.lines().skip_while(|line| *line != "last lines:").skip(1).map(str::to_owned).collect()
}

/// The contract's own word for a state: what serde writes.
pub fn word(value: &impl Serialize) -> String {
    match serde_json::to_value(value) {
        Ok(serde_json::Value::String(word)) => word,
        _ => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Serialize)]
    struct Horse {
        name: &'static str,
        legs: u8,
    }

    impl Row for Horse {
        const COLUMNS: &'static [&'static str] = &["NAME"];
        const WIDE: &'static [&'static str] = &["LEGS"];
        fn cells(&self, _is_wide: bool) -> Vec<String> {
            vec![self.name.into(), self.legs.to_string()]
        }
    }

    const HERD: [Horse; 2] = [Horse { name: "ed", legs: 4 }, Horse { name: "black beauty", legs: 4 }];

    #[test]
    fn a_table_has_a_header_and_no_lines() {
        assert_eq!(table(&HERD, false, None), "NAME\ned\nblack beauty\n");
    }

    #[test]
    fn wide_adds_columns() {
        assert_eq!(table(&HERD, true, None), "NAME          LEGS\ned            4\nblack beauty  4\n");
    }

    #[test]
    fn a_narrow_terminal_wraps_instead_of_losing_text() {
        let text = table(&HERD, false, Some(8));
        assert!(text.contains("black") && text.contains("beauty") && text.lines().count() == 4, "{text}");
    }

    #[test]
    fn an_empty_listing_is_a_header_or_an_empty_array() {
        assert_eq!(table::<Horse>(&[], false, None), "NAME\n");
        assert_eq!(json(&Vec::<Horse>::new()).unwrap(), "[]\n");
    }

    #[test]
    fn what_others_wrote_cannot_reach_the_terminal() {
        assert_eq!(plain("a\x1b[1;31mb\x1b[0m\tc\r\nd\x07  \n\x1b"), "ab c\nd\\u0007\n\\u001b");
        assert_eq!(plain("\x1b[31"), "\\u001b[31", "a sequence that does not end");
        assert_eq!(first_line("exited with code 3\nlast words\nmore"), "exited with code 3 …");
        assert_eq!(first_line("one\n"), "one");
    }

    #[test]
    fn control_characters_in_a_cell_are_escaped_before_columns_are_aligned() {
        let rows = [Horse { name: "a\n\u{202e}", legs: 4 }];
        assert_eq!(table(&rows, true, None), "NAME       LEGS\na\\n\\u202e  4\n");
    }

    #[test]
    fn states_print_in_the_contracts_words() {
        assert_eq!(word(&remuda_api::resource::HostState::ControlLost), "control-lost");
    }
}
