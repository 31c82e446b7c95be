//! The path, query parameters and filters of a request.

use std::collections::BTreeMap;

use axum::extract::Query;
use http::{Method, StatusCode, Uri};
use serde_json::Value;

use crate::error::{Error, Result};

pub(crate) struct Target<'a> {
    /// Without the version prefix.
    pub segments: Vec<&'a str>,
    query: Vec<(String, String)>,
}

impl<'a> Target<'a> {
    pub fn new(path: &'a str, uri: &Uri) -> Result<Target<'a>> {
        let mut segments: Vec<&str> = path.split('/').filter(|segment| !segment.is_empty()).collect();
        let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
        if segments.first().and_then(|first| first.strip_prefix('v')).is_some_and(is_number) {
            segments.remove(0);
        }
        let Query(query) = Query::try_from_uri(uri).map_err(|why| Error::invalid(why.body_text()))?;
        Ok(Target { segments, query })
    }

    /// A query parameter that is present and not empty.
    pub fn text(&self, key: &str) -> Option<&str> {
        self.query.iter().find(|(name, value)| name == key && !value.is_empty()).map(|(_, value)| value.as_str())
    }

    pub fn flag(&self, key: &str) -> bool {
        self.text(key).is_some_and(|text| !["0", "no", "false", "none"].contains(&text.to_ascii_lowercase().as_str()))
    }

    /// A Unix time with an optional fraction, in milliseconds. Like Docker, it treats 0 as absent.
    pub fn time_ms(&self, key: &str) -> Result<Option<u64>> {
        let Some(text) = self.text(key) else { return Ok(None) };
        let seconds = text.parse::<f64>().ok().filter(|seconds| seconds.is_finite());
        let seconds = seconds.ok_or_else(|| Error::invalid(format!("{key} must be a Unix time, not {text:?}")))?;
        Ok(Some((seconds * 1_000.0) as u64).filter(|ms| *ms != 0))
    }

    /// The `Version.Index` on which an update is based.
    pub fn version(&self) -> Result<u64> {
        let version = self.text("version").and_then(|text| text.parse().ok());
        version
            .ok_or_else(|| Error::invalid("the query parameter `version` must be the object's current Version.Index"))
    }

    /// Parses `filters`, which is `{"KEY": {"VALUE": true}}` or `{"KEY": ["VALUE"]}`.
    pub fn filters(&self, known: &[&str]) -> Result<Filters> {
        let malformed = || Error::invalid(r#"invalid filters: expected JSON such as {"label":["a=b"]}"#);
        let parsed: Value = serde_json::from_str(self.text("filters").filter(|text| *text != "null").unwrap_or("{}"))
            .map_err(|_| malformed())?;
        let mut filters = BTreeMap::new();
        for (key, values) in parsed.as_object().ok_or_else(malformed)? {
            if !known.contains(&key.as_str()) {
                return Err(Error::invalid(format!("invalid filter {key:?}: use one of {}", known.join(", "))));
            }
            let values: Option<Vec<String>> = match values {
                Value::Object(set) => Some(set.keys().cloned().collect()),
                Value::Array(items) => items.iter().map(|item| item.as_str().map(str::to_owned)).collect(),
                _ => None,
            };
            filters.insert(key.clone(), values.ok_or_else(malformed)?);
        }
        Ok(Filters(filters))
    }

    pub fn unsupported(&self, method: &Method) -> Error {
        let advice = match self.segments.first().copied().unwrap_or_default() {
            "containers" | "exec" => "containers belong to services, so use `docker service` or `remuda restart`",
            "images" | "build" | "session" => "use a Docker Engine, and `remuda image push`",
            "volumes" => "use `remuda volume`",
            "auth" => "use `remuda registry login`",
            "swarm" => "use `remuda init`, `remuda join` or `remuda token create`",
            _ => "it serves services, tasks, nodes, networks, secrets, configs, containers, volumes and events",
        };
        let message =
            format!("{method} /{} is not supported by Remuda's Docker API: {advice}", self.segments.join("/"));
        Error { status: StatusCode::NOT_IMPLEMENTED, message }
    }
}

/// An object must match every key, one value of each key, and all labels.
pub(crate) struct Filters(BTreeMap<String, Vec<String>>);

impl Filters {
    pub fn values(&self, key: &str) -> &[String] {
        self.0.get(key).map_or(&[], Vec::as_slice)
    }

    pub fn any(&self, key: &str, test: &dyn Fn(&str) -> bool) -> bool {
        let values = self.values(key);
        values.is_empty() || values.iter().any(|value| test(value))
    }

    pub fn equals(&self, key: &str, actual: &str) -> bool {
        self.any(key, &|wanted| wanted.eq_ignore_ascii_case(actual))
    }

    pub fn prefixes(&self, key: &str, actual: &str) -> bool {
        self.any(key, &|wanted| actual.starts_with(wanted))
    }

    pub fn has_labels(&self, key: &str, labels: &BTreeMap<String, String>) -> bool {
        self.values(key).iter().all(|wanted| match wanted.split_once('=') {
            Some((name, value)) => labels.get(name).is_some_and(|actual| actual == value),
            None => labels.contains_key(wanted),
        })
    }
}
