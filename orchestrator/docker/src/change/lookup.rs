//! Finds out whether a client wants its image tag resolved to a digest.
//!
//! `--resolve-image` and `--no-resolve-image` are not part of a request. They decide whether the `docker` CLI first calls
//! `/distribution`, whose platforms it then copies into the service spec. That route returns a marker in place of a
//! platform, so the spec shows whether it was called. It returns no digest, because only a deployment knows whether a pushed
//! or a local image takes precedence over the registry.

use http::{HeaderMap, header};
use serde_json::{Value, json};

const MARKER_OS: &str = "resolved-at-deployment";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lookup {
    /// The client has called `/distribution`.
    Requested,
    /// The `docker` CLI has not.
    Declined,
    /// Another client has not. Most of them have no such option.
    Unspecified,
}

/// The response of `/distribution`.
pub(crate) fn distribution() -> Value {
    json!({"Descriptor": {}, "Platforms": [{"architecture": "", "os": MARKER_OS}]})
}

impl Lookup {
    /// Removes the marker from a service spec.
    pub fn take(headers: &HeaderMap, docker: &mut Value) -> Lookup {
        let placement = docker.pointer_mut("/TaskTemplate/Placement").and_then(Value::as_object_mut);
        if let Some(placement) = placement
            && placement.get("Platforms").is_some_and(|platforms| platforms[0]["OS"] == MARKER_OS)
        {
            placement.shift_remove("Platforms");
            return Lookup::Requested;
        }
        let is_cli =
            headers.get(header::USER_AGENT).is_some_and(|agent| agent.as_bytes().starts_with(b"Docker-Client/"));
        if is_cli { Lookup::Declined } else { Lookup::Unspecified }
    }
}
