//! Path normalisation. A backend must not resolve a path to something that another route protects.

use std::borrow::Cow;

/// The forms of a request's path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Path<'a> {
    /// For the backend: without dot segments and repeated slashes, and with unreserved characters decoded.
    pub forwarded: Cow<'a, str>,
    /// For rules: fully decoded, except for `%2F`.
    pub decoded: Cow<'a, [u8]>,
    /// How some backends read the path, if that differs: `%2F` and `\` separate segments, and `;` starts parameters.
    pub lenient: Option<Vec<u8>>,
}

/// Normalises the path of a request target, without its query (RFC 3986, section 6.2.2).
pub fn normalize(path: &str) -> Result<Path<'_>, &'static str> {
    normalize_with(path, false)
}

/// Like [`normalize`], but repeated slashes stay if `keeps_slashes` is set.
pub fn normalize_with(path: &str, keeps_slashes: bool) -> Result<Path<'_>, &'static str> {
    let bytes = path.as_bytes();
    if bytes.first() != Some(&b'/') {
        return Err("the path does not start with a slash");
    }
    let is_special = |pair: &[u8]| matches!(pair, [b'/', b'/' | b'.'] | [_, b'%' | b'\\' | b';']);
    if !bytes.windows(2).any(is_special) {
        return Ok(Path { forwarded: path.into(), decoded: bytes.into(), lenient: None });
    }
    let is_unreserved = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte);
    let forwarded = resolve(&decode(bytes, is_unreserved)?, keeps_slashes);
    let decoded = decode(&forwarded, |byte| byte != b'/')?;
    let lenient = Some(read_leniently(&forwarded)?).filter(|lenient| *lenient != decoded);
    let forwarded = String::from_utf8(forwarded).map_err(|_| "the path is not valid UTF-8")?;
    Ok(Path { forwarded: forwarded.into(), decoded: decoded.into(), lenient })
}

/// Whether a path that a middleware has built is valid, and has no dot segment in any reading.
pub fn is_resolved(path: &str) -> bool {
    let has_dots = |path: Vec<u8>| path.split(|byte| *byte == b'/').any(|segment| matches!(segment, b"." | b".."));
    normalize(path).is_ok() && !decode(path.as_bytes(), |byte| byte != b'/').is_ok_and(has_dots)
}

/// Makes a path of `text`: starts it with a slash, and percent-encodes what a path cannot contain. `%` stays.
pub fn encode(text: &[u8]) -> String {
    let mut path = String::from(if text.starts_with(b"/") { "" } else { "/" });
    for &byte in text {
        if byte.is_ascii_graphic() && !b"\"#<>?`".contains(&byte) {
            path.push(byte.into());
        } else {
            path += &format!("%{byte:02X}");
        }
    }
    path
}

/// The form of a rule's path that is compared with [`Path::decoded`].
pub fn decode_literal(text: &str) -> Result<Vec<u8>, String> {
    if !text.starts_with('/') || text.contains(char::is_control) {
        return Err(format!("{text:?} is not a valid path: it must start with a slash"));
    }
    decode(text.as_bytes(), |byte| byte != b'/').map_err(|problem| format!("{text:?}: {problem}"))
}

/// The rest of a forwarded path after a prefix from [`decode_literal`], however the path encodes that prefix.
pub fn strip_prefix<'a>(forwarded: &'a str, prefix: &[u8]) -> Option<&'a str> {
    let mut rest = forwarded.as_bytes();
    for expected in prefix {
        let (byte, length) = match escaped(rest) {
            Some(byte) if byte != b'/' => (byte, 3),
            _ => (*rest.first()?, 1),
        };
        if byte != *expected {
            return None;
        }
        rest = &rest[length..];
    }
    forwarded.get(forwarded.len() - rest.len()..)
}

/// The byte that `text` starts with, if it is percent-encoded.
pub(crate) fn escaped(text: &[u8]) -> Option<u8> {
    let [b'%', high, low, ..] = *text else { return None };
    Some((char::from(high).to_digit(16)? << 4 | char::from(low).to_digit(16)?) as u8)
}

fn decode(mut text: &[u8], should_decode: impl Fn(u8) -> bool) -> Result<Vec<u8>, &'static str> {
    let mut decoded = Vec::with_capacity(text.len());
    while let [first, rest @ ..] = text {
        if *first != b'%' {
            decoded.push(*first);
            text = rest;
            continue;
        }
        match escaped(text).ok_or("the path has an invalid percent-encoding")? {
            0 => return Err("the path contains a NUL byte"),
            byte if should_decode(byte) => decoded.push(byte),
            _ => decoded.extend(text[..3].iter().map(u8::to_ascii_uppercase)),
        }
        text = &text[3..];
    }
    Ok(decoded)
}

/// Removes dot segments, and empty segments unless `keeps_slashes` is set. `path` starts with a slash.
fn resolve(path: &[u8], keeps_slashes: bool) -> Vec<u8> {
    let mut resolved = Vec::with_capacity(path.len());
    let mut is_directory = true;
    for segment in path.split(|byte| *byte == b'/').skip(1) {
        is_directory = matches!(segment, b"." | b"..") || (segment.is_empty() && !keeps_slashes);
        if segment == b".." {
            resolved.truncate(resolved.iter().rposition(|byte| *byte == b'/').unwrap_or(0));
        } else if !is_directory {
            resolved.push(b'/');
            resolved.extend_from_slice(segment);
        }
    }
    if is_directory {
        resolved.push(b'/');
    }
    resolved
}

fn read_leniently(forwarded: &[u8]) -> Result<Vec<u8>, &'static str> {
    let mut path = Vec::with_capacity(forwarded.len());
    for segment in decode(forwarded, |_| true)?.split(|byte| matches!(byte, b'/' | b'\\')) {
        let name = segment.split(|byte| *byte == b';').next().unwrap_or_default();
        if name == b".." {
            return Err("the path contains a disguised dot segment");
        }
        path.push(b'/');
        path.extend_from_slice(name);
    }
    Ok(resolve(&path, false))
}
