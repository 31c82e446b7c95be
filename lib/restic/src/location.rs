//! Checks the settings of a repository. restic has other backends, some of which run any program.

use std::path::PathBuf;

use anyhow::{Context, Result, bail, ensure};
use remuda_api::volume::target::{REST_VARIABLES, Repository, VARIABLES};

#[derive(Debug, PartialEq, Eq)]
pub enum Location {
    Directory(PathBuf),
    S3,
    Sftp,
    Rest,
}

/// # Errors
///
/// If restic must not be run with these settings.
pub fn parse(repository: &Repository) -> Result<Location> {
    let location = repository.location.as_str();
    ensure!(!location.contains(char::is_control), "the repository's location contains a control character");
    ensure!(!repository.password.is_empty(), "the repository needs a password");
    let allowed = if location.starts_with("rest:") { REST_VARIABLES } else { VARIABLES };
    if let Some(name) = repository.variables.keys().find(|name| !allowed.contains(&name.as_str())) {
        bail!("the variable {name:?} is not allowed; use only {}", allowed.join(", "));
    }
    if let Some(url) = location.strip_prefix("rest:") {
        return check_rest(repository, url).map(|()| Location::Rest);
    }
    if location.starts_with('/') {
        return Ok(Location::Directory(location.into()));
    }
    if let Some(address) = location.strip_prefix("s3:") {
        ensure!(!address.contains('@'), "an S3 location must not contain credentials: pass them as variables");
        return Ok(Location::S3);
    }
    let address =
        location.strip_prefix("sftp:").context("a repository must start with `s3:`, `rest:`, `sftp:` or `/`")?;
    ensure!(is_plain_login(address), "an SFTP location must be sftp:USER@HOST:PATH or sftp://USER@HOST:PORT/PATH");
    let has_credentials = repository.ssh_key.is_some() && repository.known_hosts.is_some();
    ensure!(has_credentials, "an SFTP repository needs a private key and the server's known_hosts lines");
    Ok(Location::Sftp)
}

fn check_rest(repository: &Repository, url: &str) -> Result<()> {
    let names = REST_VARIABLES.join(" and ");
    ensure!(!url.contains('@'), "a REST location must not contain credentials: pass them as {names}");
    let address = url.strip_prefix("https://").or_else(|| url.strip_prefix("http://")).unwrap_or_default();
    let is_valid = address.starts_with(|first: char| first.is_ascii_alphanumeric() || first == '[')
        && !address.contains([' ', '?', '#']);
    ensure!(is_valid, "a REST location must be rest:https://HOST/PATH or rest:http://HOST/PATH");
    let has_user = |(user, _): (&str, &str)| !user.is_empty() && !user.contains(':');
    ensure!(
        rest_login(repository).is_none_or(has_user),
        "REST credentials need a user name without a colon in {}",
        REST_VARIABLES[0]
    );
    Ok(())
}

/// The user and the password for a REST server, if either is set.
pub(crate) fn rest_login(repository: &Repository) -> Option<(&str, &str)> {
    let [user, password] = [0, 1].map(|index| repository.variables.get(REST_VARIABLES[index]).map(String::as_str));
    user.or(password).map(|_| (user.unwrap_or_default(), password.unwrap_or_default()))
}

/// Whether ssh can take neither the user nor the host for an option.
fn is_plain_login(address: &str) -> bool {
    let split = address.strip_prefix("//").map_or_else(|| address.split_once(':'), |url| url.split_once('/'));
    let Some((login, path)) = split else { return false };
    let is_plain = |word: &str| {
        word.starts_with(|first: char| first.is_ascii_alphanumeric() || "_[".contains(first))
            && word.chars().all(|character| character.is_ascii_alphanumeric() || "._-:[]".contains(character))
            && !word.starts_with("[-")
    };
    !path.is_empty() && login.split('@').all(is_plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_directories_s3_and_plain_sftp_logins_are_accepted() {
        let repository = |location: &str| Repository {
            location: location.into(),
            password: "p".into(),
            ssh_key: Some("key".into()),
            known_hosts: Some("host".into()),
            ..Repository::default()
        };
        for good in ["/mnt/r", "s3:https://s3.example/b", "sftp:u@h.example:/r", "sftp://u@[::1]:22//r"] {
            assert!(parse(&repository(good)).is_ok(), "{good}");
        }
        let logins =
            ["sftp:-oX=y:/r", "sftp:u@-oX:/r", "sftp://u@%2doX/r", "sftp://u@[-oX]/r", "sftp:u@h x:/r", "sftp:u@h"];
        for bad in ["r", "rclone:a:b", "local:/r", "s3:https://a:b@s3.example/b"].iter().chain(&logins) {
            assert!(parse(&repository(bad)).is_err(), "{bad}");
        }
        let variables = [("RESTIC_PASSWORD_COMMAND".to_owned(), "id".to_owned())].into();
        assert!(parse(&Repository { variables, ..repository("/r") }).is_err());
    }

    #[test]
    fn a_rest_location_is_a_url_without_credentials() {
        let parse = |location: &str, names: &[&str]| {
            let variables = names.iter().map(|name| (name.to_string(), "v".to_owned())).collect();
            parse(&Repository { location: location.into(), password: "p".into(), variables, ..Repository::default() })
        };
        assert_eq!(parse("rest:https://nas.example/r", REST_VARIABLES).unwrap(), Location::Rest);
        assert_eq!(parse("rest:http://[::1]:8000", &[]).unwrap(), Location::Rest);
        for bad in ["rest:nas", "rest:https://", "rest:https:///r", "rest:http+unix:///s:/r", "rest:https://nas/r?a"] {
            assert!(parse(bad, &[]).is_err(), "{bad}");
        }
        assert!(!parse("rest:https://u:se/cret@nas/r", &[]).unwrap_err().to_string().contains("cret"));
        for (location, names) in
            [("rest:https://nas", VARIABLES), ("rest:https://nas", &REST_VARIABLES[1..]), ("/r", REST_VARIABLES)]
        {
            assert!(parse(location, names).is_err(), "{location} {names:?}");
        }
    }
}
