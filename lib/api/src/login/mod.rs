//! Users, login providers, sessions and service identities.
//!
//! Types that carry a password or token do not implement `Debug`, so they cannot end up in a log.

pub mod identity;
mod provider;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub use provider::{
    Backend, GitHubSettings, LOCAL, LdapSettings, LoginMethod, OidcSettings, Provider, ProviderSet, ProviderSettings,
    SESSION_TTL_DEFAULT_S,
};

use crate::access::Role;

/// Distinguishes a session token from an API key.
pub const SESSION_PREFIX: &str = "remuda_session_";

/// Splits `name@provider`. A name without `@` belongs to the local provider.
pub fn split_name(full_name: &str) -> (&str, &str) {
    full_name.rsplit_once('@').unwrap_or((full_name, LOCAL))
}

/// A local account, or a user of an external provider who has logged in.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct User {
    /// `NAME` for a local account, and otherwise `NAME@PROVIDER`.
    pub name: String,
    pub provider: String,
    /// Whether the user is a server administrator, directly or through a group.
    pub admin: bool,
    pub disabled: bool,
    /// The groups of an external user are those of the last login or check.
    pub groups: Vec<String>,
    pub created: String,
    pub last_login: Option<String>,
}

/// Creates or changes a user. Omitted fields stay as they are.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct UserChange {
    /// Required for a new local account. A new password ends the user's sessions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub password: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub admin: Option<bool>,
    /// Disabling a user ends their sessions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disabled: Option<bool>,
    /// Only for local accounts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub groups: Option<Vec<String>>,
}

/// Request body of `PUT /v1/password`.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PasswordChange {
    pub current_password: String,
    pub new_password: String,
}

/// Request body of `POST /v1/login`.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PasswordLogin {
    /// The default is `local`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub provider: Option<String>,
    /// The name at the provider, without `@PROVIDER`.
    pub user: String,
    pub password: String,
    /// Return the session as an HttpOnly cookie instead of a token.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cookie: bool,
}

/// A new session.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct LoggedIn {
    pub user: String,
    /// The bearer token. It is returned only once, and not if the session is in a cookie.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    pub expires: String,
    /// Why the user may have fewer roles than expected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// Request body of `POST /v1/login/device`.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DeviceStart {
    pub provider: String,
}

/// A device login (RFC 8628) that waits for the user.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct DeviceLogin {
    /// Identifies the login in `POST /v1/login/device/token`.
    pub handle: String,
    /// The user enters this code at `verification_url`.
    pub user_code: String,
    pub verification_url: String,
    /// The time to wait before each poll.
    pub interval_s: u64,
    pub expires_in_s: u64,
}

/// Request body of `POST /v1/login/device/token`.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DevicePoll {
    pub handle: String,
}

/// The progress of a device login.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct DeviceStatus {
    /// Null until the user has approved the login.
    pub session: Option<LoggedIn>,
    /// The client must add five seconds to its interval.
    pub slow_down: bool,
}

/// A login that has not expired, without its token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Session {
    pub id: String,
    pub user: String,
    /// The IP address from which the user logged in.
    pub source: String,
    pub created: String,
    pub expires: String,
    /// Whether this request used it.
    pub current: bool,
}

/// The identity of a request, and its rights.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct Whoami {
    /// `user`, `key` or `service`.
    pub kind: String,
    pub name: String,
    pub admin: bool,
    pub groups: Vec<String>,
    pub expires: Option<String>,
    pub environments: Vec<EnvironmentRole>,
    /// With a session cookie, every change needs this value in the `Remuda-CSRF-Token` header.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub csrf_token: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EnvironmentRole {
    pub environment: String,
    pub role: Role,
    pub host_access: bool,
    /// Null means all stacks.
    pub stacks: Option<Vec<String>>,
}
