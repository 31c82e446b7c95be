//! The HTTP/1.1 format towards backends (RFC 9112). httparse does the parsing, and this module decides the framing.

use std::io::{self, Write};
use std::mem::MaybeUninit;

use bytes::{Buf, Bytes};
use http::header::{self, HeaderMap, HeaderName, HeaderValue};
use http::{Method, StatusCode, request};
use hyper::body::Frame;

use super::untidy;
use crate::headers;

const HEADERS_MAX: usize = 200;
/// Informational responses, such as 103, before the final one. They are not forwarded.
const INTERIM_MAX: usize = 16;
/// As many as 64 bits hold.
const CHUNK_DIGITS_MAX: usize = 16;
/// A response head, a chunk's size line, or trailers.
const SECTION_MAX_BYTES: usize = 64 << 10;

pub(super) fn invalid(problem: impl ToString) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, problem.to_string())
}

/// Appends the head of a request. `length` is that of its body, or `None` for a chunked one.
/// The client's own framing headers are never copied, so the backend cannot disagree about where the request ends.
pub(super) fn write_head(out: &mut Vec<u8>, request: &request::Parts, length: Option<u64>) {
    out.extend_from_slice(request.method.as_str().as_bytes());
    out.push(b' ');
    out.extend_from_slice(request.uri.path().as_bytes());
    if let Some(query) = request.uri.query() {
        out.push(b'?');
        out.extend_from_slice(query.as_bytes());
    }
    out.extend_from_slice(b" HTTP/1.1\r\n");
    let mut states_length = matches!(request.method, Method::POST | Method::PUT | Method::PATCH);
    for (name, value) in &request.headers {
        if name == header::CONTENT_LENGTH {
            states_length = true;
            continue;
        }
        // Some old servers know names only in their usual capitalisation.
        let start = out.len();
        out.extend_from_slice(name.as_ref());
        for word in out[start..].split_mut(|byte| *byte == b'-') {
            if let Some(first) = word.first_mut() {
                first.make_ascii_uppercase();
            }
        }
        out.extend_from_slice(b": ");
        out.extend_from_slice(value.as_bytes());
        out.extend_from_slice(b"\r\n");
    }
    match length {
        None => out.extend_from_slice(b"Transfer-Encoding: chunked\r\n"),
        Some(0) if !states_length => {}
        Some(length) => _ = write!(out, "Content-Length: {length}\r\n"),
    }
    out.extend_from_slice(b"\r\n");
}

/// The position in a response body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Framing {
    Length(u64),
    ChunkSize,
    Chunk(u64),
    ChunkEnd,
    Trailers,
    UntilClose,
}

pub struct Head {
    pub status: StatusCode,
    pub headers: HeaderMap,
    pub framing: Framing,
    pub is_persistent: bool,
}

/// Takes the head of the final response from `input`, or returns `None` if it is incomplete. `interim` counts the
/// informational responses that were skipped.
pub fn read_final_head(input: &mut Bytes, method: &Method, interim: &mut usize) -> io::Result<Option<Head>> {
    while let Some(head) = read_head(input, method, true)? {
        if !head.status.is_informational() || head.status == StatusCode::SWITCHING_PROTOCOLS {
            return Ok(Some(head));
        }
        *interim += 1;
        if *interim > INTERIM_MAX {
            return Err(invalid("too many informational responses"));
        }
    }
    Ok(None)
}

