//! What a route does with a request before it reaches a backend, and with the response.

mod cors;
mod error_pages;
mod forward_auth;
mod source;

use std::collections::BTreeMap;
use std::fmt;

use http::{HeaderName, HeaderValue};
use ipnetwork::IpNetwork;
use serde::{Deserialize, Serialize};

pub use self::cors::Cors;
pub use self::error_pages::{ErrorPages, StatusRange};
pub use self::forward_auth::ForwardAuth;
pub use self::source::{IpStrategy, Source};
use crate::{is_default, pattern};

/// Each step doubles the time of a check. Cost 14 takes about a second, and anybody can request a check.
const BCRYPT_COST_MAX: u32 = 14;
/// Common servers reject longer header lines.
const HEADER_VALUE_MAX_BYTES: usize = 8192;
/// Bounds how long a request waits for a backend that is down.
const RETRY_ATTEMPTS_MAX: u32 = 100;
const RETRY_INTERVAL_MAX_MS: u64 = 60_000;
/// Headers that delimit messages or control the connection. Only the proxy sets them.
const RESERVED_HEADERS: [&str; 8] =
    ["connection", "content-length", "keep-alive", "proxy-connection", "te", "trailer", "transfer-encoding", "upgrade"];

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Middleware {
    /// Redirects to `http` or `https`, unless the request already uses that scheme and port.
    ///
    /// If the port is one of [`crate::Settings::listeners`], the redirect leads to its outer port. A request that uses
    /// the scheme and names no port is then not redirected if it arrived on that port or from a trusted proxy, or if
    /// the port has an outer port.
    RedirectScheme {
        scheme: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        port: Option<u16>,
        #[serde(default, skip_serializing_if = "is_default")]
        permanent: bool,
    },
    /// Redirects if `regex` matches the whole URL's text. `replacement` can use `$1` and `${name}`.
    RedirectRegex {
        regex: String,
        replacement: String,
        #[serde(default, skip_serializing_if = "is_default")]
        permanent: bool,
    },
    /// Removes the first prefix that matches, and sends it as `X-Forwarded-Prefix`.
    StripPrefix {
        prefixes: Vec<String>,
    },
    BasicAuth {
        users: Vec<User>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        realm: Option<String>,
        /// Removes `Authorization` from the request.
        #[serde(default, skip_serializing_if = "is_default")]
        remove_header: bool,
        /// A request header that receives the user's name.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        user_header: Option<String>,
    },
    Headers(Headers),
    /// Compresses responses with gzip.
    Compress {
        min_bytes: u32,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        excluded_content_types: Vec<String>,
    },
    /// Allows each client address `average` requests per period, and `burst` at once. Each proxy counts separately.
    RateLimit {
        average: u32,
        period_ms: u64,
        burst: u32,
    },
    /// Answers other clients with 403. On a stream route, it closes their connections.
    IpAllowList {
        ranges: Vec<IpNetwork>,
    },
    /// An allow list for the address that `strategy` chooses. A request without such an address gets 403.
    ForwardedIpAllowList {
        ranges: Vec<IpNetwork>,
        strategy: IpStrategy,
    },
    /// A rate limit for each `source` instead of each client address.
    SourceRateLimit {
        average: u32,
        period_ms: u64,
        burst: u32,
        source: Source,
    },
    /// Answers 429 while `amount` requests of the same source are in progress. Each proxy and route counts separately.
    /// On a stream route it limits connections, and the source must be [`Source::Client`].
    InFlightReq {
        amount: u32,
        source: Source,
    },
    ForwardAuth(Box<ForwardAuth>),
    ErrorPages(Box<ErrorPages>),
    Cors(Box<Cors>),
    /// Puts `prefix` before the path.
    AddPrefix {
        prefix: String,
    },
    /// Replaces the path, keeps the query, and sends the old path as `X-Replaced-Path`.
    ReplacePath {
        path: String,
    },
    /// The same for every match of `regex` in the percent-encoded path. `replacement` can use `$1` and `${name}`.
    /// A result with a dot segment or a new `//` gets 400.
    ReplacePathRegex {
        regex: String,
        replacement: String,
    },
    /// Removes the first match that starts the decoded path, and sends it as `X-Forwarded-Prefix`.
    StripPrefixRegex {
        regexes: Vec<String>,
    },
    Buffering(Buffering),
    /// Tries up to `attempts` times in all to connect to a backend, and at least the three times that every route does.
    /// The pause grows from `initial_interval_ms` to twice that.
    Retry {
        attempts: u32,
        #[serde(default, skip_serializing_if = "is_default")]
        initial_interval_ms: u64,
    },
}

/// Limits the size of bodies, and reads a request's body before the backend is contacted.
///
/// The proxy writes no files. A body that exceeds its memory size, or the memory that the proxy has for all bodies, is
/// streamed instead. If it then exceeds its limit, it is cut off so that the receiver cannot take it for complete.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Buffering {
    /// A longer request gets 413.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_request_bytes: Option<u64>,
    /// The default is 1 MiB.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_request_bytes: Option<u64>,
    /// A longer response becomes 500. Without this limit, responses are streamed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_response_bytes: Option<u64>,
    /// The default is 1 MiB.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_response_bytes: Option<u64>,
}

