//! Decodes an assignment file, and locates what is wrong with it.
//!
//! Both formats go through one type-erased deserializer. A typed one for each would add 2 MB to the binary.

use std::fmt;

use erased_serde::Deserializer;
use remuda_api::assignment::Assignment;

/// 50,000 services of two containers, a port and a network each are 250,000. The largest record takes 1 KB where its text is
/// `{}`, so this also is the most memory that a file of nothing else can cost: 300 MB.
pub(super) const JSON_RECORDS_MAX: usize = 300_000;

/// What is wrong where.
pub(super) struct Wrong {
    /// Line and column.
    place: Option<(usize, usize)>,
    field: Option<String>,
    what: String,
}

impl Wrong {
    /// An erased error is only text. Its first position is the one closest to the cause.
    fn from_message(message: &str, field: Option<String>) -> Wrong {
        let located = message.match_indices(" at line ").find_map(|(start, marker)| {
            let (line, rest) = message[start + marker.len()..].split_once(" column ")?;
            let column = rest.split(|c: char| !c.is_ascii_digit()).next()?;
            Some((&message[..start], (line.trim_end_matches(',').parse().ok()?, column.parse().ok()?)))
        });
        let what = located.map_or(message, |(what, _)| what).to_owned();
        Wrong { place: located.map(|(_, place)| place), field, what }
    }
}

impl fmt::Display for Wrong {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.place.iter().try_for_each(|(line, column)| write!(f, ":{line}:{column}"))?;
        f.write_str(":")?;
        self.field.iter().try_for_each(|field| write!(f, " `{field}`"))?;
        write!(f, " {}", self.what)
    }
}

/// Sets `field` to the path of an error, unless it is at the root.
fn decode(deserializer: &mut dyn Deserializer, field: &mut Option<String>) -> erased_serde::Result<Assignment> {
    serde_path_to_error::deserialize(deserializer).map_err(|error| {
        *field = Some(error.path().to_string()).filter(|path| path != "." && path != "?");
        error.into_inner()
    })
}

/// Written by people: the reader's own limits keep aliases and nesting within bounds, and end at some 5,000 services.
pub(super) fn yaml(text: &str) -> Result<Assignment, Wrong> {
    let mut field = None;
    let parsed = serde_saphyr::with_deserializer_from_str(text, |deserializer| {
        decode(&mut <dyn Deserializer>::erase(deserializer), &mut field).map_err(serde::de::Error::custom)
    });
    parsed.map_err(|error: serde_saphyr::Error| Wrong::from_message(&error.without_snippet().to_string(), field))
}

/// Written by programs: there are no aliases, so only the number of records needs a limit.
pub(super) fn json(text: &str) -> Result<Assignment, Wrong> {
    let records = text.bytes().filter(|byte| *byte == b'{').count();
    if records > JSON_RECORDS_MAX {
        let what = format!("{records} records; the limit is {JSON_RECORDS_MAX}");
        return Err(Wrong { place: None, field: None, what });
    }
    serde_json::from_slice(text.as_bytes()).map_err(|error| {
        // Tracking the path is slow, so only a second pass does it.
        let mut field = None;
        let _ = decode(&mut <dyn Deserializer>::erase(&mut serde_json::Deserializer::from_str(text)), &mut field);
        let (line, column) = (error.line(), error.column());
        let what = error.to_string();
        let what = what.trim_end_matches(&format!(" at line {line} column {column}")).to_owned();
        Wrong { place: Some((line, column)), field, what }
    })
}
