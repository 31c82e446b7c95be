//! Follows the requests in the bytes of an HTTP/1 client, for two things that hyper leaves no other way to do.
//!
//! hyper hides `Content-Length` if a request also has `Transfer-Encoding`, so that conflict can only be seen here. And
//! it rejects some characters in a request target that clients send and backends accept, so those are percent-encoded
//! first. hyper alone decides what is valid and where a request ends.

use std::io::Write;

use memchr::memchr;

const LENGTH: &[u8] = b"content-length:";
const CODING: &[u8] = b"transfer-encoding:";
const UPGRADE: &[u8] = b"upgrade:";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Position {
    #[default]
    Method,
    Path,
    Query,
    LineStart,
    /// The line can still be a header of interest, and this many bytes of its name have been seen.
    Name(&'static [u8], usize),
    LengthValue,
    RestOfLine,
    /// The line feed of the empty line.
    HeadEnd,
    Body(u64),
    ChunkSize(u64),
    /// The rest of the line before this much chunk data. 0 is the last chunk.
    ChunkLine(u64),
    /// The data of a chunk and its line end.
    Chunk(u64),
    /// The length of the line so far.
    Trailer(u64),
    /// A chunked body has a line that parsers read differently. Nothing more is changed.
    Lost,
}

#[derive(Debug, Default)]
pub(crate) struct Scan {
    position: Position,
    length: Option<u64>,
    is_chunked: bool,
    follows_cr: bool,
    /// A request has asked for another protocol, so what follows it may not be HTTP. The owner resets this.
    pub may_be_upgraded: bool,
    /// A request has had both `Content-Length` and `Transfer-Encoding`.
    pub has_conflict: bool,
}

impl Scan {
    /// Returns the bytes that replace `bytes`, if a target in them needs encoding.
    pub(crate) fn advance(&mut self, bytes: &[u8]) -> Option<Vec<u8>> {
        let (mut at, mut copied, mut output) = (0, 0, Vec::new());
        while at < bytes.len() {
            let (before, count) = (self.position, self.step(&bytes[at..]));
            let piece = &bytes[at..at + count];
            if matches!(before, Position::Path | Position::Query)
                && piece.iter().any(|byte| is_rejected(*byte, before, true))
                && !self.may_be_upgraded
            {
                output.extend_from_slice(&bytes[copied..at]);
                encode(piece, before, &mut output);
                copied = at + count;
            }
            at += count;
        }
        (copied > 0).then(|| [&output, &bytes[copied..]].concat())
    }

    /// Moves to the next position, and returns the number of bytes that belong to the current one.
    fn step(&mut self, bytes: &[u8]) -> usize {
        let until = |found: Option<usize>, next, same| found.map_or((same, bytes.len()), |at| (next, at + 1));
        let skip = |left: u64, same: fn(u64) -> Position, next| match left.checked_sub(bytes.len() as u64) {
            Some(left @ 1..) => (same(left), bytes.len()),
            _ => (next, left as usize),
        };
        let (position, count) = match (self.position, bytes[0]) {
            (Position::Method, _) => until(bytes.iter().position(|byte| *byte == b' '), Position::Path, self.position),
            (Position::Path, _) => match bytes.iter().position(|byte| matches!(byte, b' ' | b'?')) {
                Some(at) if bytes[at] == b'?' => (Position::Query, at + 1),
                found => until(found, Position::RestOfLine, self.position),
            },
            (Position::Query, _) => until(memchr(b' ', bytes), Position::RestOfLine, self.position),
            (Position::RestOfLine, _) => until(memchr(b'\n', bytes), Position::LineStart, self.position),
            (Position::LineStart, b'\r') => (Position::HeadEnd, 1),
            (Position::LineStart, b'\n') | (Position::HeadEnd, _) => (self.end_head(), 1),
            (Position::LineStart, byte) => {
                let name = [LENGTH, CODING, UPGRADE].into_iter().find(|name| name[0] == byte.to_ascii_lowercase());
                (name.map_or(Position::RestOfLine, |name| Position::Name(name, 1)), 1)
            }
            (Position::Name(name, at), byte) if name[at] != byte.to_ascii_lowercase() => (Position::RestOfLine, 0),
            (Position::Name(name, _), b':') => (self.start_value(name), 1),
            (Position::Name(name, at), _) => (Position::Name(name, at + 1), 1),
            (Position::LengthValue, b'\n') => (Position::LineStart, 1),
            (Position::LengthValue, byte) => {
                self.length = self.length.map(|length| with_digit(length, byte, 10).unwrap_or(length));
                (Position::LengthValue, 1)
            }
            (Position::Body(left), _) => skip(left, Position::Body, Position::Method),
            (Position::Chunk(left), _) => skip(left, Position::Chunk, Position::ChunkSize(0)),
            (Position::ChunkSize(size), byte) => {
                with_digit(size, byte, 16).map_or((Position::ChunkLine(size), 0), |size| (Position::ChunkSize(size), 1))
            }
            (Position::ChunkLine(_) | Position::Trailer(_), byte) => (self.chunked_line(byte), 1),
            (Position::Lost, _) => (Position::Lost, bytes.len()),
        };
        self.position = position;
        count
    }

    fn start_value(&mut self, name: &[u8]) -> Position {
        if name == LENGTH {
            self.length = Some(0);
            return Position::LengthValue;
        }
        self.is_chunked |= name == CODING;
        self.may_be_upgraded |= name == UPGRADE;
        Position::RestOfLine
    }

    fn end_head(&mut self) -> Position {
        let (length, is_chunked) = (self.length.take(), std::mem::take(&mut self.is_chunked));
        self.has_conflict |= length.is_some() && is_chunked;
        if is_chunked { Position::ChunkSize(0) } else { Position::Body(length.unwrap_or(0)) }
    }

    fn chunked_line(&mut self, byte: u8) -> Position {
        let follows_cr = std::mem::replace(&mut self.follows_cr, byte == b'\r');
        match (self.position, byte) {
            _ if follows_cr != (byte == b'\n') => Position::Lost,
            (Position::Trailer(1), b'\n') => Position::Method,
            (Position::ChunkLine(0) | Position::Trailer(_), b'\n') => Position::Trailer(0),
            (Position::ChunkLine(size), b'\n') => Position::Chunk(size.saturating_add(2)),
            (Position::Trailer(length), _) => Position::Trailer(length + 1),
            (same, _) => same,
        }
    }
}

/// `None` if `byte` is not a digit.
fn with_digit(number: u64, byte: u8, radix: u32) -> Option<u64> {
    Some(number.saturating_mul(radix.into()).saturating_add(char::from(byte).to_digit(radix)?.into()))
}

fn is_rejected(byte: u8, part: Position, rejects_non_ascii: bool) -> bool {
    match byte {
        b'<' | b'>' => true,
        b'"' => part == Position::Query,
        b'`' => part == Position::Path,
        _ => rejects_non_ascii && !byte.is_ascii(),
    }
}

#[cold]
fn encode(piece: &[u8], part: Position, output: &mut Vec<u8>) {
    let is_invalid = str::from_utf8(piece).is_err();
    for &byte in piece {
        if is_rejected(byte, part, is_invalid) {
            let _ = write!(output, "%{byte:02X}");
        } else {
            output.push(byte);
        }
    }
}

#[cfg(test)]
mod proxy_head_scan {
    use super::*;

    /// The result for every size of reads, which must not matter.
    fn scanned(text: &[u8]) -> (String, bool) {
        let with = |size| {
            let mut scan = Scan::default();
            let pieces = text.chunks(size).flat_map(|piece| scan.advance(piece).unwrap_or_else(|| piece.to_vec()));
            (String::from_utf8(pieces.collect()).unwrap(), scan.has_conflict)
        };
        (1..text.len()).for_each(|size| assert_eq!(with(size), with(text.len()), "pieces of {size}"));
        with(text.len())
    }

    #[test]
    fn content_length_is_found_only_as_a_header_name_wherever_the_reads_end() {
        for (head, expected) in [
            ("\r\nPOST / HTTP/1.1\r\nA: b\r\nCONTENT-length: 1\r\n", true),
            ("POST / HTTP/1.1\nContent\nContent-Length:1\n", true),
            ("POST / HTTP/1.1\r\nX-Content-Length: 1\r\nA: content-length: 1\r\n", false),
            ("POST / HTTP/1.1\r\nContent-Length: 1\r\n\r\nxPOST / HTTP/1.1\r\n", false),
        ] {
            let text = format!("{head}Transfer-Encoding: chunked\r\n\r\nContent-Length: 1\r\n\r\n");
            assert_eq!(scanned(text.as_bytes()), (text, expected));
        }
    }

    #[test]
    fn only_request_targets_are_encoded() {
        let (raw, encoded) = (&b"GET /`<\"?`\">\xe9 HTTP/1.1\r\n\r\n"[..], "GET /%60%3C\"?`%22%3E%E9 HTTP/1.1\r\n\r\n");
        for before in [
            "",
            "GET / HTTP/1.1\r\nA: <\"b\">\r\n\r\n",
            "PUT / HTTP/1.1\r\nContent-Length: 12\r\n\r\nGET /?<> \r\n\n",
            "PUT / HTTP/1.1\nTransfer-Encoding: chunked\n\nC;a=\"b\"\r\nGET /?<> \r\n\n\r\n0\r\nA: <\r\n\r\n",
        ] {
            assert_eq!(scanned(&[before.as_bytes(), raw].concat()).0, format!("{before}{encoded}"));
        }
        for unchanged in [
            "GET / HTTP/1.1\r\nUpgrade: x\r\n\r\nGET /?< HTTP/1.1\r\n",
            "PUT / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\nGET /?< HTTP/1.1\r\n",
        ] {
            assert_eq!(scanned(unchanged.as_bytes()).0, unchanged);
        }
    }
}
