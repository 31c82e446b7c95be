//! The environment of restic, and the configuration of the ssh that it runs.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use remuda_api::volume::target::Repository;

use crate::location::rest_login;

/// The variables with which restic opens `repository`, which it finds at `location`.
pub fn environment(repository: &Repository, location: &str) -> Vec<(String, String)> {
    // restic 0.14 reads REST credentials only from the URL.
    let location = match url_login(repository) {
        Some(login) if location.starts_with("rest:") => location.replacen("://", &format!("://{login}"), 1),
        _ => location.to_owned(),
    };
    let own = [
        ("RESTIC_REPOSITORY", location.as_str()),
        ("RESTIC_PASSWORD", &repository.password),
        ("RESTIC_PROGRESS_FPS", "1"),
    ];
    let own = own.map(|(name, value)| (name.to_owned(), value.to_owned()));
    own.into_iter().chain(repository.variables.clone()).collect()
}

/// Removes the secrets from restic's output, also in the form that they have in a URL.
pub fn hide_secrets(repository: &Repository, mut text: String) -> String {
    if let Some(login) = url_login(repository) {
        text = text.replace(&login, "");
    }
    repository.hide_secrets(text)
}

/// `USER:PASSWORD@`, percent-encoded as RFC 3986 requires.
fn url_login(repository: &Repository) -> Option<String> {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    let encode = |text| utf8_percent_encode(text, RESERVED);
    rest_login(repository).map(|(user, password)| format!("{}:{}@", encode(user), encode(password)))
}

/// An `ssh_config` that uses only the private key and the `known_hosts` file at these paths.
pub fn ssh_config(key: &str, known_hosts: &str) -> String {
    format!(
        "BatchMode yes\nIdentitiesOnly yes\nIdentityFile {key}\nStrictHostKeyChecking yes\n\
         UserKnownHostsFile {known_hosts}\nUpdateHostKeys no\nCheckHostIP no\nConnectTimeout 15\n\
         ServerAliveInterval 15\nServerAliveCountMax 4\n"
    )
}

/// The content of the file for a key or a certificate. ssh rejects a key without a final newline.
pub fn file_content(text: &str) -> String {
    format!("{}\n", text.trim())
}

#[test]
fn rest_credentials_are_encoded_in_the_url_and_hidden_in_errors() {
    let variables = [("RESTIC_REST_USERNAME", "a@b"), ("RESTIC_REST_PASSWORD", "/ü%")];
    let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    let repository = Repository { variables, ..Repository::default() };
    let (_, url) = environment(&repository, "rest:https://nas/r").remove(0);
    assert_eq!(url, "rest:https://a%40b:%2F%C3%BC%25@nas/r");
    assert_eq!(hide_secrets(&repository, format!("parse {url}")), "parse rest:https://nas/r");
}
