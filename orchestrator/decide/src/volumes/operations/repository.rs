//! Checks what each kind of repository needs, before a host runs restic and ssh with it.
//!
//! No message quotes a value, because any of them can contain a secret.

use remuda_api::resource::FieldError;
use remuda_api::volume::target::Repository;

/// `repository` has passed the general checks of a target.
pub(super) fn errors(repository: &Repository) -> Vec<FieldError> {
    let Repository { location, password, variables, ca_certificate, ssh_key, known_hosts } = repository;
    let is_sftp = location.starts_with("sftp:");
    let has = |value: &Option<String>, marker| value.as_ref().is_some_and(|text| text.trim().contains(marker));
    let has_half_a_key = variables.contains_key("AWS_ACCESS_KEY_ID") != variables.contains_key("AWS_SECRET_ACCESS_KEY");
    let is_no_certificate = ca_certificate.is_some() && !has(ca_certificate, "BEGIN CERTIFICATE");
    let found = [
        ("location", check_location(location).err()),
        // restic trims a password that it reads from a file, so plain restic could not open the repository.
        ("password", (password != password.trim()).then_some("must not begin or end with a space")),
        ("variables", has_half_a_key.then_some("need both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")),
        ("ca_certificate", is_no_certificate.then_some("must be a PEM certificate")),
        ("ssh_key", (is_sftp && !has(ssh_key, "PRIVATE KEY-----")).then_some("SFTP needs a private key")),
        ("known_hosts", (is_sftp && !has(known_hosts, " ")).then_some("SFTP needs the server's lines of known_hosts")),
    ];
    let error = |(field, why): (&str, Option<&str>)| {
        Some(FieldError { field: format!("repository.{field}"), message: why?.to_owned() })
    };
    found.into_iter().filter_map(error).collect()
}

fn check_location(location: &str) -> Result<(), &'static str> {
    match location.split_once(':') {
        Some(("s3", address)) => check_s3(address),
        Some(("sftp", address)) => check_sftp(address),
        _ if location == "/" || location.split('/').any(|part| part == "..") => {
            Err("must be a directory below `/`, without `..`")
        }
        _ => Ok(()),
    }
}

fn check_s3(address: &str) -> Result<(), &'static str> {
    // A secret key can contain a slash, so the `@` after it need not be in the first part.
    if address.contains(['@', '?']) {
        return Err("must not contain credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY instead");
    }
    let plain = ["https://", "http://", "//"].iter().find_map(|scheme| address.strip_prefix(scheme));
    match plain.unwrap_or(address).split_once('/') {
        Some((host, bucket)) if is_host(host) && !bucket.is_empty() && !bucket.starts_with('/') => Ok(()),
        _ => Err("must name a host and a bucket, as in s3:HOST/BUCKET or s3:https://HOST:PORT/BUCKET"),
    }
}

fn check_sftp(address: &str) -> Result<(), &'static str> {
    const FORM: &str = "must name a user, a host and a path, as in sftp:USER@HOST:PATH or sftp://USER@HOST:PORT/PATH";
    let (address, separator) = address.strip_prefix("//").map_or((address, ':'), |rest| (rest, '/'));
    let (user, rest) = address.split_once('@').ok_or(FORM)?;
    if user.contains(':') {
        return Err("must not contain a password: use an SSH key");
    }
    let (host, path) = rest.split_once(separator).ok_or(FORM)?;
    // The user and the host become arguments of ssh.
    if is_word(user, "._-") && is_host(host) && !path.is_empty() { Ok(()) } else { Err(FORM) }
}

/// A name or an address, with or without a port.
fn is_host(host: &str) -> bool {
    is_word(host, "._-:[]") && !host.starts_with(':')
}

fn is_word(text: &str, punctuation: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || punctuation.contains(c);
    !text.is_empty() && !text.starts_with('-') && text.chars().all(is_allowed)
}
