//! The stream of YAML events, with the syntax that Docker's YAML reader accepts.
//!
//! Docker accepts two things that the parser rejects: a comment without a space before it (`"80:80"#http`), and a lone dash
//! in brackets (`[wget, -O, -]`). The text is repaired at such an error and parsing restarts. Repairs change no position.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::ops::ControlFlow;

use granit_parser::{ErrorKind, Event, Parser, ScanError, Span};

/// Most text that is parsed again after repairs, in bytes. Without a limit, the time is quadratic in the file size.
const REPARSED_MAX_BYTES: usize = 2 * 1024 * 1024;

/// Takes the place of a lone dash while the text is parsed.
const DASH_STAND_IN: &str = "_";

/// Passes each event of `text` to `receive`, until the text ends or `receive` breaks.
pub(crate) fn for_each<B>(
    text: &str,
    mut receive: impl FnMut(Event, Span) -> ControlFlow<B>,
) -> Result<Option<B>, ScanError> {
    let mut text = Cow::Borrowed(text);
    let mut dashes = BTreeSet::new();
    let (mut received, mut reparsed_bytes) = (0, 0);
    loop {
        let mut failure = None;
        for item in parser(&text).skip(received) {
            let Ok((mut event, span)) = item else {
                failure = item.err();
                break;
            };
            received += 1;
            if let Event::Scalar { value, .. } = &mut event
                && dashes.contains(&span.start.index())
            {
                *value = Cow::Borrowed("-");
            }
            // A value with a tag begins at the tag, so that errors about the tag point to it.
            let span = Span::new(span.tag_start().unwrap_or(span.start), span.end);
            if let ControlFlow::Break(value) = receive(event, span) {
                return Ok(Some(value));
            }
        }
        let Some(error) = failure else { return Ok(None) };
        let marker = *error.marker();
        let at_bytes = text.char_indices().nth(marker.index()).map_or(text.len(), |(at, _)| at);
        reparsed_bytes += at_bytes;
        let (may_repair, rest) = (reparsed_bytes <= REPARSED_MAX_BYTES, &text[at_bytes..]);
        match error.kind() {
            ErrorKind::CommentNotSeparated if may_repair && rest.starts_with('#') => {
                let comment = rest.split(['\n', '\r']).next().unwrap_or(rest);
                let (end_bytes, blanks) = (at_bytes + comment.len(), " ".repeat(comment.chars().count()));
                text.to_mut().replace_range(at_bytes..end_bytes, &blanks);
            }
            ErrorKind::PlainScalarStartsWithDashFlowIndicator if may_repair && rest.starts_with('-') => {
                text.to_mut().replace_range(at_bytes..=at_bytes, DASH_STAND_IN);
                dashes.insert(marker.index());
            }
            _ => return Err(ScanError::new(marker, error.info())),
        }
    }
}

fn parser(text: &str) -> impl Iterator<Item = Result<(Event<'_>, Span), ScanError>> {
    Parser::new_from_str_with_options(text, granit_parser::options! { emit_comments: false })
}
