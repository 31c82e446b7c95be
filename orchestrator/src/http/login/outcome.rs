//! Turns the errors of [`remuda_login`] into responses, and notes them in the audit log.

use remuda_login::Error;

use crate::fleet::ChangeError;
use crate::http::request::problem::Refusal;

impl From<Error> for Refusal {
    fn from(error: Error) -> Refusal {
        remuda_access::trail::set_detail(&error.message);
        Refusal::new(error.status, error.message)
    }
}

/// The value of a change. Its error is converted here, because the change runs outside the request's task.
pub(super) fn stored<T>(outcome: Result<(T, u64), ChangeError<Error>>) -> Result<T, Refusal> {
    outcome.map(|(value, _)| value).map_err(|error| match error {
        ChangeError::Refused(error) => error.into(),
        ChangeError::Store(error) => error.into(),
        other => Refusal::new(http::StatusCode::INTERNAL_SERVER_ERROR, other.to_string()),
    })
}
