//! What a route does with a request before it reaches a backend, and with the response.

use std::collections::BTreeMap;
use std::fmt;

use http::{HeaderName, HeaderValue};
use ipnetwork::IpNetwork;
use serde::{Deserialize, Serialize};

use crate::{is_default, pattern};

/// Each step doubles the time of a check. Cost 14 takes about a second, and anybody can request a check.
const BCRYPT_COST_MAX: u32 = 14;
/// Common servers reject longer header lines.
const HEADER_VALUE_MAX_BYTES: usize = 8192;
/// Headers that delimit messages or control the connection. Only the proxy sets them.
const RESERVED_HEADERS: [&str; 8] =
    ["connection", "content-length", "keep-alive", "proxy-connection", "te", "trailer", "transfer-encoding", "upgrade"];

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Middleware {
    /// Redirects to `http` or `https`, unless the request already uses that scheme and port.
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
    IpAllowList {
        ranges: Vec<IpNetwork>,
    },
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
            Middleware::RateLimit { .. } => "rate-limit",
            Middleware::IpAllowList { .. } => "ip-allow-list",
        }
    }

    pub fn validate(&self) -> Result<(), String> {
        self.check().map_err(|problem| format!("{}: {problem}", self.kind()))
    }

    fn check(&self) -> Result<(), String> {
        let require = |is_met: bool, problem: &str| if is_met { Ok(()) } else { Err(problem.to_owned()) };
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
        }
    }
}

fn check_name(name: &str) -> Result<(), String> {
    match HeaderName::from_bytes(name.as_bytes()) {
        Ok(parsed) if RESERVED_HEADERS.contains(&parsed.as_str()) => Err(format!("the header {name} cannot be set")),
        Ok(_) => Ok(()),
        Err(_) => Err(format!("{name:?} is not a valid header name")),
    }
}

fn check_value(value: &str) -> Result<(), String> {
    if value.len() > HEADER_VALUE_MAX_BYTES {
        return Err(format!("a header value can have at most {HEADER_VALUE_MAX_BYTES} bytes"));
    }
    HeaderValue::from_str(value).map(drop).map_err(|_| format!("{value:?} contains a control character"))
}
