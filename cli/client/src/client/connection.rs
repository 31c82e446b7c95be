//! Where the server is, how it proves that it is ours, and the key that proves who asks.

pub mod atomic;
pub mod context;
pub(super) mod known;

use std::fs;
use std::path::{Path, PathBuf};

use remuda_api::{environment, names};
use reqwest::header::{HeaderMap, HeaderValue};

use self::context::Store;
use crate::common::failure::{Context, Failure};

/// The server's data directory where nothing else is said: root on that host needs no flags.
pub const DEFAULT_DATA_DIR: &str = "/var/lib/remuda";
/// The API on this very host.
pub const DEFAULT_API: &str = "https://127.0.0.1:8443";
/// The fleet's CA certificate (PEM) in the server's data directory.
pub const CA_FILE: &str = "ca.pem";
/// The first API key in the server's data directory, 0600.
pub const KEY_FILE: &str = "admin.key";
/// The record of `remuda init`, which names the API address and the data directory of the server on this host.
pub const INIT_FILE: &str = "/etc/remuda/init.json";
/// Keys and certificates are a few KiB; a larger file is another file.
const FILE_MAX_BYTES: u64 = 1 << 20;

/// How to reach the server; the same for every command.
#[derive(Clone, Debug, Default, clap::Args)]
#[command(next_help_heading = "Connection")]
pub struct ConnectionArgs {
    /// Stored context to use [default: the one selected with `remuda context use`]
    #[arg(long, env = "REMUDA_CONTEXT", value_name = "NAME", global = true, hide_env_values = true)]
    pub context: Option<String>,
    /// Address of a server's API, or of several separated by commas [default: https://127.0.0.1:8443]
    #[arg(long, env = "REMUDA_API", value_name = "URL", global = true, hide_env_values = true)]
    pub api: Option<String>,
    /// File that contains the fleet's CA certificate, in PEM format [default: /var/lib/remuda/ca.pem]
    #[arg(long, env = "REMUDA_CA", value_name = "FILE", global = true, hide_env_values = true)]
    pub ca: Option<PathBuf>,
    /// File that contains the API key [default: /var/lib/remuda/admin.key]
    #[arg(long, env = "REMUDA_KEY_FILE", value_name = "FILE", global = true, hide_env_values = true)]
    pub key_file: Option<PathBuf>,
    /// Environment to work in [default: the environment of the API key]
    #[arg(long, env = "REMUDA_ENVIRONMENT", value_name = "NAME", global = true, hide_env_values = true)]
    pub environment: Option<String>,
}

/// All that is needed to ask; the key is never printed.
pub struct Connection {
    /// `https://host:port`, without a path.
    pub api: String,
    /// Further servers of the fleet, tried in order if `api` does not respond.
    pub other_apis: Vec<String>,
    pub ca_pem: Vec<u8>,
    /// The context that `ca_pem` came from, which is updated when the CA is rotated.
    pub ca_context: Option<String>,
    /// Where `ca_pem` was read, for error messages.
    pub ca_file: PathBuf,
    pub key: String,
    pub key_file: PathBuf,
    /// Of every request, beside the key.
    pub headers: HeaderMap,
}

/// The server on this host: the one that `remuda init` set up, or one with the default flags.
#[derive(serde::Deserialize)]
pub struct LocalServer {
    pub api: String,
    pub data_dir: PathBuf,
}

impl LocalServer {
    pub fn find() -> Self {
        let recorded = fs::read(INIT_FILE).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
        recorded.unwrap_or_else(|| Self { api: DEFAULT_API.into(), data_dir: DEFAULT_DATA_DIR.into() })
    }
}

/// The context that applies to a command.
struct Selected {
    name: String,
    file: PathBuf,
    context: context::Context,
}

impl ConnectionArgs {
    /// What a command talks to: flags, then the environment, then the context, then the files of a server on this host.
    pub fn connection(&self) -> Result<Connection, Failure> {
        self.resolve(true)
    }

    /// The same with an empty key, for logging in.
    pub fn anonymous(&self) -> Result<Connection, Failure> {
        self.resolve(false)
    }

