//! The files of the web UI, and the responses that serve them. The UI itself is the npm project in `ui/src`.
//!
//! The files contain nothing about the fleet, so they need no login.

mod files;
pub mod headers;
pub mod pages;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use http::header::{ACCEPT, ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_ENCODING, ETAG, IF_NONE_MATCH, VARY};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode};

pub use files::{DIRECTORY_ENV, Files};

const INDEX: &str = "/index.html";
/// The names of these files contain a hash of their content.
const ASSETS: &str = "/assets/";
/// The first segments of the paths that are never a page of the UI.
const RESERVED: [&str; 9] =
    ["v1", "hooks", "peer", "cluster", "metrics", "healthz", "readyz", "openapi.json", "assets"];
/// In `index.html`, it becomes `true` or `false`. The login page then needs no request that fails.
const SIGNED_IN_MARK: &str = "__SIGNED_IN__";

/// The response to a request that matches no API route, or None if it is not for the UI either.
///
/// It blocks while it reads a file from a directory.
pub fn respond(files: &Files, request: &Parts, is_signed_in: bool) -> Option<Response<Bytes>> {
    let (path, headers) = (request.uri.path(), &request.headers);
    if ![Method::GET, Method::HEAD].contains(&request.method) {
        return None;
    }
    if path == "/" || path == INDEX {
        return Some(index(files, is_signed_in));
    }
    let is_reserved = path.split('/').nth(1).is_none_or(|first| RESERVED.contains(&first));
    let is_deep_link = !is_reserved && lists(headers, ACCEPT, "text/html");
    let found = if !is_reserved || path.starts_with(ASSETS) { file(files, path, headers) } else { None };
    found.or_else(|| is_deep_link.then(|| index(files, is_signed_in)))
}

fn index(files: &Files, is_signed_in: bool) -> Response<Bytes> {
    let Some(file) = files.find(INDEX) else { return pages::not_installed(files) };
    let html = String::from_utf8_lossy(&file.plain()).replace(SIGNED_IN_MARK, &is_signed_in.to_string());
    pages::html(StatusCode::OK, html)
}

fn file(files: &Files, path: &str, request: &HeaderMap) -> Option<Response<Bytes>> {
    let file = files.find(path)?;
    let tag = file.digest().map(|digest| format!("W/\"{digest}\""));
    let is_cached = tag.as_ref().is_some_and(|tag| lists(request, IF_NONE_MATCH, tag));
    let gzip = file.gzip().filter(|_| lists(request, ACCEPT_ENCODING, "gzip"));
    let mut response = match is_cached {
        true => headers::response(StatusCode::NOT_MODIFIED, path, Bytes::new()),
        false => headers::response(StatusCode::OK, path, gzip.clone().unwrap_or_else(|| file.plain())),
    };
    let caching = if path.starts_with(ASSETS) { "public, max-age=31536000, immutable" } else { "no-cache" };
    let headers = response.headers_mut();
    headers.insert(CACHE_CONTROL, HeaderValue::from_static(caching));
    headers.insert(VARY, HeaderValue::from_static("Accept-Encoding"));
    if let Some(tag) = tag.and_then(|tag| HeaderValue::from_str(&tag).ok()) {
        headers.insert(ETAG, tag);
    }
    if gzip.is_some() {
        headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
    Some(response)
}

/// Whether a header's comma-separated list has this item, other than with the weight `q=0` (RFC 9110, section 12.4.2).
fn lists(headers: &HeaderMap, name: HeaderName, wanted: &str) -> bool {
    let lines = headers.get_all(name).into_iter().filter_map(|line| line.to_str().ok());
    lines.flat_map(|line| line.split(',')).any(|item| {
        let mut parts = item.split(';').map(str::trim);
        let is_refusal = |part: &str| part.strip_prefix("q=").is_some_and(|q| q.trim_matches(['0', '.']).is_empty());
        parts.next().is_some_and(|first| first.eq_ignore_ascii_case(wanted)) && !parts.any(is_refusal)
    })
}
