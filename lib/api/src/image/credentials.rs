//! Registry credentials in Docker's `config.json`, and the output of Docker's credential helpers.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;

use super::reference::Reference;
use crate::resource::RegistryLogin;

/// The user name that marks a password as an identity token.
pub const TOKEN_USER: &str = "<token>";
/// Docker stores the credentials for Docker Hub under this address.
const DOCKER_HUB_ADDRESS: &str = "https://index.docker.io/v1/";

/// The parts of `config.json` that concern credentials.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct DockerConfig {
    auths: BTreeMap<String, Auth>,
    cred_helpers: BTreeMap<String, String>,
    creds_store: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Auth {
    /// `USER:PASSWORD` in base64.
    auth: String,
    identitytoken: String,
}

/// A call of a credential helper: run `PROGRAM get` with `address` on standard input.
#[derive(Debug, PartialEq, Eq)]
pub struct Helper {
    pub program: String,
    pub address: String,
}

impl DockerConfig {
    /// The helper that `credHelpers` names for `registry`.
    pub fn registry_helper(&self, registry: &str) -> Option<Helper> {
        Helper::new(entry(&self.cred_helpers, registry)?, registry)
    }

    /// The same, or else the default helper in `credsStore`.
    pub fn helper(&self, registry: &str) -> Option<Helper> {
        self.registry_helper(registry).or_else(|| Helper::new(&self.creds_store, registry))
    }

    /// The credentials for `registry` that are in the file itself.
    pub fn login(&self, registry: &str) -> Option<RegistryLogin> {
        let auth = entry(&self.auths, registry)?;
        if !auth.identitytoken.is_empty() {
            return Some(RegistryLogin { username: TOKEN_USER.into(), password: auth.identitytoken.clone() });
        }
        let pair = String::from_utf8(STANDARD.decode(&auth.auth).ok()?).ok()?;
        let (username, password) = pair.split_once(':')?;
        Some(RegistryLogin { username: username.into(), password: password.into() })
    }
}

fn entry<'a, T>(entries: &'a BTreeMap<String, T>, registry: &str) -> Option<&'a T> {
    entries.iter().find(|(address, _)| Reference::is_same_registry(address, registry)).map(|(_, entry)| entry)
}

impl Helper {
    fn new(name: &str, registry: &str) -> Option<Helper> {
        let is_hub = Reference::is_same_registry(DOCKER_HUB_ADDRESS, registry);
        let address = if is_hub { DOCKER_HUB_ADDRESS } else { registry }.to_owned();
        (!name.is_empty()).then(|| Helper { program: format!("docker-credential-{name}"), address })
    }

    /// Interprets the result of the call. Returns `None` if the helper has no credentials for the address.
    pub fn parse(&self, is_success: bool, stdout: &[u8], stderr: &[u8]) -> Result<Option<RegistryLogin>, String> {
        #[derive(Deserialize)]
        #[serde(rename_all = "PascalCase")]
        struct Output {
            username: String,
            secret: String,
        }
        if !is_success {
            let message = [stdout, stderr].map(String::from_utf8_lossy).join(" ");
            return match message.contains("credentials not found") {
                true => Ok(None),
                false => Err(format!("{} failed: {}", self.program, message.trim())),
            };
        }
        // The parser's message could quote the secret.
        let Output { username, secret } =
            serde_json::from_slice(stdout).map_err(|_| format!("{} did not print credentials", self.program))?;
        Ok((!secret.is_empty()).then_some(RegistryLogin { username, password: secret }))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn pair(login: Option<RegistryLogin>) -> Option<String> {
        login.map(|login| format!("{} {}", login.username, login.password))
    }

    #[test]
    fn a_registry_helper_takes_precedence_over_the_default_store() {
        let config = json!({"credsStore": "pass", "credHelpers": {"a.example": "cloud"}});
        let config: DockerConfig = serde_json::from_value(config).unwrap();
        let call = |registry| config.helper(registry).map(|helper| format!("{} {}", helper.program, helper.address));
        assert_eq!(call("a.example").as_deref(), Some("docker-credential-cloud a.example"));
        assert_eq!(call("docker.io").as_deref(), Some("docker-credential-pass https://index.docker.io/v1/"));
        assert_eq!(config.registry_helper("b.example"), None);
    }

    #[test]
    fn the_file_can_hold_passwords_and_identity_tokens() {
        let auths = json!({"https://a.example": {"auth": STANDARD.encode("ann:a:b?")}, "b.example": {"identitytoken": "t"}, "c.example": {}});
        let config: DockerConfig = serde_json::from_value(json!({"auths": auths})).unwrap();
        assert_eq!(pair(config.login("a.example")).as_deref(), Some("ann a:b?"));
        assert_eq!(pair(config.login("b.example")).as_deref(), Some("<token> t"));
        assert_eq!((pair(config.login("c.example")), config.helper("a.example")), (None, None));
    }

    #[test]
    fn missing_credentials_are_not_a_failure_of_the_helper() {
        let helper = Helper::new("x", "a.example").unwrap();
        let parse = |is_success, stdout: &str| helper.parse(is_success, stdout.as_bytes(), b"").map(pair);
        assert_eq!(parse(true, r#"{"Username":"ann","Secret":"s"}"#), Ok(Some("ann s".into())));
        assert_eq!(parse(false, "credentials not found in native keychain\n"), Ok(None));
        assert_eq!(parse(false, "locked"), Err("docker-credential-x failed: locked".into()));
        assert_eq!(parse(true, "\"secret\""), Err("docker-credential-x did not print credentials".into()));
    }
}
