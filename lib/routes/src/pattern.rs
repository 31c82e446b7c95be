//! Regular expressions from labels, compiled within limits.

use regex::bytes::{Regex, RegexBuilder};

const PATTERN_MAX_BYTES: usize = 2048;
/// Bounds the memory of one expression, and of its cache in each thread.
const COMPILED_MAX_BYTES: usize = 256 << 10;

/// Compiles `pattern` with ASCII classes, as Go does. Matching takes linear time.
pub fn compile(pattern: &str) -> Result<Regex, String> {
    build(pattern, false)
}

pub fn compile_ignoring_case(pattern: &str) -> Result<Regex, String> {
    build(pattern, true)
}

pub(crate) fn build(pattern: &str, ignores_case: bool) -> Result<Regex, String> {
    if pattern.len() > PATTERN_MAX_BYTES {
        return Err(format!("a regular expression can have at most {PATTERN_MAX_BYTES} bytes"));
    }
    let mut builder = RegexBuilder::new(pattern);
    builder.unicode(false).case_insensitive(ignores_case);
    builder.size_limit(COMPILED_MAX_BYTES).dfa_size_limit(COMPILED_MAX_BYTES).build().map_err(|error| {
        // The lines before the last one repeat the pattern.
        let error = error.to_string();
        let reason = error.lines().last().unwrap_or_default().trim_start_matches("error: ");
        format!("{pattern:?} is not a valid regular expression: {reason}")
    })
}
