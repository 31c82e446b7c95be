//! Why an order failed.

use std::error::Error as _;
use std::time::Instant;

/// The authority's message is stored, and shown in events.
const MESSAGE_MAX_CHARS: usize = 500;

#[derive(Clone, Debug)]
pub struct Error {
    pub message: String,
    pub is_rate_limited: bool,
    /// How long the authority asks to wait (RFC 8555, section 6.6).
    pub retry_after_ms: Option<u64>,
    /// The authority no longer accepts the stored account.
    pub is_account_invalid: bool,
}

impl Error {
    pub(super) fn is_busy(&self) -> bool {
        self.is_rate_limited || self.retry_after_ms.is_some()
    }
}

impl std::fmt::Display for Error {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Error {}

impl From<String> for Error {
    fn from(message: String) -> Error {
        let message = message.chars().take(MESSAGE_MAX_CHARS).map(|c| if c.is_control() { ' ' } else { c }).collect();
        Error { message, is_rate_limited: false, retry_after_ms: None, is_account_invalid: false }
    }
}

impl From<instant_acme::Error> for Error {
    fn from(error: instant_acme::Error) -> Error {
        if let instant_acme::Error::Other(cause) = &error
            && let Some(own) = cause.downcast_ref::<Error>()
        {
            return own.clone();
        }
        let causes = std::iter::successors(error.source(), |&cause| cause.source());
        let message = causes.fold(error.to_string(), |message, cause| format!("{message}: {cause}"));
        let is = |kind: &str| match &error {
            instant_acme::Error::Api(problem) => problem.r#type.as_deref().is_some_and(|urn| urn.ends_with(kind)),
            _ => false,
        };
        let retry_after_ms = match &error {
            instant_acme::Error::Timeout(Some(at)) => {
                u64::try_from(at.saturating_duration_since(Instant::now()).as_millis()).ok()
            }
            _ => None,
        };
        let (is_rate_limited, is_account_invalid) = (is(":rateLimited"), is(":accountDoesNotExist"));
        Error { is_rate_limited, retry_after_ms, is_account_invalid, ..message.into() }
    }
}

impl From<rcgen::Error> for Error {
    fn from(error: rcgen::Error) -> Error {
        format!("cannot create the certificate request: {error}").into()
    }
}