    /// The name of the stored context that applies, if any.
    pub fn selected_context(&self) -> Result<Option<String>, Failure> {
        Ok(self.selected(&self.apis()?)?.map(|selected| selected.name))
    }

    fn apis(&self) -> Result<Vec<String>, Failure> {
        self.api.iter().flat_map(|list| list.split(',')).map(|address| api_url(address.trim())).collect()
    }

    fn resolve(&self, needs_key: bool) -> Result<Connection, Failure> {
        let mut other_apis = self.apis()?;
        let selected = self.selected(&other_apis)?;
        let context = selected.as_ref().map(|selected| &selected.context);
        let local = LocalServer::find();
        if other_apis.is_empty() {
            other_apis.push(api_url(context.map_or(&local.api, |context| &context.api))?);
            other_apis.extend(context.iter().flat_map(|context| &context.other_apis).cloned());
        }
        let api = other_apis.remove(0);
        let ca_context = selected.as_ref().filter(|_| self.ca.is_none()).map(|selected| selected.name.clone());
        let load = |given: &Option<PathBuf>, stored: Option<&String>, name: &str, what: &str, flag: &str| {
            if let (None, Some(selected), Some(stored)) = (given, &selected, stored) {
                return Ok((selected.file.clone(), stored.clone().into_bytes()));
            }
            let file = given.clone().unwrap_or_else(|| local.data_dir.join(name));
            read(&file, what, flag, given.is_some()).map(|bytes| (file, bytes))
        };
        let (ca_pem, key) = (context.map(|context| &context.ca_pem), context.map(|context| &context.key));
        let (ca_file, ca_pem) = load(&self.ca, ca_pem, CA_FILE, "CA certificate", "--ca (or REMUDA_CA)")?;
        let (key_file, key) = match key {
            _ if !needs_key => Default::default(),
            Some(key) if key.is_empty() && self.key_file.is_none() => {
                return Err(Failure::new("you are not logged in")
                    .advice("run `remuda login`, or select another context with `remuda context use`"));
            }
            _ => {
                let (file, key) = load(&self.key_file, key, KEY_FILE, "API key", "--key-file (or REMUDA_KEY_FILE)")?;
                let key = String::from_utf8(key).ok().map(|key| key.trim().to_owned()).filter(|key| is_key(key));
                let key = key.ok_or_else(|| not_a_key(&file))?;
                (file, key)
            }
        };
        let environment = self.environment.as_ref().or(context.and_then(|context| context.environment.as_ref()));
        Ok(Connection { api, other_apis, ca_pem, ca_context, ca_file, key, key_file, headers: headers(environment)? })
    }

    /// A context never applies if one of `apis` is not among its own addresses, so its key cannot be sent elsewhere.
    fn selected(&self, apis: &[String]) -> Result<Option<Selected>, Failure> {
        let has_credentials = self.ca.is_some() && self.key_file.is_some();
        let name = match &self.context {
            Some(name) => Some(name.clone()).filter(|name| name != context::DEFAULT),
            // A script that gives all three settings does not depend on the user's contexts.
            None if !apis.is_empty() && has_credentials => None,
            None => Store::of_user().map_or(Ok(None), |store| store.current())?,
        };
        let Some(name) = name else { return Ok(None) };
        let store = Store::of_user()?;
        let context = store.load(&name)?;
        let Some(api) = apis.iter().find(|api| **api != context.api && !context.other_apis.contains(api)) else {
            return Ok(Some(Selected { file: store.path(&name)?, name, context }));
        };
        match (&self.context, has_credentials) {
            (None, _) => {}
            (Some(_), true) => {
                eprintln!("warning: the context `{name}` is not used, because --api (or REMUDA_API) selects {api}");
            }
            (Some(_), false) => {
                let message =
                    format!("the context `{name}` is for {}, but --api (or REMUDA_API) is {api}", context.api);
                return Err(Failure::usage(message).advice(
                    "a context's key is sent only to its own address; remove --api, or add --ca and --key-file",
                ));
            }
        }
        Ok(None)
    }
}

