//! Error pages that another service provides.

use serde::{Deserialize, Serialize};

use super::{check_target, parse_name, require};
use crate::is_default;

/// Replaces the headers and body of a response with those of a page, and keeps its status. It applies to the responses
/// of the backend, of later middlewares and of the proxy itself. If the page cannot be fetched, the response is plain.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ErrorPages {
    pub statuses: Vec<StatusRange>,
    /// The status that the client gets instead. The first range that matches applies.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub status_rewrites: Vec<(StatusRange, u16)>,
    /// A key of [`crate::Config::upstreams`].
    pub upstream: String,
    /// The path and query of the page. It can contain `{status}`, `{originalStatus}` and `{url}`. Empty for `/`.
    pub query: String,
    /// The client's headers that the page's service receives. `None` for all.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub request_headers: Option<Vec<String>>,
    /// As [`crate::Route::rewrite_host`], for the page's service.
    #[serde(skip_serializing_if = "is_default")]
    pub rewrite_host: bool,
}

/// Both ends are included.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatusRange {
    pub first: u16,
    pub last: u16,
}

impl StatusRange {
    /// Parses `404` or `500-599`.
    pub fn parse(text: &str) -> Result<StatusRange, String> {
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        let range = first.trim().parse().ok().zip(last.trim().parse().ok());
        let range = range.map(|(first, last)| StatusRange { first, last }).filter(|range| range.is_valid());
        range.ok_or_else(|| format!("{text:?} is not a status such as 404 or a range such as 500-599"))
    }

    pub fn contains(self, status: u16) -> bool {
        (self.first..=self.last).contains(&status)
    }

    fn is_valid(self) -> bool {
        100 <= self.first && self.first <= self.last && self.last <= 999
    }
}

impl ErrorPages {
    /// The request target of a page. `url` must be percent-encoded.
    pub fn target(&self, status: u16, original_status: u16, url: &str) -> String {
        let target = format!("/{}", self.query.strip_prefix('/').unwrap_or(&self.query));
        let target = target.replace("{status}", &status.to_string());
        target.replace("{originalStatus}", &original_status.to_string()).replace("{url}", url)
    }

    pub(super) fn check(&self) -> Result<(), String> {
        require(!self.upstream.is_empty(), "a service is required")?;
        require(!self.statuses.is_empty(), "at least one status is required")?;
        let mut ranges = self.statuses.iter().chain(self.status_rewrites.iter().map(|(range, _)| range));
        require(ranges.all(|range| range.is_valid()), "a status must be between 100 and 999")?;
        let is_final = self.status_rewrites.iter().all(|(_, status)| (200..=999).contains(status));
        require(is_final, "a rewritten status must be between 200 and 999")?;
        self.request_headers.iter().flatten().try_for_each(|name| parse_name(name).map(drop))?;
        check_target(&self.target(500, 500, "url"))
    }
}
