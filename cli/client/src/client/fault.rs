//! What went wrong between here and the server, as what, where and what to do next.

use std::error::Error;
use std::io;

use remuda_api::resource::Problem;
use rustls::CertificateError;

use crate::client::connection::Connection;
use crate::common::failure::Failure;

/// A request that got no answer.
pub fn transport(connection: &Connection, error: &(dyn Error + 'static)) -> Failure {
    transport_at(connection, &connection.api, error)
}

/// The same for one of several servers.
pub(super) fn transport_at(connection: &Connection, api: &str, error: &(dyn Error + 'static)) -> Failure {
    let cause = Cause::of(error);
    let failure = Failure::new(format!("cannot reach the server at {api}: {}", cause.words(error)));
    match cause {
        Cause::WrongCa => failure.advice(format!(
            "the CA in {} belongs to another fleet or is out of date; copy ca.pem from the server's data directory \
             and check --ca (or REMUDA_CA)",
            connection.ca_file.display()
        )),
        Cause::WrongName => failure.advice(
            "connect to an address that is in the server's certificate, or start the server with --advertise ADDRESS",
        ),
        Cause::Expired => failure.advice("check the clocks of both machines"),
        Cause::NotTls => failure.advice("another program is listening on that port; check --api (or REMUDA_API)"),
        Cause::Refused => {
            failure.advice("check that `remuda server` is running and that --api (or REMUDA_API) is correct")
        }
        Cause::TimedOut | Cause::Other => failure.advice(
            "check --api (or REMUDA_API), and that the host is up and its API port (8443/tcp by default) is open",
        ),
    }
}

/// An answer that stopped in the middle.
pub fn broken_stream(api: &str, error: &(dyn Error + 'static)) -> Failure {
    Failure::new(format!("the connection to the server at {api} was lost: {}", Cause::of(error).words(error)))
        .advice("run the command again; use `remuda version` to check that the server is reachable")
}

/// An answer that says no.
pub fn refused(connection: &Connection, path: &str, problem: &Problem) -> Failure {
    let (api, key_file, reason) = (&connection.api, connection.key_file.display(), sentence(problem));
    let is_session = connection.key.starts_with(remuda_api::login::SESSION_PREFIX);
    match problem.status {
        401 | 403 | 502 if path.starts_with("/v1/login") => Failure::new(format!("cannot log in: {reason}")),
        401 if is_session => Failure::new(reason),
        403 if is_session => {
            Failure::new(format!("permission denied: {reason}")).advice("`remuda whoami` shows your roles")
        }
        401 => Failure::new(format!("the server at {api} rejected the API key: {reason}"))
            .advice(format!("the key was read from {key_file}; check --key-file (or REMUDA_KEY_FILE)")),
        403 => Failure::new(format!("permission denied: {reason}"))
            .advice(format!("the API key was read from {key_file}; select another key with --key-file")),
        404 => Failure::unsupported(format!("the server at {api} does not support {path}"))
            .advice("the server may be older than this client; compare the versions with `remuda version`"),
        502..=504 if is_from_server(problem) => host_unavailable(path, &reason),
        502..=504 => Failure::new(format!("cannot reach the server through the proxy at {api}: {reason}"))
            .advice("check the proxy, and that `remuda server` is running"),
        507 => Failure::new(format!("the server at {api} cannot store the change: {reason}"))
            .advice("free some disk space in the server's data directory and retry"),
        500.. => Failure::new(format!("the server at {api} failed: {reason}"))
            .details(errors(problem))
            .advice("see the server's log for details; running containers are not affected"),
        _ => rejected(problem),
    }
}

/// A rejected request, with each field error listed once. The detail only repeats or counts the field errors.
pub fn rejected(problem: &Problem) -> Failure {
    match errors(problem).as_slice() {
        [] => Failure::new(sentence(problem)),
        [only] => Failure::new(only),
        all => Failure::new(format!("the server rejected the request with {} errors", all.len())).details(all.to_vec()),
    }
}

/// The server's titles are the standard reason phrases. A response without a problem body gets a lower-case title.
fn is_from_server(problem: &Problem) -> bool {
    problem.title.starts_with(char::is_uppercase)
}

/// The server is working, but a host that the request needs is not.
fn host_unavailable(path: &str, reason: &str) -> Failure {
    let message = match path.strip_prefix("/v1/containers/").and_then(|rest| rest.split('/').next()) {
        Some(container) => format!("container {container}: {reason}"),
        None => reason.to_owned(),
    };
    Failure::new(message).advice("check the state of the host with `remuda hosts`")
}

/// Title and detail as one sentence.
pub fn sentence(problem: &Problem) -> String {
    let status = reqwest::StatusCode::from_u16(problem.status).ok().and_then(|status| status.canonical_reason());
    match (problem.title.trim(), problem.detail.trim()) {
        (title, "") => title.to_owned(),
        // HTTP's own word for the status says nothing to a person.
        (title, detail) if status.is_some_and(|words| words.eq_ignore_ascii_case(title)) => detail.to_owned(),
        ("", detail) => detail.to_owned(),
        (title, detail) if detail.starts_with(title) => detail.to_owned(),
        (title, detail) => format!("{title}: {detail}"),
    }
}

/// One line per thing that is wrong in the body.
pub fn errors(problem: &Problem) -> Vec<String> {
    let line = |error: &remuda_api::resource::FieldError| match error.field.as_str() {
        "" => error.message.clone(),
        field => format!("{field}: {}", error.message),
    };
    problem.errors.iter().map(line).collect()
}

impl Connection {
    /// The server's address, for messages.
    pub fn describe(&self) -> String {
        self.api.clone()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cause {
    Refused,
    TimedOut,
    WrongCa,
    WrongName,
    Expired,
    NotTls,
    Other,
}

impl Cause {
    /// Looks through the chain of causes for the one that says most.
    fn of(error: &(dyn Error + 'static)) -> Self {
        let mut next = Some(error);
        let mut found = Self::Other;
        while let Some(error) = next {
            if let Some(cause) = Self::of_one(error) {
                found = cause;
            }
            next = error.source();
        }
        found
    }

    fn of_one(error: &(dyn Error + 'static)) -> Option<Self> {
        if let Some(tls) = error.downcast_ref::<rustls::Error>() {
            return Some(Self::of_tls(tls));
        }
        if error.downcast_ref::<reqwest::Error>().is_some_and(reqwest::Error::is_timeout) {
            return Some(Self::TimedOut);
        }
        let io = error.downcast_ref::<io::Error>()?;
        // io::Error hides the error it wraps from `source`, and one may wrap another.
        if let Some(inner) = io.get_ref() {
            let cause = Self::of(inner);
            return Some(cause).filter(|cause| *cause != Self::Other);
        }
        match io.kind() {
            io::ErrorKind::ConnectionRefused => Some(Self::Refused),
            io::ErrorKind::TimedOut => Some(Self::TimedOut),
            _ => None,
        }
    }

    fn of_tls(error: &rustls::Error) -> Self {
        match error {
            rustls::Error::InvalidCertificate(CertificateError::NotValidForName)
            | rustls::Error::InvalidCertificate(CertificateError::NotValidForNameContext { .. }) => Self::WrongName,
            rustls::Error::InvalidCertificate(
                CertificateError::Expired
                | CertificateError::ExpiredContext { .. }
                | CertificateError::NotValidYet
                | CertificateError::NotValidYetContext { .. },
            ) => Self::Expired,
            rustls::Error::InvalidCertificate(_) => Self::WrongCa,
            rustls::Error::InvalidMessage(_) => Self::NotTls,
            _ => Self::Other,
        }
    }

    fn words(self, error: &(dyn Error + 'static)) -> String {
        match self {
            Self::Refused => "connection refused".into(),
            Self::TimedOut => "timed out".into(),
            Self::WrongCa => "its certificate is not signed by this fleet's CA".into(),
            Self::WrongName => "its certificate is not valid for this address".into(),
            Self::Expired => "its certificate has expired or is not yet valid".into(),
            Self::NotTls => "the response is not TLS".into(),
            Self::Other => last_words(error),
        }
    }
}

/// The innermost cause: what stands before it says only that something failed.
fn last_words(error: &(dyn Error + 'static)) -> String {
    let mut last = error;
    while let Some(next) = last.source() {
        last = next;
    }
    last.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cause_is_found_inside_an_io_error() {
        let wrap = |tls| io::Error::new(io::ErrorKind::InvalidData, tls);
        let unknown = rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer);
        assert_eq!(Cause::of(&wrap(unknown)), Cause::WrongCa);
        let name = rustls::Error::InvalidCertificate(CertificateError::NotValidForName);
        assert_eq!(Cause::of(&wrap(name)), Cause::WrongName);
        let expired = rustls::Error::InvalidCertificate(CertificateError::Expired);
        assert_eq!(Cause::of(&io::Error::other(wrap(expired))), Cause::Expired);
        assert_eq!(Cause::of(&io::Error::from(io::ErrorKind::ConnectionRefused)), Cause::Refused);
    }

    fn message(path: &str, status: u16, body: &str) -> String {
        let connection = Connection {
            api: "https://127.0.0.1:8443".into(),
            other_apis: Vec::new(),
            ca_context: None,
            ca_pem: Vec::new(),
            ca_file: "ca.pem".into(),
            key: String::new(),
            key_file: "admin.key".into(),
            headers: reqwest::header::HeaderMap::new(),
        };
        let status = reqwest::StatusCode::from_u16(status).unwrap();
        refused(&connection, path, &crate::client::problem_of(status, body.as_bytes())).to_string()
    }

    #[test]
    fn a_host_that_does_not_respond_is_not_reported_as_a_server_failure() {
        let body = r#"{"title":"Gateway Timeout","status":504,"detail":"cannot reach host h2"}"#;
        assert_eq!(
            message("/v1/containers/shop-web-1/logs", 504, body),
            "container shop-web-1: cannot reach host h2 (check the state of the host with `remuda hosts`)"
        );
        assert!(message("/v1/containers/shop-web-1/logs", 502, "").contains("through the proxy"));
        let body = r#"{"title":"Internal Server Error","status":500,"detail":"internal error"}"#;
        assert!(message("/v1/scale", 500, body).starts_with("the server at https://127.0.0.1:8443 failed"));
    }

    #[test]
    fn a_field_error_is_shown_once() {
        let body =
            r#"{"title":"x","status":422,"detail":"name: too long","errors":[{"field":"name","message":"too long"}]}"#;
        assert_eq!(message("/v1/keys", 422, body), "name: too long");
    }

    #[test]
    fn title_and_detail_are_said_once() {
        let problem =
            |title: &str, detail: &str| Problem { title: title.into(), detail: detail.into(), ..Problem::default() };
        assert_eq!(sentence(&problem("not found", "")), "not found");
        assert_eq!(sentence(&problem("not found", "no stack `x`")), "not found: no stack `x`");
        assert_eq!(sentence(&problem("no stack", "no stack `x`")), "no stack `x`");
        let bare = Problem { status: 422, ..problem("Unprocessable Entity", "port 8080 is taken") };
        assert_eq!(sentence(&bare), "port 8080 is taken");
    }
}
