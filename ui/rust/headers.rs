//! The headers that restrict what a browser does with a response, and the origin check for WebSockets.

use bytes::Bytes;
use http::header::{CONTENT_TYPE, HOST, ORIGIN, UPGRADE};
use http::{HeaderMap, HeaderValue, Response, StatusCode};

/// Nothing inline and nothing from elsewhere. Trusted Types make the browser reject strings in `innerHTML` and the like.
const PAGE_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; \
    font-src 'self'; manifest-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'self'; \
    frame-ancestors 'none'; require-trusted-types-for 'script'";
/// A log or a label that is opened directly must not run as a page of this origin.
const API_POLICY: &str = "default-src 'none'; frame-ancestors 'none'";

/// There is no `Strict-Transport-Security`: it would apply to every port of the host, including published ones.
const PAGE_HEADERS: [(&str, &str); 7] = [
    ("content-security-policy", PAGE_POLICY),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
    ("referrer-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("permissions-policy", "camera=(), microphone=(), geolocation=()"),
];
const API_HEADERS: [(&str, &str); 4] = [
    ("content-security-policy", API_POLICY),
    ("x-content-type-options", "nosniff"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cache-control", "no-store"),
];

/// Adds the headers of an API response, unless the handler has set them.
pub fn protect_api(headers: &mut HeaderMap) {
    add(headers, &API_HEADERS);
}

/// Whether a page of another host or port opens this WebSocket. Clients other than browsers usually send no `Origin`.
pub fn is_foreign_upgrade(headers: &HeaderMap) -> bool {
    let Some(origin) = headers.get(ORIGIN).filter(|_| headers.contains_key(UPGRADE)) else { return false };
    let authority = |text: &str| text.strip_suffix(":443").unwrap_or(text).to_ascii_lowercase();
    let origin = origin.to_str().ok().and_then(|origin| origin.split_once("://")).map(|(_, rest)| authority(rest));
    origin.is_none() || origin != headers.get(HOST).and_then(|host| host.to_str().ok()).map(authority)
}

/// A file of the UI. Its type follows from `path`.
pub(crate) fn response(status: StatusCode, path: &str, body: Bytes) -> Response<Bytes> {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(media_type(path)));
    add(response.headers_mut(), &PAGE_HEADERS);
    response
}

fn add(headers: &mut HeaderMap, all: &[(&'static str, &'static str)]) {
    for (name, value) in all {
        headers.entry(*name).or_insert(HeaderValue::from_static(value));
    }
}

fn media_type(path: &str) -> &'static str {
    match path.rsplit('.').next().unwrap_or_default() {
        "html" => "text/html; charset=utf-8",
        "js" | "mjs" => "text/javascript; charset=utf-8",
        "css" => "text/css; charset=utf-8",
        "txt" => "text/plain; charset=utf-8",
        "json" | "map" => "application/json",
        "webmanifest" => "application/manifest+json",
        "svg" => "image/svg+xml",
        "png" => "image/png",
        "ico" => "image/x-icon",
        "woff2" => "font/woff2",
        _ => "application/octet-stream",
    }
}
