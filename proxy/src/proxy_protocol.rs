//! The header with which a load balancer names its client, in versions 1 and 2 of HAProxy's PROXY protocol.

use std::net::IpAddr;

const V1_START: &[u8] = b"PROXY ";
const V1_MAX_BYTES: usize = 107;
const V2_START: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";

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
    } else if let Some(rest) = start.strip_prefix(V2_START) {
        version_2(rest)
    } else if V1_START.starts_with(start) || V2_START.starts_with(start) {
        Some(Header::Incomplete)
    } else {
        Some(Header::Absent)
    }
}

fn version_1(start: &[u8]) -> Option<Header> {
    let Some(end) = start.iter().take(V1_MAX_BYTES).position(|byte| *byte == b'\n') else {
        return (start.len() < V1_MAX_BYTES).then_some(Header::Incomplete);
    };
    let line = str::from_utf8(&start[V1_START.len()..end]).ok()?.strip_suffix('\r')?;
    let client = match line.split(' ').collect::<Vec<_>>()[..] {
        ["UNKNOWN", ..] => None,
        [family @ ("TCP4" | "TCP6"), source, destination, source_port, destination_port] => {
            destination.parse::<IpAddr>().ok()?;
            source_port.parse::<u16>().and(destination_port.parse::<u16>()).ok()?;
            Some(source.parse::<IpAddr>().ok().filter(|source| source.is_ipv4() == (family == "TCP4"))?)
        }
        _ => return None,
    };
    Some(Header::Complete { length: end + 1, client })
}

/// `rest` follows the signature. Extensions after the addresses are skipped.
fn version_2(rest: &[u8]) -> Option<Header> {
    const LOCAL: u8 = 0x20;
    const PROXY: u8 = 0x21;
    const UNSPECIFIED: u8 = 0x00;
    const TCP4: u8 = 0x11;
    const TCP6: u8 = 0x21;
    const UNIX_STREAM: u8 = 0x31;
    let [command, family, high, low, rest @ ..] = rest else { return Some(Header::Incomplete) };
    let Some(body) = rest.get(..u16::from_be_bytes([*high, *low]).into()) else { return Some(Header::Incomplete) };
    let client = match (*command, *family) {
        (LOCAL, _) | (PROXY, UNSPECIFIED | UNIX_STREAM) => None,
        (PROXY, TCP4) => Some(source::<4>(body)?),
        (PROXY, TCP6) => Some(source::<16>(body)?),
        _ => return None,
    };
    Some(Header::Complete { length: V2_START.len() + 4 + body.len(), client })
}

/// `body` starts with two addresses and two ports.
fn source<const BYTES: usize>(body: &[u8]) -> Option<IpAddr>
where
    IpAddr: From<[u8; BYTES]>,
{
    body.get(..2 * BYTES + 4)?.first_chunk::<BYTES>().copied().map(IpAddr::from)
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
        ] {
            assert_eq!(parse(&invalid), None, "{}", invalid.escape_ascii());
        }
        assert_eq!(parse(b"PROP"), Some(Header::Absent));
    }
}
