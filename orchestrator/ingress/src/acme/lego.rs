//! Orders with the DNS-01 challenge, through version 4 or 5 of the program `lego`.
//!
//! lego gets the server's account and a certificate request, so it never sees the certificate's key or the key of the
//! external account. The account's key reaches it through a file in memory. Its directory holds nothing secret.

mod version;

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{PermissionsExt, chown, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use remuda_api::ingress::{AcmeSettings, DnsChallenge};

use self::version::{RATE_LIMIT_WAIT, USER, Version};
use super::error::Error;
use super::providers;
use super::sandbox::{self, Access};

const INSTALL: &str = "install a current release of lego on every server";
const HELP_TIMEOUT: Duration = Duration::from_secs(20);
const CHAIN: &str = "certificates/out.crt";
/// The files that lego writes, with their modes. If lego 5 could read the last, it would take the order for a renewal.
const OUTPUTS: [(&str, u32); 3] =
    [(CHAIN, 0o644), ("certificates/out.issuer.crt", 0o644), ("certificates/out.json", 0o200)];
/// The variables that lego inherits from the server.
const PROXY_VARIABLES: [&str; 6] = ["HTTPS_PROXY", "https_proxy", "HTTP_PROXY", "http_proxy", "NO_PROXY", "no_proxy"];
const CA_VARIABLES: [&str; 2] = ["SSL_CERT_FILE", "SSL_CERT_DIR"];
/// These keep the cloud providers' libraries away from the credentials of the machine.
const FIXED_VARIABLES: [(&str, &str); 3] =
    [("HOME", "/nonexistent"), ("AWS_EC2_METADATA_DISABLED", "true"), ("AZURE_AUTH_METHOD", "env")];

pub(super) struct Request<'a> {
    pub settings: &'a AcmeSettings,
    pub dns: &'a DnsChallenge,
    pub variables: &'a BTreeMap<String, String>,
    pub account_url: &'a str,
    pub account_key_pkcs8: &'a [u8],
    pub csr_pem: &'a str,
}

/// Why lego returned no certificate.
pub(super) struct Failure {
    pub error: Error,
    pub has_left_record: bool,
}

impl From<String> for Failure {
    fn from(message: String) -> Failure {
        Failure { error: message.into(), has_left_record: false }
    }
}

/// The warning for an order that was stopped. lego handles no signal and has no command that only deletes its record.
pub fn leftover_warning(host: &str) -> String {
    format!("delete the TXT record _acme-challenge.{} if it is still in the zone", host.trim_start_matches("*."))
}

/// Fails unless this server can run a suitable lego.
pub async fn check() -> Result<(), String> {
    installed_version().await.map(drop)
}

async fn installed_version() -> Result<Version, String> {
    let mut command = command()?;
    command.arg("--help").current_dir("/");
    let help = tokio::time::timeout(HELP_TIMEOUT, sandbox::run(command, &[], &Access::default(), None)).await;
    let (status, help) = help.unwrap_or_else(|elapsed| Err(elapsed.into())).map_err(cannot_run)?;
    let version = Version::of_help(&help).filter(|_| status.success());
    version.ok_or_else(|| "the program `lego` on the server is not lego 4 or 5: install one of those".to_owned())
}

fn cannot_run(error: io::Error) -> String {
    format!("cannot run lego as an unprivileged user: {error}")
}

fn command() -> Result<Command, String> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let mut files = std::env::split_paths(&path).map(|directory| directory.join("lego"));
    let program = files.find(|file| file.is_absolute() && file.is_file());
    let mut command = Command::new(program.ok_or_else(|| format!("`lego` is not on the server's PATH: {INSTALL}"))?);
    command.env_clear();
    Ok(command)
}

/// Returns the chain as PEM.
pub(super) async fn obtain(request: Request<'_>) -> Result<String, Failure> {
    let Request { settings, dns, variables, .. } = request;
    // The settings can come from a backup or from a release with another list.
    providers::check(dns)?;
    let version = installed_version().await?;
    version.check_variables(variables)?;
    let cannot_prepare = |error| format!("cannot create lego's directory: {error}");
    let directory = tempfile::Builder::new().prefix("remuda-lego-").tempdir().map_err(cannot_prepare)?;
    let mut access = prepare(directory.path(), &request, version).map_err(cannot_prepare)?;
    let inherited = |name: &'static str| Some((name, std::env::var_os(name)?));
    let authorities: Vec<_> = CA_VARIABLES.into_iter().filter_map(inherited).collect();
    access.readable.extend(authorities.iter().flat_map(|(_, paths)| std::env::split_paths(paths)));

    let mut command = command()?;
    command.current_dir(directory.path()).envs(variables).envs(providers::wait_variable(dns)).envs(FIXED_VARIABLES);
    command.envs(PROXY_VARIABLES.into_iter().filter_map(inherited)).envs(authorities);
    command.envs(settings.ca_pem.as_ref().map(|_| ("LEGO_CA_CERTIFICATES", "ca.pem")));
    command.args(version.arguments(&settings.directory, dns));

    let key = sec1_pem(request.account_key_pkcs8).ok_or_else(|| "the account's key is not a P-256 key".to_owned())?;
    let (status, output) =
        sandbox::run(command, key.as_bytes(), &access, Some(RATE_LIMIT_WAIT)).await.map_err(cannot_run)?;
    if !status.success() {
        let error = failure(version, &output, variables).unwrap_or_else(|| format!("lego ended with {status}").into());
        return Err(Failure { error, has_left_record: version::has_left_record(&output) });
    }
    let chain = fs::read_to_string(directory.path().join(CHAIN));
    Ok(chain.map_err(|error| format!("cannot read lego's certificate: {error}"))?)
}

