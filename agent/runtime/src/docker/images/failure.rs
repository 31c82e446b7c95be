//! Classifies the errors of registry requests. The engine reports them only as text.

use crate::docker::engine::EngineError;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    RateLimited,
    /// The registry is unreachable or has a server error.
    Unavailable,
    Denied,
    /// The host has the same digest for another platform, and Docker's classic image store holds only one.
    PlatformConflict,
    Other,
}

/// The first match counts.
const SIGNS: [(Cause, &[&str]); 5] = [
    (Cause::PlatformConflict, &["cannot overwrite digest"]),
    (Cause::RateLimited, &["toomanyrequests", "too many requests", "http 429"]),
    (Cause::Other, &["manifest unknown", "no matching manifest"]),
    (
        Cause::Unavailable,
        &[
            "no such host",
            "dial tcp",
            "timeout",
            "deadline exceeded",
            "connection reset",
            ": eof",
            "unexpected eof",
            "sent no data",
            "http status: 5",
            "internal server error",
            "bad gateway",
            "service unavailable",
        ],
    ),
    (Cause::Denied, &["denied", "unauthorized", "no basic auth", "authentication required", "forbidden"]),
];

pub(super) fn cause(error: &EngineError) -> Cause {
    let text = error.to_string().to_ascii_lowercase();
    let found = SIGNS.iter().find(|(_, signs)| signs.iter().any(|sign| text.contains(sign)));
    found.map_or(Cause::Other, |(cause, _)| *cause)
}

/// Whether the registry itself rejects the credentials or needs some. A bare "Forbidden" can come from an HTTP proxy.
pub(super) fn is_unauthorized(error: &EngineError) -> bool {
    let is_refusal = matches!(error, EngineError::Refused { .. });
    is_refusal && cause(error) == Cause::Denied && !error.to_string().ends_with("\": Forbidden")
}

/// A failure that is not the engine's, so that callers do not wait for the engine to return.
pub(super) fn failed(message: impl Into<String>) -> EngineError {
    EngineError::Refused { code: 500, words: message.into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_registry_can_reject_credentials() {
        for (message, expected) in [
            ("login attempt to http://127.0.0.1:5000/v2/ failed with status: 401 Unauthorized", true),
            ("Get \"https://registry.example/v2/\": denied: access forbidden", true),
            ("Get \"https://registry.example/v2/\": Forbidden", false),
            ("Get \"https://registry.example/v2/\": dial tcp 192.0.2.1:443: connect: permission denied", false),
        ] {
            assert_eq!(is_unauthorized(&failed(message)), expected, "{message}");
        }
    }

    #[test]
    fn outages_are_told_apart_from_rejections() {
        for (message, expected) in [
            ("toomanyrequests: You have reached your pull rate limit", Cause::RateLimited),
            ("error parsing HTTP 429 response body: unexpected end of JSON input", Cause::RateLimited),
            ("Get \"http://127.0.0.1:1/v2/\": dial tcp 127.0.0.1:1: connect: connection refused", Cause::Unavailable),
            ("received unexpected HTTP status: 503 Service Unavailable", Cause::Unavailable),
            ("Get \"https://registry.example/v2/\": EOF", Cause::Unavailable),
            ("Cannot overwrite digest sha256:8d12079e", Cause::PlatformConflict),
            ("unauthorized: authentication required", Cause::Denied),
            ("manifest for registry.example/timeout:429 not found: manifest unknown", Cause::Other),
        ] {
            assert_eq!(cause(&failed(message)), expected, "{message}");
        }
    }
}
