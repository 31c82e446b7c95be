//! Validates the address of a repository, and separates its credentials from it.

use std::net::{IpAddr, Ipv6Addr};

use percent_encoding::percent_decode_str;
use remuda_api::catalog::{BUILT_IN, CatalogAdd};
use remuda_decide::state::CatalogSource;
use remuda_storage::catalogs::credentials_label;
use remuda_storage::vault::Vault;
use serde_json::json;
use url::Url;

use crate::Error;

const URL_MAX_BYTES: usize = 2_000;
/// A key or a chain of certificates.
const PEM_MAX_BYTES: usize = 32 << 10;
const EXPECTED: &str = "must be an https, http, ssh or git URL, USER@HOST:PATH, or an absolute path on the server";
/// The instance metadata service of EC2.
const CLOUD_METADATA: Ipv6Addr = Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x254);

/// How git reaches a repository.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Remote {
    /// git's name of the protocol.
    pub protocol: String,
    /// Empty for `file`. An IPv6 address has no brackets.
    pub host: String,
    pub port: u16,
}

#[derive(Default)]
pub(crate) struct Credentials {
    pub username: String,
    pub password: String,
    pub ssh_key: String,
}

impl Credentials {
    pub(crate) fn open(vault: &Vault, source: &CatalogSource) -> Result<Credentials, String> {
        let Some(encrypted) = &source.encrypted_credentials else { return Ok(Credentials::default()) };
        let parts = vault
            .open_bytes(&credentials_label(&source.url), encrypted)
            .and_then(|json| serde_json::from_slice(&json).ok());
        let [username, password, ssh_key]: [String; 3] =
            parts.ok_or("the server's secrets key cannot decrypt the credentials: add the catalog again")?;
        Ok(Credentials { username, password, ssh_key })
    }
}

/// The record for a request, with its credentials encrypted. Errors never repeat the URL, which may contain a password.
pub fn validate(name: &str, request: CatalogAdd, is_admin: bool, vault: &Vault) -> Result<CatalogSource, Error> {
    remuda_api::names::check_label(name).map_err(|why| Error::field("name", why.to_string()))?;
    if name == BUILT_IN {
        return Err(Error::Conflict(format!("`{BUILT_IN}` is the built-in catalog: choose another name")));
    }
    let CatalogAdd { url, branch, username, password, ssh_key, ca_certificate, .. } = request;
    let mut credentials = Credentials { username, password, ssh_key };
    let url = without_credentials(&url, &mut credentials);
    let remote = remote(&url).map_err(|why| Error::field("url", why))?;
    let Credentials { username, password, ssh_key } = credentials;
    let (is_http, is_ssh) = (remote.protocol.starts_with("http"), remote.protocol == "ssh");
    let is_branch = branch.len() < 256 && branch.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-/".contains(&b));
    let checks = [
        ("branch", !is_branch || branch.starts_with('-'), "must be the name of a branch or tag"),
        ("url", remote.protocol == "file" && !is_admin, "only an administrator can add a repository on the server"),
        ("password", !is_http && !password.is_empty(), "needs an https or http URL"),
        ("password", password.is_empty() && !username.is_empty(), "is required with a user name"),
        ("password", username.len() + password.len() > PEM_MAX_BYTES, "is too long"),
        ("ssh_key", !is_ssh && !ssh_key.is_empty(), "needs an ssh URL"),
        ("ssh_key", is_ssh && !ssh_key.contains("PRIVATE KEY"), "an ssh URL needs a private key (--ssh-key-file)"),
        ("ssh_key", ssh_key.len() > PEM_MAX_BYTES, "is too long"),
        ("ca_certificate", remote.protocol != "https" && !ca_certificate.is_empty(), "needs an https URL"),
        ("ca_certificate", ca_certificate.len() > PEM_MAX_BYTES, "is too long"),
    ];
    if let Some((field, _, message)) = checks.into_iter().find(|(_, has_failed, _)| *has_failed) {
        return Err(Error::field(field, message));
    }
    let mut source =
        CatalogSource { name: name.into(), url, branch, ca_certificate, may_be_local: is_admin, ..Default::default() };
    if !password.is_empty() || !ssh_key.is_empty() {
        let plain = json!([username, password, ssh_key]).to_string();
        source.encrypted_credentials = Some(vault.seal_bytes(&credentials_label(&source.url), plain.as_bytes()));
    }
    Ok(source)
}

/// Moves `USER:PASSWORD@` or `TOKEN@` out of an HTTP URL, and normalises the URL so that git reads the same host as we do.
fn without_credentials(text: &str, credentials: &mut Credentials) -> String {
    let Some(mut url) = Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https")) else {
        return text.to_owned();
    };
    let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
    match (decode(url.username()), url.password().map(decode)) {
        (username, Some(password)) if credentials.password.is_empty() => {
            (credentials.username, credentials.password) = (username, password);
        }
        (token, None) if credentials.password.is_empty() => credentials.password = token,
        (username, _) if credentials.username.is_empty() => credentials.username = username,
        _ => {}
    }
    // These fail only for URLs without a host, and an HTTP URL has one.
    let _ = (url.set_username(""), url.set_password(None));
    url.into()
}

