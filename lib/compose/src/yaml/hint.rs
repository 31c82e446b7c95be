//! Advice for the errors of the YAML parser.

/// What usually causes a scanner message.
pub(super) fn hint(info: &str) -> &'static str {
    match info {
        _ if info.contains("mapping values are not allowed") => {
            " (quote a value that holds `: `, and check the indentation)"
        }
        _ if info.contains("simple key") => " (a `:` is missing, or the indentation is wrong)",
        _ if info.contains("unknown anchor") => " (an alias `*name` needs an anchor `&name` before it)",
        _ if info.contains("did not find expected") => " (check the indentation here and in the line above)",
        _ if info.contains("quoted scalar") => " (check that the quote is closed)",
        _ => "",
    }
}

/// Advice for text that was pasted from a web page, if `line` (from 1) or the line before it shows that.
pub(super) fn pasted(text: &str, line: u32) -> Option<&'static str> {
    text.lines().take(line as usize).skip(line.saturating_sub(2) as usize).find_map(|line| {
        if line.starts_with("```") {
            Some(" (remove the Markdown code fence)")
        } else {
            line.contains('\u{A0}').then_some(" (replace the no-break space here or in the line above with a space)")
        }
    })
}
