//! The name that files give their stack: [`name_in`]. It is asked for before they are read, as `${COMPOSE_PROJECT_NAME}` in
//! them stands for it.

use std::collections::BTreeMap;
use std::ops::ControlFlow::{Break, Continue};

use granit_parser::Event;

use crate::document::limits::{FILE_MAX_BYTES, NESTING_MAX};
use crate::document::sources::SourceFile;
use crate::variables::interpolate;
use crate::yaml::{brackets, events, parse};

/// The top-level `name:` of the last file that has one, its variables replaced from `env`.
///
/// None when there is none, or none that can be read: [`load`](crate::load) says what is wrong with it.
pub fn name_in(files: &[SourceFile], env: &BTreeMap<String, String>) -> Option<String> {
    let written = files.iter().rev().find_map(|file| written_in(&file.text))?;
    let name = interpolate::expand(&written, &|name| env.get(name), FILE_MAX_BYTES).ok()?.text;
    Some(normalised(&name)).filter(|name| !name.is_empty())
}

/// `name` if it is a valid stack name, and otherwise Docker's form of it: lower case, without other characters.
pub(crate) fn normalised(name: &str) -> String {
    let kept: String = name.chars().filter(|c| c.is_ascii_alphanumeric() || "-_".contains(*c)).collect();
    match kept.trim_start_matches(['-', '_']) {
        kept if kept == name || kept.is_empty() => name.to_owned(),
        kept => kept.to_ascii_lowercase(),
    }
}

/// As it stands there. The rest of the file is scanned, not built.
fn written_in(text: &str) -> Option<String> {
    if text.len() > FILE_MAX_BYTES || !text.contains("name") || brackets::first_overfull(text).is_some() {
        return None;
    }
    let (mut depth, mut is_key, mut is_name) = (0, true, false);
    let found = events::for_each(text, |event, _| {
        match event {
            Event::SequenceStart { .. } if depth == 0 => return Break(None),
            Event::MappingStart { .. } | Event::SequenceStart { .. } if depth >= NESTING_MAX => return Break(None),
            Event::MappingStart { .. } | Event::SequenceStart { .. } => {
                depth += 1;
                return Continue(());
            }
            Event::MappingEnd { .. } | Event::SequenceEnd { .. } => depth -= 1,
            Event::Scalar { value: key, .. } if depth == 1 && is_key => is_name = key == "name",
            Event::Scalar { value, style, .. } if depth == 1 && is_name => {
                return Break(Some(value.into_owned()).filter(|value| !parse::is_null(value, style)));
            }
            Event::Scalar { .. } | Event::Alias { .. } => {}
            _ => return Continue(()),
        }
        // A key or a value of the outermost map ends here.
        if depth == 1 {
            is_key = !is_key;
        }
        Continue(())
    });
    found.ok()??
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(texts: &[&str]) -> Option<String> {
        let files: Vec<SourceFile> =
            texts.iter().map(|text| SourceFile { path: "a".into(), text: (*text).into() }).collect();
        name_in(&files, &BTreeMap::from([("TIER".to_owned(), "test".to_owned())]))
    }

    #[test]
    fn the_last_file_that_has_a_name_gives_it() {
        assert_eq!(name(&["services: {web: {name: x, image: name}}\nname: shop"]).as_deref(), Some("shop"));
        assert_eq!(
            name(&["name: a", "{\"x-y\": [{}, name], \"name\": \"b-${TIER}\"}", "services:"]).as_deref(),
            Some("b-test")
        );
        assert_eq!(name(&["x-a: &a name\nx-b: *a\nname: shop"]).as_deref(), Some("shop"));
    }

    #[test]
    fn what_names_nothing_is_left_to_the_loader() {
        for text in ["", "name:", "name: ~", "name: {image: x}", "- name", "name: ${", "name: $NONE", "name: 'a"] {
            assert_eq!(name(&[text]), None, "{text}");
        }
        assert_eq!(name(&[&"[".repeat(100_000)]), None);
    }
}
