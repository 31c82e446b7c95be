//! The header with which a load balancer names its client, in versions 1 and 2 of HAProxy's PROXY protocol.

use std::net::IpAddr;

use ppp::{v1, v2};

const V1_START: &[u8] = b"PROXY ";
const V1_MAX_BYTES: usize = 107;
const V2_START: &[u8] = v2::PROTOCOL_PREFIX;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Header {
    Incomplete,
    Absent,
    /// `client` is `None` for the balancer's own connections, such as health checks.
    Complete {
        length: usize,
        client: Option<IpAddr>,
    },
}

/// Reads the first bytes of a connection. `None` if they start a header that is not valid.
pub(crate) fn parse(start: &[u8]) -> Option<Header> {
    if start.starts_with(V1_START) {
        version_1(start)
    } else if start.starts_with(V2_START) {
        version_2(start)
    } else if V1_START.starts_with(start) || V2_START.starts_with(start) {
        Some(Header::Incomplete)
    } else {
        Some(Header::Absent)
    }
}

/// ppp reports some incomplete lines as invalid, so it gets only a whole one.
fn version_1(start: &[u8]) -> Option<Header> {
    let Some(end) = start.iter().take(V1_MAX_BYTES).position(|byte| *byte == b'\n') else {
        return (start.len() < V1_MAX_BYTES).then_some(Header::Incomplete);
    };
    let line = &start[..=end];
    // The rest of this line must be ignored, but ppp rejects it if it has more than four words.
    let parsed = if line.starts_with(b"PROXY UNKNOWN ") { &b"PROXY UNKNOWN\r\n"[..] } else { line };
    let client = match v1::Header::try_from(parsed).ok()?.addresses {
        v1::Addresses::Unknown => None,
        v1::Addresses::Tcp4(addresses) => Some(addresses.source_address.into()),
        v1::Addresses::Tcp6(addresses) => Some(addresses.source_address.into()),
    };
    line.ends_with(b"\r\n").then_some(Header::Complete { length: line.len(), client })
}

/// Extensions after the addresses are skipped. The length field limits a header to 64 KiB.
fn version_2(start: &[u8]) -> Option<Header> {
    let header = match v2::Header::try_from(start) {
        Ok(header) => header,
        Err(v2::ParseError::Incomplete(_) | v2::ParseError::Partial(..)) => return Some(Header::Incomplete),
        Err(_) => return None,
    };
    let client = match (header.command, header.protocol, header.addresses) {
        (v2::Command::Local, ..)
        | (_, v2::Protocol::Unspecified, v2::Addresses::Unspecified)
        | (_, v2::Protocol::Stream, v2::Addresses::Unix(_)) => None,
        (_, v2::Protocol::Stream, v2::Addresses::IPv4(addresses)) => Some(addresses.source_address.into()),
        (_, v2::Protocol::Stream, v2::Addresses::IPv6(addresses)) => Some(addresses.source_address.into()),
        _ => return None,
    };
    Some(Header::Complete { length: header.len(), client })
}

#[cfg(test)]
mod proxy_protocol_header {
    use super::*;

    #[test]
    fn a_header_is_complete_only_with_its_last_byte() {
        let v2 = |rest: &[u8]| [V2_START, rest].concat();
        let address6 = "2001:db8::1".parse::<std::net::Ipv6Addr>().unwrap().octets();
        for (header, client) in [
            (b"PROXY TCP4 192.0.2.1 192.0.2.2 1 80\r\n".to_vec(), Some("192.0.2.1")),
            (b"PROXY TCP6 2001:db8::1 ::1 1 80\r\n".to_vec(), Some("2001:db8::1")),
            (b"PROXY UNKNOWN\r\n".to_vec(), None),
            (b"PROXY UNKNOWN ::1 ::1 1 80 more\r\n".to_vec(), None),
            (v2(b"\x21\x11\0\x10\xc0\0\x02\x01\xc0\0\x02\x02\0\x01\0\x50\x04\0\x01x"), Some("192.0.2.1")),
            (v2(&[&b"\x21\x21\0\x24"[..], &address6, &[0; 20]].concat()), Some("2001:db8::1")),
            (v2(b"\x20\0\0\0"), None),
        ] {
            assert!((0..header.len()).all(|end| parse(&header[..end]) == Some(Header::Incomplete)));
            let expected = Header::Complete { length: header.len(), client: client.map(|text| text.parse().unwrap()) };
            assert_eq!(parse(&[&header[..], b"GET"].concat()), Some(expected));
        }
        for invalid in [
            b"PROXY TCP4 ::1 ::1 1 80\r\n".to_vec(),
            b"PROXY TCP4 192.0.2.1 192.0.2.2 1 80\n".to_vec(),
            [V1_START, &[b'x'; 200]].concat(),
            v2(b"\x21\x11\0\x04\xc0\0\x02\x01"),
            v2(b"\x31\x11\0\0"),
            v2(b"\x21\x12\0\x0c\xc0\0\x02\x01\xc0\0\x02\x02\0\x01\0\x50"),
        ] {
            assert_eq!(parse(&invalid), None, "{}", invalid.escape_ascii());
        }
        assert_eq!(parse(b"PROP"), Some(Header::Absent));
    }
}
