//! One question to one upstream, and the answer that belongs to it.
//!
//! The question travels with an id, from a port and in a spelling (upper and lower case at random) that nobody can guess
//! who does not see it. Anything that does not repeat them is counted and passed over while the attempt lasts: garbage in
//! front of the right answer changes nothing. Some upstreams spell the question their own way; as that is all a forger
//! would be lacking, they are asked again over TCP.

use std::io;
use std::net::SocketAddr;

use nix::sys::socket::SockType;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, UdpSocket};

use crate::forward::origin::Origin;
use crate::stats::{Counter, Counters};
use crate::wire::heard::{Heard, rcode};
use crate::wire::message::{HEADER_BYTES, Rcode, add_opt};
use crate::wire::question::Query;

/// One attempt. What is cut is fetched over TCP, however the client came: it is kept for others, and a part of it is more than
/// most resolvers send with that word.
pub(crate) async fn exchange(
    query: &Query<'_>,
    origin: &Origin,
    upstream: SocketAddr,
    counters: &Counters,
) -> io::Result<Heard> {
    let mut asked = outgoing(query, true);
    let mut answer = exchange_udp(&asked, query, origin, upstream, counters).await?;
    if query.edns.is_some() && rcode(&answer) == Rcode::FormErr as u8 {
        asked = outgoing(query, false); // it knows no EDNS (RFC 6891, 7)
        answer = exchange_udp(&asked, query, origin, upstream, counters).await?;
    }
    let said = question(&answer, query).ok_or(io::ErrorKind::InvalidData)?; // or it understood nothing at all
    let is_spelt_as_asked = Some(said) == question(&asked, query);
    if !is_spelt_as_asked || is_cut(&answer) {
        counters.add(if is_spelt_as_asked { Counter::UpstreamCut } else { Counter::UpstreamMisspelt });
        answer = exchange_tcp(&asked, origin, upstream).await?;
        if !answers(&answer, &asked, query) || is_cut(&answer) {
            return Err(io::ErrorKind::InvalidData.into()); // it will never be whole
        }
    }
    Heard::read(answer, query.kind).ok_or(io::ErrorKind::InvalidData.into())
}

async fn exchange_udp(
    asked: &[u8],
    query: &Query<'_>,
    origin: &Origin,
    upstream: SocketAddr,
    counters: &Counters,
) -> io::Result<Vec<u8>> {
    counters.add(Counter::UpstreamQueries);
    let socket = UdpSocket::from_std(origin.socket(upstream, SockType::Datagram).await?.into())?;
    socket.connect(upstream).await?; // the kernel draws the port at random
    socket.send(asked).await?;
    let mut buffer = vec![0; UPSTREAM_BYTES_MAX];
    loop {
        let len_bytes = socket.recv(&mut buffer).await?;
        if answers(&buffer[..len_bytes], asked, query) {
            buffer.truncate(len_bytes);
            return Ok(buffer);
        }
        counters.add(Counter::UpstreamForgeries);
    }
}

async fn exchange_tcp(asked: &[u8], origin: &Origin, upstream: SocketAddr) -> io::Result<Vec<u8>> {
    let socket = TcpSocket::from_std_stream(origin.socket(upstream, SockType::Stream).await?.into());
    let mut stream = socket.connect(upstream).await?;
    let framed = [&(asked.len() as u16).to_be_bytes(), asked].concat();
    stream.write_all(&framed).await?;
    let len_bytes = stream.read_u16().await?;
    // What it says is no reason to hold so much: an upstream may send it byte by byte, to hundreds at once.
    let mut answer = Vec::new();
    let read_bytes = stream.take(len_bytes.into()).read_to_end(&mut answer).await?;
    (read_bytes == usize::from(len_bytes)).then_some(answer).ok_or(io::ErrorKind::UnexpectedEof.into())
}

/// An upstream may ignore the size we ask for; what is larger than this is cut by the socket and so unreadable.
const UPSTREAM_BYTES_MAX: usize = 4096;

/// The client's question with an id and a spelling of ours. Its options stay here: cookies and the like are between the
/// two of us (RFC 7873, 5.1), and an answer made for one client's options could not be kept for others.
fn outgoing(query: &Query, with_edns: bool) -> Vec<u8> {
    const AUTHENTIC: u8 = 0x20; // "tell me whether it is": kept for those who want to know
    const CHECKING_DISABLED: u8 = 0x10;
    let [id_high, id_low] = rand::random();
    let checking = if query.checking_disabled { CHECKING_DISABLED } else { 0 };
    // Always with "recursion desired": many resolvers refuse the others, and what they say is kept for everybody.
    let mut asked = vec![id_high, id_low, 1, AUTHENTIC | checking, 0, 1, 0, 0, 0, 0, 0, 0];
    asked.extend(query.question);
    let chance: [u8; 32] = rand::random(); // a bit for each of a name's 255 bytes
    let name_end = asked.len() - 4;
    for (at, byte) in asked[HEADER_BYTES..name_end].iter_mut().enumerate() {
        if byte.is_ascii_alphabetic() && chance[at / 8 % chance.len()] >> (at % 8) & 1 == 1 {
            *byte ^= 0x20;
        }
    }
    if with_edns {
        add_opt(&mut asked, query);
    }
    asked
}

/// `answer` is a response to what was `asked`, whatever its spelling. A server that does not understand may leave the
/// question out.
fn answers(answer: &[u8], asked: &[u8], query: &Query) -> bool {
    let Some(header) = answer.first_chunk::<HEADER_BYTES>() else { return false };
    let is_response_to_query = header[2] & 0xf8 == 0x80;
    let questions_count = u16::from_be_bytes([header[4], header[5]]);
    let repeats =
        questions_count == 1 && question(answer, query).is_some_and(|said| said.eq_ignore_ascii_case(query.question));
    let complains = questions_count == 0 && rcode(answer) == Rcode::FormErr as u8 && answer.len() == HEADER_BYTES;
    header[..2] == asked[..2] && is_response_to_query && (repeats || complains)
}

/// Where `message` has the question of `query`.
fn question<'m>(message: &'m [u8], query: &Query) -> Option<&'m [u8]> {
    message.get(HEADER_BYTES..HEADER_BYTES + query.question.len())
}

fn is_cut(answer: &[u8]) -> bool {
    answer[2] & 0x02 != 0
}
