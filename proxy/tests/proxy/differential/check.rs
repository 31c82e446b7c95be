//! Reads the same bytes with our HTTP/1 backend client and with hyper's, and compares the results.
//!
//! The fuzz target `http1_response` includes this file.

use std::cell::{Cell, RefCell};
use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};

use bytes::{Buf, Bytes};
use http::{HeaderMap, Method, Request, StatusCode};
use hyper::body::{Body, Frame};
use hyper::rt::{Read, ReadBufCursor, Write};
use remuda_proxy::wire::{self, Framing};

/// Longer inputs reach the size limits, which differ.
const INPUT_MAX_BYTES: usize = 4096;
/// We reject these on purpose, although hyper finds a reading for some of them.
const STRICTER: [&str; 9] = [
    "invalid Content-Length",
    "conflicting Content-Length headers",
    "both Content-Length and Transfer-Encoding",
    "unsupported Transfer-Encoding",
    "Transfer-Encoding in an HTTP/1.0 response",
    "too many informational responses",
    "too many headers",
    "a chunk size has too many digits",
    "a line of a chunked body does not end with CRLF",
];
const HOP_BY_HOP: [&str; 9] = [
    "connection",
    "http2-settings",
    "keep-alive",
    "proxy-authenticate",
    "proxy-authorization",
    "proxy-connection",
    "te",
    "transfer-encoding",
    "upgrade",
];

/// A complete response.
#[derive(Debug, Default, PartialEq)]
struct Message {
    status: StatusCode,
    headers: HeaderMap,
    body: Vec<u8>,
    trailers: HeaderMap,
    /// Whether the connection could carry another request.
    is_reusable: bool,
}

impl Message {
    fn add(&mut self, frame: Frame<Bytes>) {
        match frame.into_data() {
            Ok(data) => self.body.extend(data),
            Err(frame) => self.trailers = frame.into_trailers().expect("a frame has data or trailers"),
        }
    }

    /// Removes what a proxy does not forward, or states again itself.
    fn end_to_end(mut self) -> Message {
        let lines = self.headers.get_all("connection").iter().map(|line| String::from_utf8_lossy(line.as_bytes()));
        let listed: Vec<String> = lines.map(String::from).collect();
        for name in listed.iter().flat_map(|line| line.split(',')).map(str::trim_ascii).chain(["content-length"]) {
            self.headers.remove(name);
        }
        for name in HOP_BY_HOP {
            self.headers.remove(name);
            self.trailers.remove(name);
        }
        Message { is_reusable: false, ..self }
    }
}

/// The first byte selects the method and the size of our reads. The backend sends the rest and closes the connection.
///
/// Returns whether the response is valid. Panics if the clients disagree.
pub fn compare(input: &[u8]) -> bool {
    let Some((choice, bytes)) = input.split_first().filter(|_| input.len() <= INPUT_MAX_BYTES) else { return false };
    let method = if choice & 0x80 == 0 { Method::GET } else { Method::HEAD };
    let text = format!("{method} {}", bytes.escape_ascii());
    let whole = ours(bytes, &method, INPUT_MAX_BYTES);
    let pieces = ours(bytes, &method, usize::from(choice & 0x7f) + 1);
    assert_eq!(whole.as_ref().ok(), pieces.as_ref().ok(), "the size of the reads matters: {text}");
    match (whole, hypers(bytes, &method, false)) {
        (Ok(ours), Some(theirs)) => {
            assert!(theirs.is_reusable || !ours.is_reusable, "only we would reuse the connection: {text}");
            assert_eq!(ours.end_to_end(), theirs.end_to_end(), "{text}");
            return true;
        }
        // A head that we repair must delimit the body as it does for a lenient hyper, and end the connection's use.
        (Ok(ours), None) => {
            let theirs = hypers(&with_one_space_before_status(bytes), &method, true);
            let theirs = theirs.unwrap_or_else(|| panic!("only we accept {text}, as {ours:?}"));
            assert_eq!((ours.status, ours.body, ours.is_reusable), (theirs.status, theirs.body, false), "{text}");
        }
        (Err(error), Some(_)) => assert!(STRICTER.contains(&&*error.to_string()), "only we reject {text}: {error}"),
        (Err(_), None) => {}
    }
    false
}

