//! The settings of login providers.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The name of the built-in provider of local accounts.
pub const LOCAL: &str = "local";
/// One working day, with a margin.
pub const SESSION_TTL_DEFAULT_S: u64 = 16 * 3600;
const CHECK_INTERVAL_DEFAULT_S: u64 = 300;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ProviderSettings {
    pub backend: Backend,
    /// CA certificates in PEM format, which replace the system's for this provider.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_pem: Option<String>,
    /// Members of these groups are server administrators. The names have no `@PROVIDER`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub admin_groups: Vec<String>,
    /// The lifetime of a session. The default is 16 hours.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub session_ttl_s: Option<u64>,
    /// How often the server checks its users at the provider. The default is 5 minutes, and 0 means never.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub check_interval_s: Option<u64>,
}

impl ProviderSettings {
    /// None if users are not checked.
    pub fn check_interval(&self) -> Option<Duration> {
        let interval_s = self.check_interval_s.unwrap_or(CHECK_INTERVAL_DEFAULT_S);
        (interval_s > 0 && self.backend != Backend::Local).then(|| Duration::from_secs(interval_s))
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = LoginBackend)]
pub enum Backend {
    #[default]
    Local,
    Oidc(OidcSettings),
    Ldap(LdapSettings),
    GitHub(GitHubSettings),
}

impl Backend {
    pub fn kind(&self) -> &'static str {
        match self {
            Backend::Local => "local",
            Backend::Oidc(_) => "oidc",
            Backend::Ldap(_) => "ldap",
            Backend::GitHub(_) => "github",
        }
    }

    /// Whether Remuda receives the password. Otherwise the user logs in on the provider's site.
    pub fn takes_password(&self) -> bool {
        matches!(self, Backend::Local | Backend::Ldap(_))
    }

    pub fn url(&self) -> Option<&str> {
        match self {
            Backend::Local => None,
            Backend::Oidc(settings) => Some(&settings.issuer),
            Backend::Ldap(settings) => Some(&settings.url),
            Backend::GitHub(settings) => Some(&settings.url),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct OidcSettings {
    pub issuer: String,
    pub client_id: String,
    /// Scopes in addition to `openid`. The default is `profile` and `email`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub scopes: Vec<String>,
    /// The default is `preferred_username`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user_claim: Option<String>,
    /// The default is `groups`. Dots select a nested claim.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub groups_claim: Option<String>,
    /// The client for the device flow, if it differs from the one for browsers or takes no secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub device_client_id: Option<String>,
    /// Accept an email address as a user's name even if the provider has not verified it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub trust_unverified_email: bool,
    /// Request a refresh token, with which the server checks users. In a request, it defaults to true unless checks are off.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offline_access: Option<bool>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LdapSettings {
    /// `ldaps://HOST`, or `ldap://HOST` for StartTLS.
    pub url: String,
    /// Use the attributes and nested groups of Active Directory as defaults.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub active_directory: bool,
    /// The account that searches the directory. Without it, searches are anonymous.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bind_dn: Option<String>,
    pub user_base: String,
    /// The default is `uid`, or `sAMAccountName`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user_attribute: Option<String>,
    /// An additional filter that users must match.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user_filter: Option<String>,
    /// Without it, users have no groups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group_base: Option<String>,
    /// Finds a user's groups. `{dn}` and `{name}` stand for the user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group_filter: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct GitHubSettings {
    /// `https://github.com`, or the address of a GitHub Enterprise Server.
    pub url: String,
    pub client_id: String,
}

/// A login provider, without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Provider {
    pub name: String,
    pub settings: ProviderSettings,
    pub has_secret: bool,
}

/// Request body of `PUT /v1/providers/{name}`. It replaces all settings and the secret.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ProviderSet {
    pub settings: ProviderSettings,
    /// The client secret, or the password of `bind_dn`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret: Option<String>,
    /// The secret of `device_client_id`. Without it, that client is public.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub device_secret: Option<String>,
    /// Store the settings without contacting the provider.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skip_check: bool,
}

/// What a client needs to know about a provider before it logs in.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LoginMethod {
    pub provider: String,
    /// `local`, `ldap`, `oidc` or `github`.
    pub kind: String,
    /// If true, log in with `POST /v1/login`. Otherwise use the device or browser flow.
    pub takes_password: bool,
}