/// Headers to set. An empty value removes the header.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Headers {
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub request: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub response: BTreeMap<String, String>,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    pub name: String,
    /// In one of the formats of `htpasswd`: see [`PasswordScheme`].
    pub password_hash: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PasswordScheme {
    Bcrypt,
    /// `$apr1$` or `$1$`.
    Md5,
    /// `{SHA}`.
    Sha1,
}

impl fmt::Debug for User {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("User").field("name", &self.name).finish_non_exhaustive()
    }
}

impl User {
    /// Parses a line of an `htpasswd` file: `name:hash`.
    pub fn parse(line: &str) -> Result<User, String> {
        let (name, hash) = line.trim().split_once(':').ok_or("a basic-auth user must have the form name:hash")?;
        let user = User { name: name.into(), password_hash: hash.into() };
        user.scheme().map(|_| user)
    }

    /// Checks the name and the form of the hash.
    pub fn scheme(&self) -> Result<PasswordScheme, String> {
        let name = &self.name;
        if name.is_empty() || name.contains(':') || name.contains(char::is_control) {
            return Err(format!("{name:?} is not a valid user name"));
        }
        let hash = &self.password_hash;
        let is_salt =
            |salt: &str| salt.len() <= 8 && salt.chars().all(|c| c.is_ascii_alphanumeric() || "./".contains(c));
        match hash.split('$').collect::<Vec<_>>()[..] {
            ["", "2a" | "2b" | "2x" | "2y", cost, rest] if rest.len() == 53 => match cost.parse() {
                Ok(4..=BCRYPT_COST_MAX) => Ok(PasswordScheme::Bcrypt),
                _ => Err(format!("the bcrypt cost of user {name:?} must be between 4 and {BCRYPT_COST_MAX}")),
            },
            ["", "apr1" | "1", salt, digest] if is_salt(salt) && digest.len() == 22 => Ok(PasswordScheme::Md5),
            _ if hash.starts_with("{SHA}") && hash.len() == 33 => Ok(PasswordScheme::Sha1),
            _ => Err(format!(
                "the password of user {name:?} is not a bcrypt, MD5 or SHA-1 hash; create one with `htpasswd -nB`, \
                 and write each $ as $$ in a Compose file"
            )),
        }
    }
}

