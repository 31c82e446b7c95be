//! Authentication by another server, such as Authelia or oauth2-proxy.

use serde::{Deserialize, Serialize};

use super::{check_name, check_target, check_value, require};
use crate::{is_default, pattern};

/// Asks a server about each request, with the request's headers and without its body.
///
/// A 2xx response lets the request through. Any other response goes to the client. If the server cannot be reached, is
/// too slow or does not answer in HTTP, the client gets 500.
///
/// The server receives `X-Forwarded-Method`, `-Proto`, `-Host`, `-Port`, `-Uri` and `-For`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ForwardAuth {
    /// A key of [`crate::Config::upstreams`]. Its protocol decides between `http` and `https`.
    pub upstream: String,
    /// The `Host` header for the server, such as `authelia:9091`.
    pub host: String,
    /// The path and query, such as `/api/verify?rd=https://login.example.com`.
    pub path: String,
    /// Passes on the `X-Forwarded-*` headers of a trusted proxy and of earlier middlewares. Otherwise they describe the
    /// request as this proxy received it. Those of other clients are never passed on, and neither are
    /// `X-Forwarded-Method` and `X-Forwarded-Uri`.
    #[serde(skip_serializing_if = "is_default")]
    pub trust_forward_header: bool,
    /// The client's headers that the server receives. Empty for all.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub request_headers: Vec<String>,
    /// Headers of a 2xx response that the backend receives. The client's own are always removed, in any spelling.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub response_headers: Vec<String>,
    /// The same, for the names that this expression matches without regard to case.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub response_headers_regex: Option<String>,
    /// Cookies of a 2xx response that the client receives. They replace the backend's cookies of these names.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub response_cookies: Vec<String>,
    /// The header of the response whose value the access log shows as the user.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user_header: Option<String>,
    /// Asks with the request's method instead of GET.
    #[serde(skip_serializing_if = "is_default")]
    pub preserve_method: bool,
    /// Leaves a relative `Location` as it is. Otherwise it is resolved against the server's URL.
    #[serde(skip_serializing_if = "is_default")]
    pub preserve_location: bool,
    /// Turns a 401 response into a redirect to this URL.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sign_in_url: Option<String>,
    /// If the server's body is longer, the client gets 401.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_response_bytes: Option<u64>,
    /// For the server's whole response. The default is 30 seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timeout_ms: Option<u64>,
}

impl ForwardAuth {
    pub(super) fn check(&self) -> Result<(), String> {
        require(!self.upstream.is_empty(), "an upstream is required")?;
        let is_host = self.host.parse::<http::uri::Authority>().is_ok() && !self.host.contains('@');
        require(is_host, "the address has no valid host")?;
        check_target(&self.path)?;
        self.request_headers.iter().chain(&self.user_header).try_for_each(|name| super::parse_name(name).map(drop))?;
        self.response_headers.iter().try_for_each(|name| check_name(name))?;
        self.response_cookies.iter().try_for_each(|name| super::parse_name(name).map(drop))?;
        self.response_headers_regex.iter().try_for_each(|regex| pattern::compile_ignoring_case(regex).map(drop))?;
        require(self.timeout_ms != Some(0), "the timeout must be above 0")?;
        self.sign_in_url.as_deref().map_or(Ok(()), check_value)
    }
}