/// Fills lego's directory. lego can change nothing in it but the content of [`OUTPUTS`].
fn prepare(root: &Path, request: &Request, version: Version) -> io::Result<Access> {
    let url = request.settings.directory.parse::<http::Uri>().map_err(io::Error::other)?;
    let server = url.authority().and_then(|authority| authority.as_str().rsplit('@').next()).unwrap_or_default();
    if server.trim_matches('.').is_empty() {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    let account = root.join("accounts").join(server.replace(':', "_")).join(USER);
    let keys = if version == Version::V4 { account.join("keys") } else { account.clone() };
    for leaf in [keys.clone(), root.join("certificates")] {
        fs::create_dir_all(&leaf)?;
        let mut own = leaf.ancestors().take_while(|directory| directory.starts_with(root));
        own.try_for_each(|directory| fs::set_permissions(directory, Permissions::from_mode(0o755)))?;
    }
    let write = |path: PathBuf, text: &str, mode: u32| {
        fs::write(&path, text)?;
        fs::set_permissions(&path, Permissions::from_mode(mode)).map(|()| path)
    };
    let registration = version.account(&request.settings.directory, request.account_url);
    write(account.join("account.json"), &registration.to_string(), 0o644)?;
    symlink("/proc/self/fd/0", keys.join(format!("{USER}.key")))?;
    write(root.join("request.pem"), request.csr_pem, 0o644)?;
    write(root.join("ca.pem"), request.settings.ca_pem.as_deref().unwrap_or_default(), 0o644)?;
    let writable =
        OUTPUTS.iter().map(|(name, mode)| write(root.join(name), "", *mode)).collect::<io::Result<Vec<_>>>()?;
    writable.iter().try_for_each(|file| chown(file, sandbox::user_id(), None))?;
    Ok(Access { readable: vec![root.to_owned()], writable })
}

/// A P-256 key in the format of RFC 5915 with the curve's name, because lego 4.9 cannot read PKCS #8.
fn sec1_pem(pkcs8: &[u8]) -> Option<String> {
    /// Version 1, and the header of the 32-byte private key.
    const START: [u8; 5] = [0x02, 0x01, 0x01, 0x04, 0x20];
    const PRIME256V1: [u8; 12] = [0xa0, 0x0a, 0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07];
    let fields = pkcs8.windows(START.len() + 32).find(|window| window.starts_with(&START))?;
    let header = [0x30, (fields.len() + PRIME256V1.len()) as u8];
    let text = STANDARD.encode([&header[..], fields, &PRIME256V1[..]].concat());
    Some(format!("-----BEGIN EC PRIVATE KEY-----\n{text}\n-----END EC PRIVATE KEY-----\n"))
}

/// The error with which lego's log ends, if any.
fn failure(version: Version, output: &str, variables: &BTreeMap<String, String>) -> Option<Error> {
    let entry = redact(&version.last_error(output)?, variables).split_whitespace().collect::<Vec<_>>().join(" ");
    let advice = "; this lego lacks the provider: install a release from the lego project that has it";
    let advice = if entry.contains("unrecognized DNS provider") { advice } else { "" };
    Some(Error {
        is_rate_limited: [":rateLimited", "error: 429", "error: 503", "429 ::", "503 ::", "HTTP status 503"]
            .iter()
            .any(|s| entry.contains(s)),
        is_account_invalid: entry.contains(":accountDoesNotExist"),
        ..format!("lego: {entry}{advice}").into()
    })
}

/// Removes the values of variables, and the queries and users of URLs, where providers put encoded credentials.
fn redact(output: &str, variables: &BTreeMap<String, String>) -> String {
    let mut secrets: Vec<(&str, &String)> = Vec::new();
    for (name, value) in variables.iter().filter(|(name, _)| !providers::is_duration(name)) {
        // Some values are lists, URLs or JSON. Very short ones would match all over the text.
        let parts = value.split([',', ':', '"', '@', ' ', '/', '?']).filter(|part| part.len() >= 8);
        secrets.extend(parts.chain([value.trim()]).filter(|part| part.len() >= 3).map(|part| (part, name)));
    }
    secrets.sort_by_key(|(secret, _)| std::cmp::Reverse(secret.len()));
    let text =
        secrets.iter().fold(output.to_owned(), |text, (secret, name)| text.replace(secret, &format!("<{name}>")));
    let shorten = |word: &str| {
        let Some((scheme, rest)) = word.split_once("://") else { return word.to_owned() };
        let address = rest.split_once('?').map_or(rest, |(address, _)| address);
        let end = if address.len() < rest.len() { &rest[rest.trim_end().len()..] } else { "" };
        format!("{scheme}://{}{end}", address.rsplit('@').next().unwrap_or_default())
    };
    text.split_inclusive(char::is_whitespace).map(shorten).collect()
}