/// Takes a response head from `input`, or returns `None` if it is incomplete.
fn read_head(input: &mut Bytes, method: &Method, may_repair: bool) -> io::Result<Option<Head>> {
    let mut lines = [const { MaybeUninit::uninit() }; HEADERS_MAX];
    let mut response = httparse::Response::new(&mut []);
    let parsed = httparse::ParserConfig::default().parse_response_with_uninit_headers(&mut response, input, &mut lines);
    if may_repair && matches!(parsed, Err(httparse::Error::HeaderName | httparse::Error::Status)) {
        return read_untidy_head(input, method);
    }
    let httparse::Status::Complete(head_bytes) = parsed.map_err(invalid)? else { return incomplete(input) };
    let status = StatusCode::from_u16(response.code.unwrap_or_default()).map_err(invalid)?;
    let mut headers = headers::spare_map();
    headers.reserve(response.headers.len());
    let (mut length, mut is_chunked, mut is_persistent) = (None, false, response.version == Some(1));
    let mut listed = Vec::new();
    for line in &*response.headers {
        let name = HeaderName::from_bytes(line.name.as_bytes()).map_err(invalid)?;
        if name == header::CONTENT_LENGTH {
            let stated = parse_length(line.value)?;
            match length.replace(stated) {
                Some(previous) if previous != stated => return Err(invalid("conflicting Content-Length headers")),
                Some(_) => continue,
                None => {}
            }
        } else if name == header::TRANSFER_ENCODING {
            if std::mem::replace(&mut is_chunked, true) || !line.value.eq_ignore_ascii_case(b"chunked") {
                return Err(invalid("unsupported Transfer-Encoding"));
            }
        } else if name == header::CONNECTION {
            for option in headers::split(line.value).filter(|option| !option.eq_ignore_ascii_case(b"keep-alive")) {
                is_persistent &= !option.eq_ignore_ascii_case(b"close");
                listed.extend(HeaderName::from_bytes(option));
            }
        }
        if !headers::is_hop_by_hop(&name) || is_needed(&name, status) {
            headers.append(name, HeaderValue::from_maybe_shared(input.slice_ref(line.value)).map_err(invalid)?);
        }
    }
    for name in listed.into_iter().filter(|name| name != header::UPGRADE) {
        headers.remove(name);
    }
    let has_body = method != Method::HEAD && !matches!(status.as_u16(), 100..200 | 204 | 304);
    let framing = match (length, is_chunked) {
        (Some(_), true) => return Err(invalid("both Content-Length and Transfer-Encoding")),
        _ if !has_body => Framing::Length(0),
        (Some(length), false) => Framing::Length(length),
        // RFC 9112, section 6.1.
        (None, true) if response.version == Some(0) => {
            return Err(invalid("Transfer-Encoding in an HTTP/1.0 response"));
        }
        (None, true) => Framing::ChunkSize,
        (None, false) => Framing::UntilClose,
    };
    input.advance(head_bytes);
    Ok(Some(Head { status, headers, framing, is_persistent: is_persistent && framing != Framing::UntilClose }))
}

/// The connection is not used again, because its backend may not frame responses as the proxy does.
#[cold]
fn read_untidy_head(input: &mut Bytes, method: &Method) -> io::Result<Option<Head>> {
    let Some((repaired, length)) = untidy::repair(input).map_err(invalid)? else { return incomplete(input) };
    let head = read_head(&mut repaired.into(), method, false)?;
    let head = head.filter(|head| !head.status.is_informational() || head.status == StatusCode::SWITCHING_PROTOCOLS);
    input.advance(length);
    Ok(Some(Head { is_persistent: false, ..head.ok_or_else(|| invalid("a malformed informational response"))? }))
}

/// Whether the status has no meaning without this hop-by-hop header.
fn is_needed(name: &HeaderName, status: StatusCode) -> bool {
    (status == StatusCode::SWITCHING_PROTOCOLS && name == header::UPGRADE)
        || (status == StatusCode::PROXY_AUTHENTICATION_REQUIRED && name == header::PROXY_AUTHENTICATE)
}

fn parse_length(text: &[u8]) -> io::Result<u64> {
    if !(1..=18).contains(&text.len()) || !text.iter().all(u8::is_ascii_digit) {
        return Err(invalid("invalid Content-Length"));
    }
    Ok(text.iter().fold(0, |length, digit| length * 10 + u64::from(digit - b'0')))
}

fn incomplete<T>(input: &[u8]) -> io::Result<Option<T>> {
    if input.len() > SECTION_MAX_BYTES { Err(invalid("the response headers are too large")) } else { Ok(None) }
}

/// httparse accepts a bare LF in chunk extensions and trailers, where other parsers see another end of the body.
fn require_crlf(lines: &[u8]) -> io::Result<()> {
    let is_bare = |(at, byte): (usize, &u8)| *byte == b'\n' && !lines[..at].ends_with(b"\r");
    if lines.iter().enumerate().any(is_bare) {
        return Err(invalid("a line of a chunked body does not end with CRLF"));
    }
    Ok(())
}

impl Framing {
    pub const END: Framing = Framing::Length(0);

