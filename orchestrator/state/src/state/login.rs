//! Users, sessions and login providers, which only the default environment has, and the files of service identities.

use std::sync::Arc;

use remuda_api::blob::Content;
use remuda_api::login::ProviderSettings;
use serde::{Deserialize, Serialize};

use crate::table::{Encrypted, Map, RestoreRule, Schema, Stored, Summary, tables};

tables! {
    #[derive(Clone, Debug, Default, PartialEq)]
    pub struct Logins {
        /// By full name.
        pub users: Map<String, Arc<User>>,
        /// By hex SHA-256 of the token.
        pub sessions: Map<String, Arc<Session>>,
        /// By name. `local` is present only if its settings were changed.
        pub providers: Map<String, Arc<Provider>>,
        /// The encrypted files of service identities, by blob ID.
        pub identity_files: Map<String, Arc<Content>>,
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct User {
    /// An Argon2 hash in PHC string format. External users have none. An empty one matches no password.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub password_hash: Option<Content>,
    /// The provider's permanent ID of the account, so that a new account with the same name does not get its rights.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub subject: String,
    pub is_admin: bool,
    pub is_disabled: bool,
    /// Full names.
    pub groups: Vec<String>,
    pub created_ms: u64,
    pub last_login_ms: Option<u64>,
    /// The provider's token from the last login, with which the server checks the account.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub encrypted_token: Option<Content>,
    /// Whether the provider has rejected the account since the last login.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_rejected: bool,
}

impl User {
    /// Binds a cipher text to its user.
    pub fn label(name: &str) -> String {
        format!("user/{name}")
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Session {
    pub user: String,
    pub source: String,
    pub created_ms: u64,
    pub expires_ms: u64,
    /// Set for a login link and for its session. Unless a user holds the session, `user` is empty, so a release that
    /// ignores this field rejects it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub parent: Option<Parent>,
}

impl Session {
    /// Whether it is an unused login link, which cannot authenticate a request.
    pub fn is_link(&self) -> bool {
        self.parent.as_ref().is_some_and(|parent| parent.return_to.is_some())
    }
}

/// The key or session that created a login link.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Parent {
    pub digest: String,
    /// `kind:name`.
    pub actor: String,
    /// None for a key.
    pub user: Option<String>,
    pub expires_ms: Option<u64>,
    /// The path that the link opens. None once it has been used.
    pub return_to: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Provider {
    pub settings: ProviderSettings,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encrypted_secret: Option<Content>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encrypted_device_secret: Option<Content>,
}

impl Provider {
    /// Binds a cipher text to its provider.
    pub fn label(name: &str) -> String {
        format!("provider/{name}")
    }

    pub fn device_label(name: &str) -> String {
        format!("provider/{name}/device")
    }
}

impl Stored for User {
    const SCHEMA: Schema<Self> = Schema {
        prefix: "user",
        encrypted: Some(|name, user| Encrypted::field(User::label(name), user.encrypted_token.as_ref(), None)),
        restore: RestoreRule::Reported(|name, user| {
            let mut parts = Summary::of(format!("user {name}"), &user.is_disabled);
            if user.is_admin {
                parts.extend(Summary::of(format!("the administrator role of {name}"), &()));
            }
            // A provider sets the groups of its users at each login.
            for group in user.groups.iter().filter(|_| user.password_hash.is_some()) {
                parts.extend(Summary::of(format!("the membership of {name} in group {group}"), &()));
            }
            let hash = user.password_hash.iter().filter(|hash| !hash.0.is_empty());
            parts.extend(hash.flat_map(|hash| Summary::of(format!("the password of {name}"), hash)));
            parts
        }),
    };
}

impl Stored for Session {
    const SCHEMA: Schema<Self> = Schema { prefix: "session", encrypted: None, restore: RestoreRule::Disposable };
}

impl Stored for Provider {
    const SCHEMA: Schema<Self> = Schema {
        prefix: "provider",
        encrypted: Some(|name, provider| {
            let title = Some(format!("the secret of login provider {name}"));
            let mut fields = Encrypted::field(Provider::label(name), provider.encrypted_secret.as_ref(), title.clone());
            fields.extend(Encrypted::field(
                Provider::device_label(name),
                provider.encrypted_device_secret.as_ref(),
                title,
            ));
            fields
        }),
        restore: RestoreRule::Reported(|name, provider| Summary::of(format!("login provider {name}"), provider)),
    };
}

/// A file of a service identity.
impl Stored for Content {
    const SCHEMA: Schema<Self> = Schema {
        prefix: "identity",
        encrypted: Some(|id, file| Encrypted::field(id.to_owned(), Some(file), None)),
        restore: RestoreRule::Disposable,
    };
}
