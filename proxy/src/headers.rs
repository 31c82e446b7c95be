//! Headers that belong to one connection, and headers that describe the client.

use std::cell::Cell;
use std::net::IpAddr;

use http::header::{self, HeaderMap, HeaderName, HeaderValue};
use ipnetwork::IpNetwork;
use remuda_routes::{EntryPoint, Protocol, Settings};

pub(crate) static FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
pub(crate) static FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
pub(crate) static FORWARDED_PORT: HeaderName = HeaderName::from_static("x-forwarded-port");
pub(crate) static FORWARDED_PREFIX: HeaderName = HeaderName::from_static("x-forwarded-prefix");
pub(crate) static FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
pub(crate) static REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");

/// How the names of the cookies of Remuda's own web UI start.
const OWN_COOKIE_PREFIX: &[u8] = b"__Host-remuda_";

/// A larger map is freed instead of reused.
const SPARE_MAX_HEADERS: usize = 48;

thread_local! {
    static SPARE: Cell<HeaderMap> = Cell::default();
}

/// Keeps the map of a finished request for the next response. hyper then reuses it for another request, so a busy
/// worker allocates none.
pub(crate) fn recycle(mut headers: HeaderMap) {
    if headers.capacity() <= SPARE_MAX_HEADERS {
        headers.clear();
        SPARE.set(headers);
    }
}

/// An empty map.
pub(crate) fn spare_map() -> HeaderMap {
    SPARE.take()
}

/// The elements of a comma-separated header.
pub(crate) fn elements<'a>(
    headers: &'a HeaderMap,
    name: &HeaderName,
) -> impl DoubleEndedIterator<Item = &'a [u8]> + use<'a> {
    headers.get_all(name).into_iter().flat_map(|line| split(line.as_bytes()))
}

pub(crate) fn split(line: &[u8]) -> impl DoubleEndedIterator<Item = &[u8]> {
    line.split(|byte| *byte == b',').map(<[u8]>::trim_ascii)
}

pub(crate) fn has_element(headers: &HeaderMap, name: &HeaderName, wanted: &str) -> bool {
    elements(headers, name).any(|element| element.eq_ignore_ascii_case(wanted.as_bytes()))
}

/// RFC 9110, section 7.6.1.
pub(crate) fn is_hop_by_hop(name: &HeaderName) -> bool {
    matches!(
        name.as_str(),
        "connection"
            | "http2-settings"
            | "keep-alive"
            | "proxy-authenticate"
            | "proxy-authorization"
            | "proxy-connection"
            | "te"
            | "transfer-encoding"
            | "upgrade"
    )
}

/// Whether CGI and its descendants would give both headers the same variable. Both are in lower case.
pub(crate) fn is_alias(name: &[u8], of: &[u8]) -> bool {
    name.len() == of.len()
        && name.iter().zip(of).all(|(a, b)| a == b || !(a.is_ascii_alphanumeric() || b.is_ascii_alphanumeric()))
}

pub(crate) fn is_forwarding(name: &HeaderName) -> bool {
    let name = name.as_str().as_bytes();
    name == b"forwarded"
        || is_alias(name, b"x-real-ip")
        || name.get(..12).is_some_and(|start| is_alias(start, b"x-forwarded-"))
}

pub(crate) fn remove_where(headers: &mut HeaderMap, is_unwanted: impl Fn(&HeaderName) -> bool) {
    let unwanted: Vec<_> = headers.keys().filter(|name| is_unwanted(name)).cloned().collect();
    for name in unwanted {
        headers.remove(name);
    }
}

/// What the removed headers of a request asked for.
#[derive(Debug, Default)]
pub(crate) struct Hop {
    pub upgrade: Option<HeaderValue>,
    pub accepts_trailers: bool,
    pub expects_continue: bool,
    /// For an authentication server.
    pub proxy_authorization: Option<HeaderValue>,
    /// The request still has headers for [`Hop::remove`].
    is_pending: bool,
}

/// `Expect` is set again if it applies, and CGI programs would take `Proxy` for HTTP_PROXY.
fn ends_here(name: &HeaderName) -> bool {
    is_hop_by_hop(name) || matches!(name.as_str(), "expect" | "proxy")
}

/// Removes the headers of a request that neither rules nor backends may see. Rules do see hop-by-hop headers, with
/// `Connection` reduced to `Upgrade`, so [`Hop::remove`] follows after matching.
pub(crate) fn sanitize(headers: &mut HeaderMap, is_trusted: bool) -> Hop {
    let (mut has_connection, mut is_pending, mut is_forged) = (false, false, false);
    for name in headers.keys() {
        has_connection |= name == header::CONNECTION;
        is_pending |= name != header::CONNECTION && ends_here(name);
        is_forged |= !is_trusted && is_forwarding(name);
    }
    if is_forged {
        remove_where(headers, is_forwarding);
    }
    let hop = if is_pending { Hop::read(headers) } else { Hop::default() };
    if has_connection {
        let wants_upgrade = is_pending && has_element(headers, &header::CONNECTION, "upgrade");
        let listed = elements(headers, &header::CONNECTION).filter(|name| !name.eq_ignore_ascii_case(b"keep-alive"));
        let listed: Vec<_> = listed.filter_map(|name| HeaderName::from_bytes(name).ok()).collect();
        for name in listed.into_iter().filter(|name| !is_forwarding(name) && name != header::UPGRADE) {
            headers.remove(name);
        }
        headers.remove(header::CONNECTION);
        if wants_upgrade {
            headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
        }
    }
    hop
}

