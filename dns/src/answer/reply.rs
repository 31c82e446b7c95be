//! One datagram or TCP message to what goes back: the whole of the DNS for our own names, without a socket.

use std::net::IpAddr;

use crate::answer::why::why;
use crate::answer::{Decision, answer};
use crate::view::{Asker, View};
use crate::wire::message::{HEADER_BYTES, Rcode, TCP_BYTES_MAX, udp_limit_bytes, write, write_refusal};
use crate::wire::options::{Told, cookie_bytes};
use crate::wire::question::{Query, Unread, read};

/// What to do about a message.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "lives on the stack for one query; boxing would allocate for each")]
pub enum Reply<'p> {
    Send {
        bytes: Vec<u8>,
        rcode: Rcode,
        kind: Option<u16>,
        /// `bytes` end with a cookie, of which the server's half is still zero ([`crate::wire::options`]).
        has_cookie: bool,
        /// Another seed would give the same addresses in another order, any of them equally likely.
        is_repeatable: bool,
    },
    /// To be asked of others first; with `alias`, for the name that this one leads to ([`crate::server::chase`]).
    Forward {
        query: Query<'p>,
        alias: Option<String>,
    },
    Drop(Silence),
}

/// Why a message gets no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Silence {
    /// Its source is neither an endpoint of this host nor the host itself.
    UnknownAsker,
    /// A response, or shorter than a header.
    NotAQuery,
    /// Egress policy does not allow its source to reach the DNS server.
    Denied,
}

/// How the message came, and so how large its answer may be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transport {
    Udp,
    Tcp,
}

/// The reply to `packet` from `asker_ip`. The 12-byte header is judged before the name of the asker is looked up,
/// and both before anything else is read.
pub fn reply<'p>(view: &View, asker_ip: IpAddr, packet: &'p [u8], transport: Transport, seed: u64) -> Reply<'p> {
    if packet.len() < HEADER_BYTES {
        return Reply::Drop(Silence::NotAQuery);
    }
    let Some(asker) = view.asker(asker_ip) else { return Reply::Drop(Silence::UnknownAsker) };
    let denied = if transport == Transport::Udp { &view.denied.udp } else { &view.denied.tcp };
    if denied.contains(&asker_ip.to_canonical()) {
        return Reply::Drop(Silence::Denied);
    }
    match read(packet) {
        Ok(query) => reply_to(view, asker, query, transport, seed),
        Err(Unread::Drop) => Reply::Drop(Silence::NotAQuery),
        Err(Unread::Refuse(rcode)) => {
            let bytes = write_refusal(packet, rcode);
            Reply::Send { bytes, rcode, kind: None, has_cookie: false, is_repeatable: false }
        }
    }
}

fn reply_to<'p>(view: &View, asker: &Asker, query: Query<'p>, transport: Transport, seed: u64) -> Reply<'p> {
    let limit_bytes = limit_bytes(&query, transport);
    match answer(view, asker, &query, seed) {
        Decision::Forward => Reply::Forward { query, alias: None },
        Decision::Alias(name) => Reply::Forward { query, alias: Some(name) },
        Decision::Answer(answer) => {
            let bytes = write(&query, &answer, view.generation(), limit_bytes);
            let told = Told { bytes, why: why(view, asker, &query, &answer).into() };
            Reply::Send {
                bytes: told.with_options(&query, view, limit_bytes),
                rcode: answer.rcode,
                kind: Some(query.kind),
                has_cookie: cookie_bytes(&query) > 0,
                is_repeatable: answer.manner.is_only_order(),
            }
        }
    }
}

/// Largest answer this client takes by this way, in bytes; if it sent a cookie, without the one it gets.
pub fn limit_bytes(query: &Query, transport: Transport) -> usize {
    let all = match transport {
        Transport::Udp => udp_limit_bytes(query),
        Transport::Tcp => TCP_BYTES_MAX,
    };
    all - cookie_bytes(query)
}