/// hyper has no option for this. Only a line that starts a head is changed.
fn with_one_space_before_status(bytes: &[u8]) -> Vec<u8> {
    let (mut output, mut starts_head, mut is_final) = (Vec::new(), true, false);
    for line in bytes.split_inclusive(|byte| *byte == b'\n') {
        let is_empty = matches!(line, b"\n" | b"\r\n");
        match line.split_at_checked("HTTP/1.1 ".len()).filter(|_| starts_head && !is_final) {
            Some((version, rest)) => {
                let status = &rest[rest.iter().take_while(|byte| **byte == b' ').count()..];
                is_final = !status.starts_with(b"1") || status.starts_with(b"101");
                output.extend([version, status].concat());
            }
            None => output.extend(line),
        }
        starts_head = is_empty;
    }
    output
}

fn ours(bytes: &[u8], method: &Method, read_bytes: usize) -> io::Result<Message> {
    let (mut reads, mut input, mut interim) = (bytes.chunks(read_bytes), Bytes::new(), 0);
    let mut fill = |input: &mut Bytes| reads.next().map(|read| *input = [&input[..], read].concat().into()).is_some();
    let head = loop {
        if !fill(&mut input) {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if let Some(head) = wire::read_final_head(&mut input, method, &mut interim)? {
            break head;
        }
    };
    let (mut framing, mut message) =
        (head.framing, Message { status: head.status, headers: head.headers, ..Message::default() });
    while framing != Framing::END {
        match framing.read(&mut input)? {
            Some(frame) => message.add(frame),
            None if framing == Framing::END || fill(&mut input) => {}
            None if framing == Framing::UntilClose => break,
            None => return Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }
    let is_tunnel = head.status == StatusCode::SWITCHING_PROTOCOLS;
    Ok(Message { is_reusable: head.is_persistent && !is_tunnel && input.is_empty() && !fill(&mut input), ..message })
}

/// A backend in memory. It responds once it has a request.
#[derive(Default)]
struct Backend {
    unsent: RefCell<Bytes>,
    has_request: Cell<bool>,
    is_closed: Cell<bool>,
}

impl Read for &Backend {
    fn poll_read(self: Pin<&mut Self>, _: &mut Context<'_>, mut buffer: ReadBufCursor<'_>) -> Poll<io::Result<()>> {
        let mut unsent = self.unsent.borrow_mut();
        if !self.has_request.get() || (unsent.is_empty() && !self.is_closed.get()) {
            return Poll::Pending;
        }
        let count = unsent.len().min(buffer.remaining());
        buffer.put_slice(&unsent[..count]);
        unsent.advance(count);
        Poll::Ready(Ok(()))
    }
}

impl Write for &Backend {
    fn poll_write(self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.has_request.set(true);
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

/// Polls without a runtime. Returns `None` if hyper rejects the response.
fn hypers(bytes: &[u8], method: &Method, is_lenient: bool) -> Option<Message> {
    let backend = Backend { unsent: Bytes::copy_from_slice(bytes).into(), ..Backend::default() };
    let cx = &mut Context::from_waker(Waker::noop());
    let mut builder = hyper::client::conn::http1::Builder::new();
    builder.allow_spaces_after_header_name_in_responses(is_lenient).ignore_invalid_headers_in_responses(is_lenient);
    builder.allow_obsolete_multiline_headers_in_responses(is_lenient);
    let handshake = pin!(builder.max_headers(200).handshake::<_, String>(&backend)).poll(cx);
    let Poll::Ready(Ok((mut sender, connection))) = handshake else { panic!("the handshake needs no I/O") };
    let request = Request::builder().method(method).body(String::new()).expect("a valid request");
    let response = sender.send_request(request);
    let mut reading = pin!(async {
        let (parts, mut body) = response.await.ok()?.into_parts();
        let mut message = Message { status: parts.status, headers: parts.headers, ..Message::default() };
        while let Some(frame) = std::future::poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)).await {
            message.add(frame.ok()?);
        }
        Some(message)
    });
    let mut connection = Some(Box::pin(connection));
    let mut drive = |cx: &mut Context<'_>| drop(connection.take_if(|open| open.as_mut().poll(cx).is_ready()));
    // A round yields at least one frame, and a frame takes at least one line. After that, hyper waits for the end.
    let rounds = bytes.iter().filter(|byte| **byte == b'\n').count() + 4;
    for round in 0..2 * rounds {
        backend.is_closed.set(round >= rounds);
        drive(cx);
        if let Poll::Ready(message) = reading.as_mut().poll(cx) {
            (0..2).for_each(|_| drive(cx));
            return Some(Message { is_reusable: sender.is_ready(), ..message? });
        }
    }
    panic!("hyper does not finish {}", bytes.escape_ascii())
}
