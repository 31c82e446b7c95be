//! The middlewares of a route, compiled once and applied to each request and response.

mod auth;
mod compress;
mod rate_limit;
mod url;

use std::collections::BTreeMap;
use std::error::Error;
use std::net::IpAddr;

use http::header::{self, HeaderMap, HeaderName, HeaderValue};
use http::{Response, StatusCode, request};
use ipnetwork::IpNetwork;
use regex::bytes::Regex;
use remuda_routes::{Middleware, path, pattern};

use self::auth::{BasicAuth, Denial};
use self::compress::Compress;
pub(crate) use self::compress::Encoder;
use self::rate_limit::RateLimit;
pub(crate) use self::url::set_path;
use crate::backend::{Payload, plain};
use crate::headers;

type Edits = Box<[(HeaderName, HeaderValue)]>;

pub(crate) enum Step {
    RedirectScheme { scheme: Box<str>, port: Option<u16>, permanent: bool },
    RedirectRegex { regex: Box<Regex>, replacement: Box<str>, permanent: bool },
    StripPrefix(Vec<(Vec<u8>, HeaderValue)>),
    BasicAuth(Box<BasicAuth>),
    Headers { request: Edits, response: Edits },
    Compress(Compress),
    RateLimit(Box<RateLimit>),
    IpAllowList(Vec<IpNetwork>),
}

impl Step {
    /// `middleware` must have passed [`Middleware::validate`].
    pub(crate) fn new(middleware: Middleware) -> Result<Step, Box<dyn Error>> {
        Ok(match middleware {
            Middleware::RedirectScheme { scheme, port, permanent } => {
                Step::RedirectScheme { scheme: scheme.into(), port, permanent }
            }
            Middleware::RedirectRegex { regex, replacement, permanent } => {
                let regex = pattern::compile(&regex)?.into();
                Step::RedirectRegex { regex, replacement: replacement.into(), permanent }
            }
            Middleware::StripPrefix { prefixes } => {
                let mut compiled = Vec::new();
                for prefix in prefixes {
                    compiled.push((path::decode_literal(&prefix)?, prefix.try_into()?));
                }
                Step::StripPrefix(compiled)
            }
            Middleware::BasicAuth { users, realm, remove_header, user_header } => {
                Step::BasicAuth(BasicAuth::new(&users, realm.as_deref(), remove_header, user_header.as_deref())?.into())
            }
            Middleware::Headers(headers) => {
                Step::Headers { request: edits(headers.request)?, response: edits(headers.response)? }
            }
            Middleware::Compress { min_bytes, excluded_content_types } => {
                Step::Compress(Compress { min_bytes, excluded_content_types })
            }
            Middleware::RateLimit { average, period_ms, burst } => {
                Step::RateLimit(RateLimit::new(average, period_ms, burst).into())
            }
            Middleware::IpAllowList { ranges } => Step::IpAllowList(ranges),
            other => return Err(format!("{} is not supported", other.kind()).into()),
        })
    }

    /// Returns a response if the request must go no further.
    pub(crate) async fn on_request(&self, request: &mut request::Parts, client: IpAddr) -> Option<Response<Payload>> {
        match self {
            Step::RedirectScheme { scheme, port, permanent } => {
                url::redirect_scheme(request, scheme, *port, *permanent)
            }
            Step::RedirectRegex { regex, replacement, permanent } => {
                url::redirect_regex(request, regex, replacement, *permanent)
            }
            Step::StripPrefix(prefixes) => {
                url::strip_prefix(request, prefixes).is_none().then(|| plain(StatusCode::BAD_REQUEST))
            }
            Step::BasicAuth(auth) => Some(match Box::pin(auth.admit(&mut request.headers)).await.err()? {
                Denial::Unauthorized => {
                    with(StatusCode::UNAUTHORIZED, header::WWW_AUTHENTICATE, auth.challenge.clone())
                }
                Denial::Busy => with(StatusCode::SERVICE_UNAVAILABLE, header::RETRY_AFTER, 10_u64.into()),
            }),
            Step::Headers { request: edits, .. } => {
                let is_edited =
                    |name: &HeaderName| edits.iter().any(|(of, _)| headers::is_alias(name.as_ref(), of.as_ref()));
                headers::remove_where(&mut request.headers, is_edited);
                apply(edits, &mut request.headers);
                None
            }
            Step::Compress(_) => None,
            Step::RateLimit(limit) => {
                let wait_seconds = limit.admit(client, remuda_sys::clock::boot_ns()).err()?;
                Some(with(StatusCode::TOO_MANY_REQUESTS, header::RETRY_AFTER, wait_seconds.into()))
            }
            Step::IpAllowList(ranges) => {
                (!ranges.iter().any(|range| range.contains(client))).then(|| plain(StatusCode::FORBIDDEN))
            }
        }
    }

    /// Returns an encoder if the body must pass through one.
    pub(crate) fn on_response(&self, response: &mut Response<Payload>, request: &HeaderMap) -> Option<Box<Encoder>> {
        match self {
            Step::Headers { response: edits, .. } => apply(edits, response.headers_mut()),
            Step::Compress(compress) => return compress.start(response, compress::accepts_gzip(request)),
            _ => {}
        }
        None
    }
}

fn edits(headers: BTreeMap<String, String>) -> Result<Edits, http::Error> {
    headers.into_iter().map(|(name, value)| Ok((name.try_into()?, value.try_into()?))).collect()
}

fn apply(edits: &Edits, headers: &mut HeaderMap) {
    for (name, value) in edits {
        if value.is_empty() {
            headers.remove(name);
        } else {
            headers.insert(name, value.clone());
        }
    }
}

fn with(status: StatusCode, name: HeaderName, value: HeaderValue) -> Response<Payload> {
    let mut response = plain(status);
    response.headers_mut().insert(name, value);
    response
}
