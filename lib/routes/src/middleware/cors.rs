//! Cross-origin resource sharing.

use serde::{Deserialize, Serialize};

use super::check_value;
use crate::{is_default, pattern};

/// Answers preflight requests with 200, so they reach no later middleware, and adds headers to other responses.
///
/// Browsers do not accept `*` together with credentials. With `allow_credentials`, a `*` therefore repeats the origin,
/// method or headers that the client asked for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Cors {
    /// Exact origins, or `*`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub allow_origins: Vec<String>,
    /// Not anchored, unless the expression is.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub allow_origin_regexes: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub allow_methods: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub allow_headers: Vec<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub allow_credentials: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub expose_headers: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_age_seconds: Option<i64>,
    /// Adds `Origin` to `Vary`, except in the answer to a preflight request.
    #[serde(skip_serializing_if = "is_default")]
    pub add_vary: bool,
}

impl Cors {
    pub(super) fn check(&self) -> Result<(), String> {
        self.allow_origin_regexes.iter().try_for_each(|regex| pattern::compile(regex).map(drop))?;
        self.allow_origins.iter().try_for_each(|origin| check_value(origin))?;
        let lists = [&self.allow_methods, &self.allow_headers, &self.expose_headers];
        lists.iter().try_for_each(|list| check_value(&list.join(",")))
    }
}
