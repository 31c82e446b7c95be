//! The parameters of a query, as rules see them.

use crate::path::escaped;

/// The decoded values of the parameter `name`. A parameter without `=` has an empty value. One with an invalid
/// percent-encoding is left out, and so is one with a semicolon, which some servers take for a separator.
pub(crate) fn values<'a>(query: &'a str, name: &'a str) -> impl Iterator<Item = Vec<u8>> + 'a {
    query.split('&').filter(|pair| !pair.contains(';')).filter_map(move |pair| {
        let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
        decode(key).filter(|key| key == name.as_bytes()).and_then(|_| decode(value))
    })
}

fn decode(text: &str) -> Option<Vec<u8>> {
    let (mut decoded, mut rest) = (Vec::with_capacity(text.len()), text.as_bytes());
    while let Some(&first) = rest.first() {
        let (byte, length) = match first {
            b'%' => (escaped(rest)?, 3),
            b'+' => (b' ', 1),
            other => (other, 1),
        };
        decoded.push(byte);
        rest = &rest[length..];
    }
    Some(decoded)
}
