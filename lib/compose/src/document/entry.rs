//! Finds the `catalog:` block of a Rancher file without parsing the file, whose other parts may be a Go template.

use std::ops::Range;

/// The bytes of the top-level block `catalog:` or `.catalog:`, with its key.
pub(crate) fn catalog_block(text: &str) -> Option<Range<usize>> {
    let (mut start, mut offset) = (None, 0);
    for line in text.split_inclusive('\n') {
        let key = line.split_once(':').map(|(key, _)| key.trim_start_matches('\u{feff}').trim_end());
        match start {
            None if matches!(key, Some("catalog" | ".catalog")) => start = Some(offset),
            Some(start) if !line.starts_with([' ', '\t', '\r', '\n', '#']) => return Some(start..offset),
            _ => {}
        }
        offset += line.len();
    }
    Some(start?..offset)
}