    /// Takes the next frame from `input`. `None` means that the body has ended or that more input is needed.
    pub fn read(&mut self, input: &mut Bytes) -> io::Result<Option<Frame<Bytes>>> {
        while !input.is_empty() {
            match *self {
                Framing::Length(0) => break,
                Framing::UntilClose => return Ok(Some(Frame::data(std::mem::take(input)))),
                Framing::Length(left) | Framing::Chunk(left) => {
                    let data = input.split_to(left.min(input.len() as u64) as usize);
                    *self = match (*self, left - data.len() as u64) {
                        (Framing::Length(_), left) => Framing::Length(left),
                        (_, 0) => Framing::ChunkEnd,
                        (_, left) => Framing::Chunk(left),
                    };
                    return Ok(Some(Frame::data(data)));
                }
                Framing::ChunkSize => {
                    // httparse reads a missing size as 0, which would pass a broken body off as complete.
                    match input.iter().take_while(|byte| byte.is_ascii_hexdigit()).count() {
                        0 => return Err(invalid("a chunk has no size")),
                        1..=CHUNK_DIGITS_MAX => {}
                        _ => return Err(invalid("a chunk size has too many digits")),
                    }
                    let parsed = httparse::parse_chunk_size(input).map_err(invalid)?;
                    let httparse::Status::Complete((line_bytes, size)) = parsed else { return incomplete(input) };
                    require_crlf(&input[..line_bytes])?;
                    input.advance(line_bytes);
                    *self = if size == 0 { Framing::Trailers } else { Framing::Chunk(size) };
                }
                Framing::ChunkEnd if input.len() < 2 => break,
                Framing::ChunkEnd if input.split_to(2) == b"\r\n"[..] => *self = Framing::ChunkSize,
                Framing::ChunkEnd => return Err(invalid("a chunk is longer than its stated size")),
                Framing::Trailers => return self.read_trailers(input),
            }
        }
        Ok(None)
    }

    fn read_trailers(&mut self, input: &mut Bytes) -> io::Result<Option<Frame<Bytes>>> {
        let mut lines = [httparse::EMPTY_HEADER; 32];
        let parsed = httparse::parse_headers(input, &mut lines).map_err(invalid)?;
        let httparse::Status::Complete((section_bytes, lines)) = parsed else { return incomplete(input) };
        require_crlf(&input[..section_bytes])?;
        let mut trailers = HeaderMap::new();
        for line in lines {
            let name = HeaderName::from_bytes(line.name.as_bytes()).map_err(invalid)?;
            if !headers::is_hop_by_hop(&name) {
                trailers.append(name, HeaderValue::from_bytes(line.value).map_err(invalid)?);
            }
        }
        input.advance(section_bytes);
        *self = Framing::END;
        Ok((!trailers.is_empty()).then(|| Frame::trailers(trailers)))
    }
}

#[cfg(test)]
mod proxy_wire {
    use super::*;

    #[test]
    fn a_chunked_body_is_decoded_wherever_the_reads_end() {
        let wire = b"3;x=y\r\nabc\r\nA\r\n0123456789\r\n0\r\nSum: 7\r\n\r\n";
        for size in 1..=wire.len() {
            let (mut framing, mut input, mut body, mut trailers) = (Framing::ChunkSize, Bytes::new(), vec![], None);
            for piece in wire.chunks(size) {
                input = [&input[..], piece].concat().into();
                while let Some(frame) = framing.read(&mut input).unwrap() {
                    match frame.into_data() {
                        Ok(data) => body.extend(data),
                        Err(frame) => trailers = frame.into_trailers().ok(),
                    }
                }
            }
            assert_eq!((framing, &body[..], input.len()), (Framing::END, &b"abc0123456789"[..], 0), "size {size}");
            assert_eq!(trailers.unwrap()["sum"], "7");
        }
    }

    #[test]
    fn a_response_with_ambiguous_framing_is_an_error() {
        for lines in [
            "Content-Length: 1\r\nContent-Length: 2",
            "Content-Length: +1",
            "Content-Length: 1\r\nTransfer-Encoding: chunked",
            "Transfer-Encoding: gzip, chunked",
            "Content-Length : 1",
            "Content-Length: 1\r\nTransfer-Encoding\t: chunked",
            "Transfer-Encoding:\r\n chunked",
            " Content-Length: 1",
        ] {
            let mut input = Bytes::from(format!("HTTP/1.1 200 OK\r\n{lines}\r\n\r\n"));
            assert!(read_head(&mut input, &Method::GET, true).is_err(), "{lines}");
        }
    }
}
