//! The error of all operations, with the HTTP status that reports it.

use http::StatusCode;

/// The message never contains a secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    pub status: StatusCode,
    pub message: String,
}

impl Error {
    pub(crate) fn new(status: StatusCode, message: impl Into<String>) -> Error {
        Error { status, message: message.into() }
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Error {
        Error::new(StatusCode::UNPROCESSABLE_ENTITY, message)
    }

    pub(crate) fn conflict(message: impl Into<String>) -> Error {
        Error::new(StatusCode::CONFLICT, message)
    }

    pub(crate) fn not_found(what: &str, name: &str) -> Error {
        Error::new(StatusCode::NOT_FOUND, format!("there is no {what} `{}`", shown(name)))
    }

    /// The client did not prove who it is.
    pub(crate) fn rejected(message: impl Into<String>) -> Error {
        Error::new(StatusCode::UNAUTHORIZED, message)
    }

    pub(crate) fn forbidden(message: impl Into<String>) -> Error {
        Error::new(StatusCode::FORBIDDEN, message)
    }

    /// It is the same for an unknown user, so that it does not reveal who has an account.
    pub(crate) fn wrong_password() -> Error {
        Error::rejected("the user name or password is wrong")
    }

    pub(crate) fn unverified_email() -> Error {
        Error::forbidden(
            "the provider has not verified this email address: verify it there, or ask an administrator to add the claim \
             `email_verified` (`xms_edov` in Entra ID) or to choose another --user-claim",
        )
    }

    /// The provider cannot be reached, is misconfigured or violates its protocol.
    pub(crate) fn provider(message: impl Into<String>) -> Error {
        Error::new(StatusCode::BAD_GATEWAY, message)
    }

    pub(crate) fn busy() -> Error {
        Error::new(StatusCode::TOO_MANY_REQUESTS, "too many logins are in progress: try again in a few seconds")
    }
}

/// Foreign text for a message: shortened, and with control characters escaped.
pub(crate) fn shown(text: &str) -> String {
    const CHARS_MAX: usize = 300;
    let escape = |c: char| if c.is_control() { c.escape_default().to_string() } else { c.to_string() };
    text.chars().take(CHARS_MAX).map(escape).collect()
}

/// An error with all of its causes.
pub(crate) fn chain(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(Some(error), |error| error.source());
    shown(&causes.map(ToString::to_string).collect::<Vec<_>>().join(": "))
}