pub(crate) fn remote(text: &str) -> Result<Remote, &'static str> {
    if text.len() > URL_MAX_BYTES || text.contains(char::is_control) {
        return Err(EXPECTED);
    }
    if text.starts_with('/') || text.starts_with("file:///") {
        return Ok(Remote { protocol: "file".into(), host: String::new(), port: 0 });
    }
    let url = match text.split_once(':') {
        Some((_, rest)) if rest.starts_with("//") => Url::parse(text),
        Some((login, path)) if login.contains('@') && !login.contains('/') && !path.contains('@') => {
            Url::parse(&format!("ssh://{login}/{path}"))
        }
        _ => return Err(EXPECTED),
    };
    let url = url.map_err(|_| EXPECTED)?;
    let default_port = match url.scheme() {
        "https" => 443,
        "http" => 80,
        "ssh" => 22,
        "git" => 9418,
        _ => return Err(EXPECTED),
    };
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    let is_plain =
        |text: &str| !text.starts_with('-') && text.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-:".contains(&b));
    if host.is_empty() || !is_plain(host) || !is_plain(url.username()) || text.starts_with(' ') {
        return Err(EXPECTED);
    }
    if url.password().is_some() || url.query().is_some() || url.fragment().is_some() {
        return Err("must not contain a password, a query or a fragment");
    }
    Ok(Remote { protocol: url.scheme().into(), host: host.into(), port: url.port().unwrap_or(default_port) })
}

/// Rejects the addresses at which a server finds its own services and those of its cloud provider.
pub(crate) fn check_address(ip: IpAddr, may_be_local: bool) -> Result<(), String> {
    let ip = ip.to_canonical();
    let is_special = match ip {
        IpAddr::V4(ip) => ip.is_link_local() || ip.is_broadcast() || ip.octets()[0] == 0,
        IpAddr::V6(ip) => ip.is_unicast_link_local() || ip.is_unspecified() || ip == CLOUD_METADATA,
    };
    if is_special || ip.is_multicast() {
        return Err(format!("{ip} is a link-local or reserved address, where a catalog cannot be"));
    }
    if ip.is_loopback() && !may_be_local {
        return Err("only an administrator can add a repository at a loopback address".into());
    }
    Ok(())
}

#[cfg(test)]
mod catalog_tests {
    use super::*;

    #[test]
    fn only_plain_transports_are_accepted() {
        for (url, protocol, host, port) in [
            ("https://git.example/a.git", "https", "git.example", 443),
            ("git@git.example:team/a.git", "ssh", "git.example", 22),
            ("ssh://git@[2001:db8::1]:2222/a", "ssh", "2001:db8::1", 2222),
            ("/srv/a", "file", "", 0),
        ] {
            assert_eq!(remote(url), Ok(Remote { protocol: protocol.into(), host: host.into(), port }));
        }
        let rejected =
            ["", "a/b", "ext::true", "fd::3", "--help", "ssh://-oX/a", "-u@h:a", "ftp://h/a", "https://h/a?t=1"];
        for url in rejected.into_iter().chain(["ssh://u:p@h/a", "https://h/a\nb", "file://h/a"]) {
            assert!(remote(url).is_err(), "{url}");
        }
    }

    #[test]
    fn credentials_in_a_url_are_stored_encrypted_and_only_for_that_url() {
        let vault = Vault::of(&[7; 32]);
        let request = CatalogAdd { url: "https://ann:p%40ss@git.example/a.git".into(), ..CatalogAdd::default() };
        let source = validate("a", request, false, &vault).unwrap();
        assert_eq!(source.url, "https://git.example/a.git");
        let credentials = Credentials::open(&vault, &source).unwrap();
        assert_eq!((&*credentials.username, &*credentials.password), ("ann", "p@ss"));
        assert!(Credentials::open(&vault, &CatalogSource { url: "https://other.example/".into(), ..source }).is_err());
        let local = || CatalogAdd { url: "/srv/a".into(), ..CatalogAdd::default() };
        assert!(validate("a", local(), false, &vault).is_err() && validate("a", local(), true, &vault).is_ok());
    }

    #[test]
    fn link_local_addresses_are_never_allowed_and_loopback_only_for_an_administrator() {
        let check = |ip: &str, may_be_local| check_address(ip.parse().unwrap(), may_be_local).is_ok();
        for ip in ["169.254.0.7", "::ffff:169.254.0.7", "fe80::1", "0.0.0.0", "::", "224.0.0.1"] {
            assert!(!check(ip, true), "{ip}");
        }
        assert!(check("127.0.0.1", true) && !check("127.0.0.1", false) && !check("::1", false));
        assert!(check("192.0.2.7", false) && check("10.0.0.7", false));
    }
}