/// Removes the cookies of the web UI. A browser sends them to every HTTPS port of a server's name.
pub(crate) fn remove_own_cookies(headers: &mut HeaderMap) {
    fn pairs(headers: &HeaderMap) -> impl Iterator<Item = &[u8]> {
        let lines = headers.get_all(header::COOKIE).into_iter();
        lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b';')).map(<[u8]>::trim_ascii)
    }
    let is_own = |pair: &[u8]| pair.starts_with(OWN_COOKIE_PREFIX);
    if !pairs(headers).any(is_own) {
        return;
    }
    let kept = pairs(headers).filter(|pair| !is_own(pair)).collect::<Vec<_>>().join(&b"; "[..]);
    match HeaderValue::from_bytes(&kept) {
        Ok(value) if !value.is_empty() => headers.insert(header::COOKIE, value),
        _ => headers.remove(header::COOKIE),
    };
}

impl Hop {
    fn read(headers: &HeaderMap) -> Hop {
        // After an upgrade to HTTP/2, the client could send requests that no route has checked.
        let is_http2 = |protocol: &[u8]| {
            let protocol = protocol.to_ascii_lowercase();
            protocol.starts_with(b"h2") || protocol.starts_with(b"http/")
        };
        let upgrade = headers.get(header::UPGRADE).filter(|protocols| {
            has_element(headers, &header::CONNECTION, "upgrade") && !split(protocols.as_bytes()).any(is_http2)
        });
        Hop {
            upgrade: upgrade.cloned(),
            accepts_trailers: has_element(headers, &header::TE, "trailers"),
            expects_continue: has_element(headers, &header::EXPECT, "100-continue"),
            proxy_authorization: headers.get(header::PROXY_AUTHORIZATION).cloned(),
            is_pending: true,
        }
    }

    /// Removes the remaining headers that must not reach a backend.
    pub(crate) fn remove(&self, headers: &mut HeaderMap) {
        if self.is_pending {
            remove_where(headers, ends_here);
        }
    }
}

/// The wanted headers of a request, for a middleware's own request without a body.
pub(crate) fn for_side_request(headers: &HeaderMap, is_wanted: impl Fn(&HeaderName) -> bool) -> HeaderMap {
    let is_copied = |name: &HeaderName| !ends_here(name) && name != header::CONTENT_LENGTH && is_wanted(name);
    headers.iter().filter(|(name, _)| is_copied(name)).map(|(name, value)| (name.clone(), value.clone())).collect()
}

/// The port that the client has connected to. `has_ended_tls` is set if a trusted proxy has received it as HTTPS.
pub(crate) fn forwarded_port(
    settings: &Settings,
    entry_point: EntryPoint,
    authority: &HeaderValue,
    has_ended_tls: bool,
) -> HeaderValue {
    let text = authority.as_bytes();
    let (host, digits) = text.split_at(text.len() - text.iter().rev().take_while(|byte| byte.is_ascii_digit()).count());
    let named = Some(digits).filter(|digits| !digits.is_empty() && host.ends_with(b":"));
    let is_secure = entry_point.protocol == Protocol::Https;
    match (named.and_then(|digits| HeaderValue::from_bytes(digits).ok()), settings.outer_ports.get(&entry_point.port)) {
        (Some(named), _) => named,
        (None, Some(outer)) if is_secure || !has_ended_tls => (*outer).into(),
        _ if is_secure || has_ended_tls => const { HeaderValue::from_static("443") },
        _ => const { HeaderValue::from_static("80") },
    }
}

/// The last address in `X-Forwarded-For` that is not a trusted proxy. Entries before it are the client's own claims.
pub(crate) fn original_client(headers: &HeaderMap, peer: IpAddr, trusted: &[IpNetwork]) -> IpAddr {
    let mut client = peer;
    for element in elements(headers, &FORWARDED_FOR).rev() {
        if !trusted.iter().any(|network| network.contains(client)) {
            break;
        }
        let text = str::from_utf8(element).unwrap_or_default();
        let address = text.parse().or_else(|_| text.parse::<std::net::SocketAddr>().map(|address| address.ip()));
        // An unreadable entry must not give the client the proxy's place on an allow list.
        client = address.map_or(std::net::Ipv4Addr::UNSPECIFIED.into(), |address| address.to_canonical());
    }
    client
}

/// Joins the lines of a header, and then `last`, into one line.
pub(crate) fn join(headers: &mut HeaderMap, name: &HeaderName, separator: &[u8], last: Option<&HeaderValue>) {
    let lines: Vec<_> = headers.get_all(name).iter().chain(last).map(HeaderValue::as_bytes).collect();
    if let Ok(joined) = HeaderValue::from_bytes(&lines.join(separator)) {
        headers.insert(name, joined);
    }
}

pub(crate) fn address_value(address: IpAddr) -> HeaderValue {
    address.to_string().try_into().unwrap_or(HeaderValue::from_static("unknown"))
}

/// Whether the message is gRPC. gRPC-Web is plain HTTP.
pub(crate) fn is_grpc(headers: &HeaderMap) -> bool {
    let rest = headers.get(header::CONTENT_TYPE).and_then(|value| value.as_bytes().strip_prefix(b"application/grpc"));
    rest.is_some_and(|rest| !rest.starts_with(b"-"))
}