fn headers(environment: Option<&String>) -> Result<HeaderMap, Failure> {
    let mut headers = HeaderMap::new();
    if let Some(name) = environment {
        // Also an empty one: a script whose variable is not set must not change the default environment instead.
        names::check_label(name).map_err(|why| {
            Failure::usage(format!("--environment (or REMUDA_ENVIRONMENT) {name:?} {why}"))
                .advice("`remuda env ls` lists the environments")
        })?;
        headers.insert(environment::HEADER, HeaderValue::from_str(name).cannot("select the environment")?);
    }
    Ok(headers)
}

/// Accepts `host`, `host:port` and `https://host:port/`.
pub(super) fn api_url(text: &str) -> Result<String, Failure> {
    let refuse = |why: &str| Failure::usage(format!("--api {text:?} {why}")).advice("write it as https://ADDRESS:8443");
    if text.starts_with("http://") {
        return Err(refuse("uses plain HTTP, but the server requires TLS"));
    }
    let text = &remuda_api::authority::bracketed(text);
    let url = if text.contains("://") { text.to_owned() } else { format!("https://{text}") };
    let mut url = reqwest::Url::parse(&url).map_err(|cause| refuse(&format!("is not a valid address: {cause}")))?;
    if url.scheme() != "https" || url.host_str().is_none() {
        return Err(refuse("is not an HTTPS address"));
    }
    let says_port = text.trim_end_matches('/').rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
    if url.port().is_none() && !says_port {
        let _ = url.set_port(Some(8443));
    }
    Ok(url.origin().ascii_serialization())
}

fn read(file: &Path, what: &str, flag: &str, is_chosen: bool) -> Result<Vec<u8>, Failure> {
    let found = fs::metadata(file).and_then(|meta| {
        if meta.len() > FILE_MAX_BYTES {
            return Err(std::io::Error::other("the file is larger than 1 MiB"));
        }
        fs::read(file)
    });
    let is_lost_admin_key = file.ends_with(KEY_FILE) && !file.exists() && file.with_file_name("state.redb").exists();
    found.cannot(format!("read the {what} {}", file.display())).map_err(|failure| match is_chosen {
        _ if is_lost_admin_key => failure.advice("create a new one with `remuda recover admin-key`, as root"),
        true => failure.advice(format!("check {flag}")),
        false => failure.advice(format!(
            "on the server's host, run the command as root; on another machine, select a fleet with `remuda context`, \
             or give the file with {flag}"
        )),
    })
}

/// A key travels in a header: visible ASCII only.
fn is_key(key: &str) -> bool {
    !key.is_empty() && key.bytes().all(|byte| byte.is_ascii_graphic())
}

fn not_a_key(file: &Path) -> Failure {
    Failure::new(format!("{} does not contain an API key", file.display()))
        .advice("a key is one line of letters and digits; check --key-file (or REMUDA_KEY_FILE)")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_that_is_missing_from_a_servers_directory_names_the_recovery() {
        let dir = tempfile::tempdir().unwrap();
        let advice = || format!("{:?}", read(&dir.path().join(KEY_FILE), "API key", "--key-file", true).unwrap_err());
        assert!(advice().contains("check --key-file"));
        fs::write(dir.path().join("state.redb"), "").unwrap();
        assert!(advice().contains("remuda recover admin-key"));
    }

    #[test]
    fn an_address_becomes_an_https_origin() {
        for (text, url) in [
            ("10.0.0.1", "https://10.0.0.1:8443"),
            ("10.0.0.1:9000", "https://10.0.0.1:9000"),
            ("https://h1.example:8443/", "https://h1.example:8443"),
            ("https://h1.example:443", "https://h1.example"),
            ("[::1]:8443", "https://[::1]:8443"),
        ] {
            assert_eq!(api_url(text).unwrap(), url, "{text}");
        }
    }

    #[test]
    fn what_is_no_https_address_is_refused() {
        for text in ["http://10.0.0.1:8443", "", "ftp://x", "https://"] {
            assert!(api_url(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_key_with_blanks_or_control_characters_is_none() {
        assert!(is_key("rk_abc-123"));
        assert!(!is_key("") && !is_key("a b") && !is_key("a\nb") && !is_key("schlüssel"));
    }
}
