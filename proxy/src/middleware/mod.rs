//! The middlewares of a route, compiled once and applied to each request and response.

mod auth;
mod buffering;
mod compress;
mod cors;
mod error_pages;
mod forward_auth;
mod in_flight;
mod rate_limit;
mod source;
mod url;

use std::collections::BTreeMap;
use std::error::Error;
use std::net::IpAddr;
use std::ops::ControlFlow;
use std::time::Duration;

use http::header::{self, HeaderMap, HeaderName, HeaderValue};
use http::{Response, StatusCode};
use ipnetwork::IpNetwork;
use regex::bytes::Regex;
use remuda_routes::{Buffering, ErrorPages, IpStrategy, Middleware, Source, path, pattern};

use self::auth::{BasicAuth, Denial};
use self::compress::Compress;
pub(crate) use self::compress::Encoder;
use self::cors::Cors;
use self::forward_auth::ForwardAuth;
use self::in_flight::InFlight;
pub(crate) use self::in_flight::Permit;
use self::rate_limit::RateLimit;
use self::url::Rewrite;
pub(crate) use self::url::set_path;
use crate::backend::{Payload, Retry, plain};
use crate::exchange::Exchange;
use crate::headers;

type Edits = Box<[(HeaderName, HeaderValue)]>;
/// What a step keeps from a request for its response: the cookies of an authentication server.
type Kept = Vec<HeaderValue>;

