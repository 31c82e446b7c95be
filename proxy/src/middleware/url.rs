//! The middlewares that work on the URL: redirects and changes of the path.

use http::header::{self, HeaderName, HeaderValue};
use http::uri::PathAndQuery;
use http::{Method, Response, StatusCode, request};
use regex::bytes::Regex;
use remuda_routes::path;

use crate::backend::{Payload, plain};
use crate::exchange::Origin;
use crate::headers::{FORWARDED_PREFIX, FORWARDED_PROTO};

static REPLACED_PATH: HeaderName = HeaderName::from_static("x-replaced-path");

pub(crate) enum Rewrite {
    /// Each prefix decoded, and as it was written.
    StripPrefix(Vec<(Vec<u8>, HeaderValue)>),
    StripPrefixRegex(Vec<Regex>),
    AddPrefix(String),
    Replace(String),
    ReplaceRegex(Box<Regex>, String),
}

/// Replaces the path and keeps the query.
pub(crate) fn set_path(request: &mut request::Parts, path: &str) -> Option<()> {
    let target = request.uri.query().map_or_else(|| path.to_owned(), |query| format!("{path}?{query}"));
    request.uri = PathAndQuery::try_from(target).ok()?.into();
    Some(())
}

/// The scheme, authority and target that the client used. A trusted proxy may have changed the scheme.
pub(super) fn url(request: &request::Parts) -> (&str, &str, &str) {
    let is_secure = request.headers.get(&FORWARDED_PROTO).is_some_and(|scheme| scheme == "https" || scheme == "wss");
    let scheme = if is_secure { "https" } else { "http" };
    let host = request.headers.get(header::HOST).and_then(|value| value.to_str().ok()).unwrap_or_default();
    (scheme, host, request.uri.path_and_query().map_or("/", PathAndQuery::as_str))
}

pub(super) fn redirect_scheme(
    request: &request::Parts,
    wanted: &str,
    port: Option<u16>,
    permanent: bool,
    origin: &dyn Origin,
) -> Option<Response<Payload>> {
    let settings = origin.settings();
    let (scheme, authority, target) = url(request);
    let default_port = if wanted == "https" { 443 } else { 80 };
    let split = authority.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
    let (host, current_port) = split.unwrap_or((authority.trim_end_matches(':'), default_port));
    let inner_port = port.unwrap_or(default_port);
    let outer_port = settings.outer_ports.get(&inner_port).copied().unwrap_or(inner_port);
    // A client that names no port may have reached the wanted one through a load balancer.
    let is_mapped = split.is_none()
        && settings.listeners.contains_key(&inner_port)
        && (origin.entry_point().port == inner_port
            || settings.outer_ports.contains_key(&inner_port)
            || settings.trusted_proxies.iter().any(|network| network.contains(origin.peer())));
    if scheme == wanted && (port.is_none() || is_mapped || [inner_port, outer_port].contains(&current_port)) {
        return None;
    }
    let port = if outer_port == default_port { String::new() } else { format!(":{outer_port}") };
    Some(redirect(request, format!("{wanted}://{host}{port}{target}").as_bytes(), permanent))
}

pub(super) fn redirect_regex(
    request: &request::Parts,
    regex: &Regex,
    replacement: &str,
    permanent: bool,
) -> Option<Response<Payload>> {
    let (scheme, authority, target) = url(request);
    let url = format!("{scheme}://{authority}{target}");
    let location = regex.replace(url.as_bytes(), replacement.as_bytes());
    (*location != *url.as_bytes()).then(|| redirect(request, &location, permanent))
}

fn redirect(request: &request::Parts, location: &[u8], permanent: bool) -> Response<Payload> {
    let Ok(location) = HeaderValue::from_bytes(location) else { return plain(StatusCode::BAD_REQUEST) };
    // After 301 and 302, clients may change the method to GET.
    let mut response = plain(match (permanent, matches!(request.method, Method::GET | Method::HEAD)) {
        (true, true) => StatusCode::MOVED_PERMANENTLY,
        (true, false) => StatusCode::PERMANENT_REDIRECT,
        (false, true) => StatusCode::FOUND,
        (false, false) => StatusCode::TEMPORARY_REDIRECT,
    });
    response.headers_mut().insert(header::LOCATION, location);
    response
}

impl Rewrite {
    /// Returns `None` if the new path would have a dot segment, as stripping `/api` from `/api../admin` does.
    pub(super) fn apply(&self, request: &mut request::Parts) -> Option<()> {
        let (current, headers) = (request.uri.path(), &mut request.headers);
        let mut stripped = |rest: &str, prefix: HeaderValue| {
            headers.append(&FORWARDED_PREFIX, prefix);
            format!("/{}", rest.trim_start_matches('/'))
        };
        let new = match self {
            Rewrite::StripPrefix(prefixes) => {
                let strip = |(prefix, value): &(Vec<u8>, HeaderValue)| {
                    Some((path::strip_prefix(current, prefix)?, value.clone()))
                };
                let Some((rest, value)) = prefixes.iter().find_map(strip) else { return Some(()) };
                stripped(rest, value)
            }
            Rewrite::StripPrefixRegex(regexes) => {
                let decoded = path::normalize_with(current, true).ok()?.decoded;
                let mut found = regexes.iter().filter_map(|regex| regex.find(&decoded)).map(|found| found.as_bytes());
                let Some(prefix) = found.find(|found| !found.is_empty() && decoded.starts_with(found)) else {
                    return Some(());
                };
                stripped(path::strip_prefix(current, prefix)?, HeaderValue::from_bytes(prefix).ok()?)
            }
            Rewrite::AddPrefix(prefix) => format!("{prefix}{current}"),
            Rewrite::Replace(path) => path.clone(),
            Rewrite::ReplaceRegex(regex, _) if !regex.is_match(current.as_bytes()) => return Some(()),
            Rewrite::ReplaceRegex(regex, replacement) => {
                let new = path::encode(&regex.replace_all(current.as_bytes(), replacement.as_bytes()));
                // Some backends read what follows a leading `//` as a host.
                Some(new).filter(|new| !new.contains("//") || current.contains("//"))?
            }
        };
        if matches!(self, Rewrite::Replace(_) | Rewrite::ReplaceRegex(..)) {
            headers.insert(&REPLACED_PATH, current.as_bytes().try_into().ok()?);
        }
        path::is_resolved(&new).then(|| set_path(request, &new))?
    }
}
