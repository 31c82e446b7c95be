//! `stop_signal`: names of signals, with or without `SIG`, or their numbers.

use remuda_api::names::signal as parse;

use crate::document::field::Field;
use crate::document::report::Report;

/// The signal's name, `SIG` in front.
pub(crate) fn read(field: &Field, report: &mut Report) -> Option<String> {
    let expected = "a signal such as `SIGTERM` or `SIGQUIT`";
    let signal = parse(field.text(expected, report)?);
    if signal.is_none() {
        field.expected(expected, report);
    }
    signal
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signals_are_known_by_name_and_number() {
        for (text, name) in
            [("SIGTERM", "SIGTERM"), ("term", "SIGTERM"), ("15", "SIGTERM"), ("SIGRTMIN+3", "SIGRTMIN+3")]
        {
            assert_eq!(parse(text).as_deref(), Some(name), "{text}");
        }
        for text in ["", "0", "99", "SIGNOPE", "RTMIN+31", "RTMAX+1", "-9"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