pub(crate) enum Step {
    RedirectScheme { scheme: Box<str>, port: Option<u16>, permanent: bool },
    RedirectRegex { regex: Box<Regex>, replacement: Box<str>, permanent: bool },
    Rewrite(Rewrite),
    BasicAuth(Box<BasicAuth>),
    ForwardAuth(Box<ForwardAuth>),
    Headers { request: Edits, response: Edits },
    Cors(Box<Cors>),
    Compress(Compress),
    RateLimit(Box<RateLimit>, Source),
    InFlight(InFlight, Source),
    IpAllowList(Vec<IpNetwork>, Option<IpStrategy>),
    ErrorPages(Box<ErrorPages>),
    Buffering(Box<Buffering>),
    Retry(Retry),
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
                    compiled.push((path::decode_literal(&prefix)?, prefix.into_bytes().try_into()?));
                }
                Step::Rewrite(Rewrite::StripPrefix(compiled))
            }
            Middleware::StripPrefixRegex { regexes } => {
                let regexes = regexes.iter().map(|regex| pattern::compile(regex)).collect::<Result<_, _>>()?;
                Step::Rewrite(Rewrite::StripPrefixRegex(regexes))
            }
            Middleware::AddPrefix { prefix } => Step::Rewrite(Rewrite::AddPrefix(path::encode(prefix.as_bytes()))),
            Middleware::ReplacePath { path } => Step::Rewrite(Rewrite::Replace(path::encode(path.as_bytes()))),
            Middleware::ReplacePathRegex { regex, replacement } => {
                Step::Rewrite(Rewrite::ReplaceRegex(pattern::compile(&regex)?.into(), replacement))
            }
            Middleware::BasicAuth { users, realm, remove_header, user_header } => {
                Step::BasicAuth(BasicAuth::new(&users, realm.as_deref(), remove_header, user_header.as_deref())?.into())
            }
            Middleware::ForwardAuth(auth) => Step::ForwardAuth(ForwardAuth::new(*auth)?.into()),
            Middleware::Headers(headers) => {
                Step::Headers { request: edits(headers.request)?, response: edits(headers.response)? }
            }
            Middleware::Cors(cors) => Step::Cors(Cors::new(*cors)?.into()),
            Middleware::Compress { min_bytes, excluded_content_types } => {
                Step::Compress(Compress { min_bytes, excluded_content_types })
            }
            Middleware::RateLimit { average, period_ms, burst } => {
                Step::RateLimit(RateLimit::new(average, period_ms, burst).into(), Source::Client)
            }
            Middleware::SourceRateLimit { average, period_ms, burst, source } => {
                Step::RateLimit(RateLimit::new(average, period_ms, burst).into(), source)
            }
            Middleware::InFlightReq { amount, source } => Step::InFlight(InFlight::new(amount), source),
            Middleware::IpAllowList { ranges } => Step::IpAllowList(ranges, None),
            Middleware::ForwardedIpAllowList { ranges, strategy } => Step::IpAllowList(ranges, Some(strategy)),
            Middleware::ErrorPages(pages) => Step::ErrorPages(pages),
            Middleware::Buffering(limits) => Step::Buffering(limits.into()),
            Middleware::Retry { attempts, initial_interval_ms } => {
                Step::Retry(Retry { attempts, interval: Duration::from_millis(initial_interval_ms) })
            }
        })
    }

    /// Breaks with a response if the request must go no further.
    pub(crate) async fn on_request(&self, exchange: &mut Exchange) -> ControlFlow<Response<Payload>, Kept> {
        let early = match self {
            Step::ForwardAuth(auth) => return Box::pin(auth.admit(exchange)).await,
            Step::BasicAuth(auth) => match Box::pin(auth.admit(&mut exchange.request.headers)).await {
                Ok(()) => None,
                Err(Denial::Unauthorized) => {
                    Some(with(StatusCode::UNAUTHORIZED, header::WWW_AUTHENTICATE, auth.challenge.clone()))
                }
                Err(Denial::Busy) => Some(with(StatusCode::SERVICE_UNAVAILABLE, header::RETRY_AFTER, 10_u64.into())),
            },
            Step::Buffering(limits) => Box::pin(buffering::on_request(limits, exchange)).await,
            _ => self.on_head(exchange),
        };
        early.map_or(ControlFlow::Continue(Kept::new()), ControlFlow::Break)
    }

    /// The steps that never wait.
    fn on_head(&self, exchange: &mut Exchange) -> Option<Response<Payload>> {
        let Exchange { record, routed, request, .. } = exchange;
        match self {
            Step::RedirectScheme { scheme, port, permanent } => {
                url::redirect_scheme(request, scheme, *port, *permanent, record)
            }
            Step::RedirectRegex { regex, replacement, permanent } => {
                url::redirect_regex(request, regex, replacement, *permanent)
            }
            Step::Rewrite(rewrite) => rewrite.apply(request).is_none().then(|| plain(StatusCode::BAD_REQUEST)),
            Step::Headers { request: edits, .. } => {
                let is_edited =
                    |name: &HeaderName| edits.iter().any(|(of, _)| headers::is_alias(name.as_ref(), of.as_ref()));
                headers::remove_where(&mut request.headers, is_edited);
                apply(edits, &mut request.headers);
                None
            }
            Step::Cors(cors) => cors.preflight(request),
            Step::RateLimit(limit, source) => {
                let key = source::key(source, &request.headers, routed.client);
                let wait_seconds = limit.admit(key, remuda_sys::clock::boot_ns()).err()?;
                Some(with(StatusCode::TOO_MANY_REQUESTS, header::RETRY_AFTER, wait_seconds.into()))
            }
            Step::InFlight(limit, source) => {
                let permit = limit.admit(source::key(source, &request.headers, routed.client));
                permit.map(|permit| record.keep(permit)).is_none().then(|| plain(StatusCode::TOO_MANY_REQUESTS))
            }
            Step::IpAllowList(ranges, strategy) => {
                let forwarded = |strategy| source::forwarded_address(strategy, &request.headers);
                let client = strategy.as_ref().map_or(Some(routed.client), forwarded);
                (!client.is_some_and(|client| contains(ranges, client))).then(|| plain(StatusCode::FORBIDDEN))
            }
            Step::Retry(retry) => {
                routed.retry = *retry;
                None
            }
            Step::BasicAuth(_) | Step::ForwardAuth(_) | Step::Buffering(_) => None,
            Step::Compress(_) | Step::ErrorPages(_) => None,
        }
    }

    pub(crate) async fn on_response(&self, exchange: &mut Exchange, response: &mut Response<Payload>, kept: Kept) {
        match self {
            Step::Headers { response: edits, .. } => apply(edits, response.headers_mut()),
            Step::Cors(cors) => cors.add_headers(&exchange.request.headers, response.headers_mut()),
            Step::ForwardAuth(auth) => auth.add_cookies(kept, response.headers_mut()),
            Step::Compress(compress) => {
                if let Some(encoder) = compress.start(response, compress::accepts_gzip(&exchange.request.headers)) {
                    exchange.encoder = Some(encoder);
                }
            }
            Step::ErrorPages(pages) if error_pages::applies(pages, response.status()) => {
                Box::pin(error_pages::replace(pages, exchange, response)).await;
            }
            Step::Buffering(limits) => Box::pin(buffering::on_response(limits, exchange, response)).await,
            _ => {}
        }
    }

    /// Whether a stream of `client` may pass. A step that needs HTTP admits none.
    pub(crate) fn admits_stream(&self, client: IpAddr, permits: &mut Vec<Permit>) -> bool {
        match self {
            Step::IpAllowList(ranges, None) => contains(ranges, client),
            Step::InFlight(limit, Source::Client) => {
                limit.admit(source::address_key(client)).map(|permit| permits.push(permit)).is_some()
            }
            _ => false,
        }
    }
}

fn contains(ranges: &[IpNetwork], address: IpAddr) -> bool {
    ranges.iter().any(|range| range.contains(address))
}

fn edits(headers: BTreeMap<String, String>) -> Result<Edits, http::Error> {
    headers.into_iter().map(|(name, value)| Ok((name.try_into()?, value.into_bytes().try_into()?))).collect()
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
