//! One request: check it, find its route, run the middlewares and forward it.

use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use http::header::{self, HeaderValue};
use http::request::Parts;
use http::{Method, Request, Response, StatusCode, Version};
use hyper::body::{Body, Incoming};
use remuda_routes::{Protocol, host_of, path};
use tower::ServiceExt;

use crate::backend::{Payload, Retry, Upload, plain};
use crate::exchange::{Exchange, Origin, Routed};
use crate::forward::forward;
use crate::headers::{self, FORWARDED_FOR, FORWARDED_HOST, FORWARDED_PORT, FORWARDED_PROTO, Hop, REAL_IP};
use crate::log::{Access, shortened};
use crate::metrics::Reason;
use crate::middleware::set_path;
use crate::record::{Client, Record};
use crate::response::ResponseBody;
use crate::stack::Stack;
use crate::table::Table;

const CHALLENGE_PREFIX: &str = "/.well-known/acme-challenge/";

/// Why a request has no route.
enum Unrouted {
    Rejected(StatusCode, Reason, &'static str),
    NotFound,
    /// The connection stays open, because a trusted proxy shares it among its clients.
    Blocked(IpAddr),
    /// The proxy itself has the answer.
    Text(Bytes),
}

fn bad_request(reason: Reason, detail: &'static str) -> Unrouted {
    Unrouted::Rejected(StatusCode::BAD_REQUEST, reason, detail)
}

pub(crate) async fn handle(
    mut record: Record,
    request: Request<Incoming>,
) -> Result<Response<ResponseBody>, Infallible> {
    let (mut request, body) = request.into_parts();
    let is_http1 = request.version < Version::HTTP_2;
    let (mut encoder, mut must_close) = (None, false);
    let mut upload = (!body.is_end_stream()).then(|| {
        let is_grpc = !is_http1 && headers::is_grpc(&request.headers);
        Box::new(Upload::new(body, (!is_grpc).then_some(record.client.shared().limits.stall_timeout), !is_http1))
    });
    let found = find_route(&mut record, &mut request);
    if let Some((upload, original)) = upload.as_mut().zip(record.original_client) {
        upload.watch_blocks(&record.client.shared().blocks, record.client.named(original));
    }
    let mut response = match found {
        // Without middlewares, a request needs no boxed future.
        Ok((routed, Stack::Forward)) => forward(&mut record, &routed, &mut request, upload).await,
        Ok((routed, stack)) => {
            let exchange = Box::new(Exchange { record, routed, request, upload, encoder: None });
            let (exchange, response) = stack.oneshot(exchange).await?;
            Exchange { record, request, encoder, .. } = *exchange;
            response
        }
        Err(unrouted) => {
            must_close = matches!(unrouted, Unrouted::Rejected(..));
            answer(&record, &request, unrouted)
        }
    };
    record.status = response.status().as_u16();
    must_close |= record.client.shared().is_draining.load(Relaxed);
    if is_http1 && must_close && response.status() != StatusCode::SWITCHING_PROTOCOLS {
        response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    }
    if request.method == Method::HEAD {
        (*response.body_mut(), encoder) = (Payload::empty(), None);
    }
    headers::recycle(request.headers);
    Ok(response.map(|payload| ResponseBody { payload, encoder, record }))
}

fn answer(record: &Record, request: &Parts, unrouted: Unrouted) -> Response<Payload> {
    match unrouted {
        Unrouted::Rejected(status, reason, detail) => {
            record.log_error(reason, detail);
            plain(status)
        }
        Unrouted::NotFound => {
            let (entry_point, host, path) = (record.client.entry_point, host_text(request), request.uri.path());
            record.log_error(Reason::NoRoute, &format!("no route on {entry_point} matches {host}{path}"));
            plain(StatusCode::NOT_FOUND)
        }
        Unrouted::Blocked(client) => {
            record.client.log_blocked(client);
            plain(StatusCode::FORBIDDEN)
        }
        Unrouted::Text(text) => plain(StatusCode::OK).map(|_| Payload::Whole(text)),
    }
}

/// Also brings the request into the form that backends receive. The table is not held while the request is served.
fn find_route(record: &mut Record, request: &mut Parts) -> Result<(Routed, Stack), Unrouted> {
    if record.client.shared().health_port == Some(record.client.entry_point.port) {
        return Err(if request.uri.path() == "/healthz" { Unrouted::Text("ok\n".into()) } else { Unrouted::NotFound });
    }
    let table = record.client.shared().table();
    if table.settings.access_log {
        record.access = Some(access(&record.client, request));
    }
    let connection = &*record.client;
    check_framing(connection, request, table.head_max_bytes())?;
    let authority = authority(request)?;
    let host =
        authority.to_str().ok().and_then(host_of).ok_or(bad_request(Reason::BadRequest, "the host is not valid"))?;
    let (hop, client) = set_forwarding_headers(connection, &table, request, &authority);
    if let Some(access) = &mut record.access {
        access.client = Some(client);
    }
    if let Some(blocked) = connection.blocked(client) {
        return Err(Unrouted::Blocked(blocked));
    }
    record.original_client = Some(client);
    let (bad_path, keeps_slashes) =
        (|problem| bad_request(Reason::BadPath, problem), table.settings.keep_repeated_slashes);
    let path = path::normalize_with(request.uri.path(), keeps_slashes).map_err(bad_path)?;
    if let Some(answer) = path.forwarded.strip_prefix(CHALLENGE_PREFIX).and_then(|token| table.challenges.get(token)) {
        return Err(Unrouted::Text(answer.clone().into()));
    }
    let (entry_point, method, headers) = (connection.entry_point, &request.method, &request.headers);
    let query = request.uri.query().unwrap_or_default();
    let asked = remuda_routes::Request { entry_point, host: &host, method, headers, client, query, alpn: &[] };
    let mut found = table.matcher.find(&asked, &path).ok();
    if keeps_slashes && path.forwarded.contains("//") {
        let merged = path::normalize(&path.forwarded).map_err(bad_path)?;
        found = found.filter(|found| table.matcher.find(&asked, &merged) == Ok(*found));
    }
    let found = found.ok_or(bad_path("the path has two readings with different routes"))?;
    let position = found.ok_or(Unrouted::NotFound)?;
    let (route, upstream) = table.target(position).ok_or(Unrouted::NotFound)?.clone();
    if path.forwarded != request.uri.path() {
        let forwarded = path.forwarded.into_owned();
        set_path(request, &forwarded).ok_or(bad_request(Reason::BadPath, "the path is not valid"))?;
    }
    hop.remove(&mut request.headers);
    let stack = route.stack.clone();
    (record.route, record.position) = (Some(route), position);
    Ok((Routed { upstream, client, hop, retry: Retry::default() }, stack))
}

fn host_text(request: &Parts) -> &str {
    let from_header = || request.headers.get(header::HOST)?.to_str().ok();
    request.uri.authority().map(|authority| authority.as_str()).or_else(from_header).unwrap_or_default()
}

fn access(client: &Client, request: &Parts) -> Box<Access> {
    Box::new(Access {
        client: Some(client.peer()),
        protocol: client.entry_point.protocol.as_str(),
        method: shortened(request.method.as_str()).to_owned(),
        host: shortened(host_text(request).rsplit('@').next().unwrap_or_default()).to_owned(),
        path: shortened(request.uri.path()).to_owned(),
        ..Access::default()
    })
}

/// Rejects what hyper accepts and other servers may read differently (RFC 9112, section 6.1).
fn check_framing(client: &Client, request: &Parts, head_max_bytes: usize) -> Result<(), Unrouted> {
    let headers = &request.headers;
    if request.method == Method::CONNECT {
        return Err(Unrouted::Rejected(StatusCode::METHOD_NOT_ALLOWED, Reason::BadRequest, "CONNECT is not supported"));
    }
    if request.version == Version::HTTP_2 {
        let header_bytes: usize = headers.iter().map(|(name, value)| name.as_str().len() + value.len() + 4).sum();
        if header_bytes + request.uri.path_and_query().map_or(0, |target| target.as_str().len()) > head_max_bytes {
            let status = StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE;
            return Err(Unrouted::Rejected(status, Reason::HeadersTooLarge, "the request head is too large"));
        }
        if headers.get_all(header::CONTENT_LENGTH).iter().count() > 1 {
            return Err(bad_request(Reason::ConflictingLength, "several Content-Length headers"));
        }
    } else if headers.contains_key(header::TRANSFER_ENCODING) {
        if client.activity.has_conflicting_length.load(Relaxed) {
            return Err(bad_request(Reason::ConflictingLength, "both Content-Length and Transfer-Encoding"));
        }
        if headers::elements(headers, &header::TRANSFER_ENCODING).count() > 1 {
            return Err(bad_request(Reason::ConflictingLength, "a transfer coding other than chunked"));
        }
    }
    Ok(())
}

/// The one authority of a request. The route and the backend must see the same.
fn authority(request: &Parts) -> Result<HeaderValue, Unrouted> {
    let mut hosts = request.headers.get_all(header::HOST).iter();
    let bad_host = |detail| bad_request(Reason::BadRequest, detail);
    match (request.uri.authority().map(|authority| authority.as_str()), hosts.next(), hosts.next()) {
        (_, _, Some(_)) => Err(bad_host("several Host headers")),
        (Some(target), Some(host), _) if !host.as_bytes().eq_ignore_ascii_case(target.as_bytes()) => {
            Err(bad_host("the Host header differs from the request's authority"))
        }
        (_, Some(host), _) => Ok(host.clone()),
        (Some(target), None, _) => HeaderValue::from_str(target).map_err(|_| bad_host("the host is not valid")),
        (None, None, _) if request.version == Version::HTTP_10 => Ok(HeaderValue::from_static("")),
        (None, None, _) => Err(bad_host("no Host header")),
    }
}

fn set_forwarding_headers(
    client: &Client,
    table: &Table,
    request: &mut Parts,
    authority: &HeaderValue,
) -> (Hop, IpAddr) {
    let (headers, is_trusted) = (&mut request.headers, table.trusts(client.peer()));
    let hop = headers::sanitize(headers, is_trusted);
    if !headers.contains_key(header::HOST) {
        headers.insert(header::HOST, authority.clone());
    }
    headers::remove_own_cookies(headers);
    // HTTP/2 clients may split cookies (RFC 9113, section 8.2.3).
    if request.version == Version::HTTP_2 && headers.get_all(header::COOKIE).iter().count() > 1 {
        headers::join(headers, &header::COOKIE, b"; ", None);
    }
    let is_secure = client.entry_point.protocol == Protocol::Https;
    let scheme = if is_secure {
        const { HeaderValue::from_static("https") }
    } else {
        const { HeaderValue::from_static("http") }
    };
    let scheme = headers.entry(&FORWARDED_PROTO).or_insert(scheme);
    let has_ended_tls = is_trusted && matches!(scheme.as_bytes(), b"https" | b"wss");
    headers.entry(&FORWARDED_HOST).or_insert(authority.clone());
    let port = || headers::forwarded_port(&table.settings, client.entry_point, authority, has_ended_tls);
    headers.entry(&FORWARDED_PORT).or_insert_with(port);
    if !is_trusted {
        headers.insert(&FORWARDED_FOR, client.address_value.clone());
        headers.insert(&REAL_IP, client.address_value.clone());
        return (hop, client.peer());
    }
    let original = headers::original_client(headers, client.peer(), &table.settings.trusted_proxies);
    headers::join(headers, &FORWARDED_FOR, b", ", Some(&client.address_value));
    headers.insert(&REAL_IP, headers::address_value(original));
    (hop, original)
}
