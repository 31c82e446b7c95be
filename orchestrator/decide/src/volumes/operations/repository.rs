//! Checks what each kind of repository needs, before a host runs restic and ssh with it.
//!
//! No message quotes a value, because any of them can contain a secret.

use remuda_api::resource::FieldError;
use remuda_api::volume::target::{REST_VARIABLES, Repository, VARIABLES};

use crate::text::shown;

/// Of a repository's JSON, which has room for a chain of certificates or an RSA key.
const REPOSITORY_MAX_BYTES: usize = 64 << 10;
const TEXT_MAX_BYTES: usize = 1_024;
pub(super) const LINE: &str = "must be one line of 1 to 1024 bytes";
const FORMS: &str = "must be `s3:HOST/BUCKET`, `rest:https://HOST/PATH`, `sftp:USER@HOST:PATH`, \
                     `sftp://USER@HOST:PORT/PATH` or an absolute directory";

pub(super) fn is_line(text: &str) -> bool {
    (1..=TEXT_MAX_BYTES).contains(&text.len()) && !text.contains(char::is_control)
}

/// What is wrong with a repository that is the field `path` of a request.
pub(super) fn errors(repository: &Repository, path: &str) -> Vec<FieldError> {
    let Repository { location, password, variables, ca_certificate, ssh_key, known_hosts } = repository;
    let [is_s3, is_rest, is_sftp] = ["s3:", "rest:", "sftp:"].map(|scheme| location.starts_with(scheme));
    let mut faults = Vec::new();
    let mut require = |holds: bool, field: &str, message: &str| {
        faults.extend((!holds).then(|| FieldError { field: format!("{path}{field}"), message: message.to_owned() }));
    };
    require(is_line(location) && (is_s3 || is_rest || is_sftp || location.starts_with('/')), ".location", FORMS);
    require(is_line(password), ".password", LINE);
    let allowed = if is_rest { REST_VARIABLES } else { VARIABLES };
    for (name, value) in variables {
        let field = format!(".variables.{}", shown(name));
        require(allowed.contains(&name.as_str()), &field, &format!("is not one of {}", allowed.join(", ")));
        require(!value.contains(char::is_control), &field, "must be one line");
    }
    require(is_s3 || is_rest || variables.is_empty(), ".variables", "apply only to an `s3:` or `rest:` repository");
    let is_used = is_s3 || is_rest || ca_certificate.is_none();
    require(is_used, ".ca_certificate", "applies only to an `s3:` or `rest:` repository");
    for (field, value) in [(".ssh_key", ssh_key), (".known_hosts", known_hosts)] {
        require(is_sftp || value.is_none(), field, "applies only to an `sftp:` repository");
    }
    let is_small = serde_json::to_vec(repository).is_ok_and(|json| json.len() <= REPOSITORY_MAX_BYTES);
    require(is_small, "", &format!("must have at most {REPOSITORY_MAX_BYTES} bytes"));
    if faults.is_empty() { errors_of_kind(repository, path) } else { faults }
}

fn errors_of_kind(repository: &Repository, path: &str) -> Vec<FieldError> {
    let Repository { location, password, variables, ca_certificate, ssh_key, known_hosts } = repository;
    let is_sftp = location.starts_with("sftp:");
    let has = |value: &Option<String>, marker| value.as_ref().is_some_and(|text| text.trim().contains(marker));
    let has_half_a_key = variables.contains_key("AWS_ACCESS_KEY_ID") != variables.contains_key("AWS_SECRET_ACCESS_KEY");
    let has_half_a_login = REST_VARIABLES.iter().filter(|name| variables.contains_key(**name)).count() == 1;
    let is_no_certificate = ca_certificate.is_some() && !has(ca_certificate, "BEGIN CERTIFICATE");
    let found = [
        ("location", check_location(location).err()),
        // restic trims a password that it reads from a file, so plain restic could not open the repository.
        ("password", (password != password.trim()).then_some("must not begin or end with a space")),
        ("variables", has_half_a_key.then_some("need both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")),
        ("variables", has_half_a_login.then_some("need both RESTIC_REST_USERNAME and RESTIC_REST_PASSWORD")),
        ("ca_certificate", is_no_certificate.then_some("must be a PEM certificate")),
        ("ssh_key", (is_sftp && !has(ssh_key, "PRIVATE KEY-----")).then_some("SFTP needs a private key")),
        ("known_hosts", (is_sftp && !has(known_hosts, " ")).then_some("SFTP needs the server's lines of known_hosts")),
    ];
    let error = |(field, why): (&str, Option<&str>)| {
        Some(FieldError { field: format!("{path}.{field}"), message: why?.to_owned() })
    };
    found.into_iter().filter_map(error).collect()
}

fn check_location(location: &str) -> Result<(), &'static str> {
    match location.split_once(':') {
        Some(("s3", address)) => check_s3(address),
        Some(("rest", address)) => check_rest(address),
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

fn check_rest(address: &str) -> Result<(), &'static str> {
    if address.contains(['@', '?', '#']) {
        return Err("must not contain credentials: set RESTIC_REST_USERNAME and RESTIC_REST_PASSWORD instead");
    }
    let plain = ["https://", "http://"].iter().find_map(|scheme| address.strip_prefix(scheme));
    let is_valid = plain.and_then(|plain| plain.split('/').next()).is_some_and(is_host);
    if is_valid { Ok(()) } else { Err("must be a URL, as in rest:https://HOST:PORT/PATH") }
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