impl Middleware {
    /// The name that listings show.
    pub fn kind(&self) -> &'static str {
        match self {
            Middleware::RedirectScheme { .. } => "redirect-scheme",
            Middleware::RedirectRegex { .. } => "redirect-regex",
            Middleware::StripPrefix { .. } => "strip-prefix",
            Middleware::BasicAuth { .. } => "basic-auth",
            Middleware::Headers(_) => "headers",
            Middleware::Compress { .. } => "compress",
            Middleware::RateLimit { .. } | Middleware::SourceRateLimit { .. } => "rate-limit",
            Middleware::IpAllowList { .. } | Middleware::ForwardedIpAllowList { .. } => "ip-allow-list",
            Middleware::InFlightReq { .. } => "in-flight-req",
            Middleware::ForwardAuth(_) => "forward-auth",
            Middleware::ErrorPages(_) => "error-pages",
            Middleware::Cors(_) => "cors",
            Middleware::AddPrefix { .. } => "add-prefix",
            Middleware::ReplacePath { .. } => "replace-path",
            Middleware::ReplacePathRegex { .. } => "replace-path-regex",
            Middleware::StripPrefixRegex { .. } => "strip-prefix-regex",
            Middleware::Buffering(_) => "buffering",
            Middleware::Retry { .. } => "retry",
        }
    }

    /// Whether it decides who may use the route.
    pub fn is_guard(&self) -> bool {
        matches!(
            self,
            Middleware::BasicAuth { .. }
                | Middleware::IpAllowList { .. }
                | Middleware::ForwardedIpAllowList { .. }
                | Middleware::ForwardAuth(_)
        )
    }

    /// The key of the upstream that it sends requests to.
    pub fn upstream(&self) -> Option<&str> {
        match self {
            Middleware::ForwardAuth(auth) => Some(&auth.upstream),
            Middleware::ErrorPages(pages) => Some(&pages.upstream),
            _ => None,
        }
    }

    /// Whether only an agent with [`crate::FEATURE`] can read it.
    pub fn needs_feature(&self) -> bool {
        !matches!(
            self,
            Middleware::RedirectScheme { .. }
                | Middleware::RedirectRegex { .. }
                | Middleware::StripPrefix { .. }
                | Middleware::BasicAuth { .. }
                | Middleware::Headers(_)
                | Middleware::Compress { .. }
                | Middleware::RateLimit { .. }
                | Middleware::IpAllowList { .. }
        )
    }

    pub(crate) fn needs_http(&self) -> bool {
        !matches!(self, Middleware::IpAllowList { .. } | Middleware::InFlightReq { source: Source::Client, .. })
    }

    pub fn validate(&self) -> Result<(), String> {
        self.check().map_err(|problem| format!("{}: {problem}", self.kind()))
    }

    fn check(&self) -> Result<(), String> {
        match self {
            Middleware::RedirectScheme { scheme, port, .. } => {
                require(scheme == "http" || scheme == "https", "the scheme must be http or https")?;
                require(*port != Some(0), "the port must not be 0")
            }
            Middleware::RedirectRegex { regex, replacement, .. } => {
                pattern::compile(regex)?;
                check_value(replacement)
            }
            Middleware::StripPrefix { prefixes } => {
                require(!prefixes.is_empty(), "at least one prefix is required")?;
                prefixes.iter().try_for_each(|prefix| crate::path::decode_literal(prefix).and(check_value(prefix)))
            }
            Middleware::BasicAuth { users, realm, user_header, .. } => {
                require(!users.is_empty(), "at least one user is required")?;
                users.iter().try_for_each(|user| user.scheme().map(drop))?;
                let realm = realm.as_deref().unwrap_or_default();
                require(!realm.contains(['"', '\\']), "the realm must not contain quotes or backslashes")?;
                check_value(realm)?;
                user_header.as_deref().map_or(Ok(()), check_name)
            }
            Middleware::Headers(Headers { request, response }) => {
                request.iter().chain(response).try_for_each(|(name, value)| check_name(name).and(check_value(value)))
            }
            Middleware::Compress { .. } => Ok(()),
            Middleware::RateLimit { average, period_ms, burst } => {
                require(*average > 0 && *period_ms > 0 && *burst > 0, "average, period and burst must be above 0")
            }
            Middleware::IpAllowList { ranges } => require(!ranges.is_empty(), "at least one range is required"),
            Middleware::ForwardedIpAllowList { ranges, strategy } => {
                require(!ranges.is_empty(), "at least one range is required").and(strategy.check())
            }
            &Middleware::SourceRateLimit { average, period_ms, burst, ref source } => {
                Middleware::RateLimit { average, period_ms, burst }.check().and(source.check())
            }
            Middleware::InFlightReq { amount, source } => {
                require(*amount > 0, "the amount must be above 0").and(source.check())
            }
            Middleware::ForwardAuth(auth) => auth.check(),
            Middleware::ErrorPages(pages) => pages.check(),
            Middleware::Cors(cors) => cors.check(),
            Middleware::AddPrefix { prefix: path } | Middleware::ReplacePath { path } => {
                require(!path.is_empty(), "a path is required")?;
                let path = crate::path::encode(path.as_bytes());
                require(crate::path::is_resolved(&path), "the path has a dot segment or an invalid percent-encoding")
            }
            Middleware::ReplacePathRegex { regex, replacement } => {
                pattern::compile(regex)?;
                check_value(replacement)
            }
            Middleware::StripPrefixRegex { regexes } => {
                require(!regexes.is_empty(), "at least one expression is required")?;
                regexes.iter().try_for_each(|regex| pattern::compile(regex).map(drop))
            }
            Middleware::Buffering(Buffering { max_request_bytes, max_response_bytes, .. }) => {
                require(*max_request_bytes != Some(0) && *max_response_bytes != Some(0), "a limit must be above 0")
            }
            Middleware::Retry { attempts, initial_interval_ms } => {
                let problem = format!("the number of attempts must be between 1 and {RETRY_ATTEMPTS_MAX}");
                require((1..=RETRY_ATTEMPTS_MAX).contains(attempts), &problem)?;
                require(*initial_interval_ms <= RETRY_INTERVAL_MAX_MS, "the interval can be at most one minute")
            }
        }
    }
}

fn require(is_met: bool, problem: &str) -> Result<(), String> {
    if is_met { Ok(()) } else { Err(problem.to_owned()) }
}

fn parse_name(name: &str) -> Result<HeaderName, String> {
    HeaderName::from_bytes(name.as_bytes()).map_err(|_| format!("{name:?} is not a valid header name"))
}

fn check_name(name: &str) -> Result<(), String> {
    require(!RESERVED_HEADERS.contains(&parse_name(name)?.as_str()), &format!("the header {name} cannot be set"))
}

fn check_target(target: &str) -> Result<(), String> {
    let is_valid = target.starts_with('/') && http::uri::PathAndQuery::try_from(target).is_ok();
    require(is_valid, &format!("{target:?} is not a valid path and query"))
}

fn check_value(value: &str) -> Result<(), String> {
    if value.len() > HEADER_VALUE_MAX_BYTES {
        return Err(format!("a header value can have at most {HEADER_VALUE_MAX_BYTES} bytes"));
    }
    HeaderValue::from_bytes(value.as_bytes()).map(drop).map_err(|_| format!("{value:?} contains a control character"))
}
