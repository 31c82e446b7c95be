//! The access control records of one environment.
//!
//! Each kind has a table of its own in the store. A release that predates a table ignores it, so that release rejects a
//! limited key instead of accepting it without its limits.

use std::collections::BTreeSet;
use std::sync::Arc;

use remuda_api::access::{AuditRetention, HookAction, MemberKind, QuotaLimits, Role};
use serde::{Deserialize, Serialize};

use super::State;
use crate::table::{Map, RestoreRule, Schema, Stored, Summary, tables};

tables! {
    #[derive(Clone, Debug, Default, PartialEq)]
    pub struct Access {
        /// By hex SHA-256 of the key.
        pub keys: Map<String, Arc<LimitedKey>>,
        /// By [`Member::id`].
        pub members: Map<String, Arc<Member>>,
        /// By hex SHA-256 of the secret.
        pub hooks: Map<String, Arc<Hook>>,
        /// By the digest of a key or hook.
        pub creators: Map<String, Arc<Creator>>,
        /// By stack name, or [`ENVIRONMENT_QUOTA`].
        pub quotas: Map<String, Arc<QuotaLimits>>,
        /// Used only in the default environment.
        pub audit_retention: Arc<AuditRetention>,
    }
}

/// The key of the environment's own quota. No stack can have this name.
pub const ENVIRONMENT_QUOTA: &str = "*";

/// What an identity may do in one environment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    pub role: Role,
    /// Whether it may add hosts, and deploy what gives access to a host.
    pub host_access: bool,
    /// If set, it can see and change only these stacks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stacks: Option<BTreeSet<String>>,
}

impl Grant {
    /// Host access would defeat a limit to stacks, so a grant never has both.
    pub fn new(role: Role, stacks: Option<BTreeSet<String>>) -> Grant {
        Grant { role, host_access: role >= Role::Member && stacks.is_none(), stacks }
    }

    /// Whether it includes every right that `other` gives.
    pub fn covers(&self, other: &Grant) -> bool {
        let has_stacks = self.stacks.as_ref().is_none_or(|own| other.stacks.as_ref().is_some_and(|s| s.is_subset(own)));
        self.role.includes(other.role) && (self.host_access || !other.host_access) && has_stacks
    }
}

impl Access {
    /// A key of this service that has a right which `grant` lacks.
    pub fn key_beyond(&self, service_id: u32, grant: &Grant) -> Option<&Arc<LimitedKey>> {
        self.keys.values().find(|key| key.service == Some(service_id) && !grant.covers(&key.grant))
    }
}

/// An API key with a role, an expiry time or a limit to stacks.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LimitedKey {
    pub name: String,
    pub created_ms: u64,
    pub grant: Grant,
    /// Whether it is a server administrator until it expires.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_admin: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_ms: Option<u64>,
    /// The ID of the service whose identity this is. The server manages such keys, and `name` is `stack/service`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<u32>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Member {
    pub kind: MemberKind,
    pub name: String,
    pub role: Role,
    pub created_ms: u64,
}

impl Member {
    /// `user:NAME` or `group:NAME`.
    pub fn id(kind: MemberKind, name: &str) -> String {
        format!("{}:{name}", kind.name())
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Hook {
    pub name: String,
    /// A later service with the same name has another ID, and does not inherit the hook.
    pub service_id: u32,
    pub action: HookAction,
    pub created_ms: u64,
    pub author: String,
    /// The rights that its author had. It cannot redeploy a service that has more.
    pub grant: Grant,
}

/// The user of a login provider on whose access a key or hook depends.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Creator {
    pub user: String,
    /// Distinguishes the user from a later one with the same name.
    pub user_created_ms: u64,
}

/// Who requested a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Author {
    /// `kind:name`.
    pub actor: String,
    pub host_access: bool,
}

impl State {
    pub fn remove_orphaned_hooks(&mut self) {
        let has_service = |hook: &Arc<Hook>| self.services.contains_key(&hook.service_id);
        if !self.access.hooks.values().all(has_service) {
            Arc::make_mut(&mut self.access).hooks.retain(|_, hook| has_service(hook));
        }
    }
}

/// A join token; its secret is known to nobody but who holds it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Token {
    pub uses_left: u32,
    pub expires_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ApiKey {
    pub name: String,
    pub created_ms: u64,
    /// It may declare what gives power over a host. Keys of a version without this right had all there was.
    #[serde(default = "yes")]
    pub host_access: bool,
}

fn yes() -> bool {
    true
}

impl Token {
    /// The start of the name in its summary.
    pub const TITLE: &str = "join token ";
}

impl Stored for Token {
    const SCHEMA: Schema<Self> = Schema {
        prefix: "token",
        encrypted: None,
        restore: RestoreRule::Reported(|digest, _| Summary::of(format!("{}{digest:.8}", Token::TITLE), &digest)),
    };
}

impl Stored for ApiKey {
    const SCHEMA: Schema<Self> = Schema {
        prefix: "key",
        encrypted: None,
        restore: RestoreRule::Reported(|digest, key| Summary::of(format!("API key {}", key.name), &digest)),
    };
}

impl Stored for LimitedKey {
    const SCHEMA: Schema<Self> = Schema {
        prefix: "limited-key",
        encrypted: None,
        restore: RestoreRule::Reported(|digest, key| match key.service {
            None => Summary::of(format!("API key {}", key.name), &digest),
            Some(_) => Vec::new(),
        }),
    };
}

impl Stored for Member {
    const SCHEMA: Schema<Self> = Schema {
        prefix: "member",
        encrypted: None,
        restore: RestoreRule::Reported(|id, member| Summary::of(format!("member {id}"), &member.role)),
    };
}

impl Stored for Hook {
    const SCHEMA: Schema<Self> = Schema {
        prefix: "hook",
        encrypted: None,
        restore: RestoreRule::Reported(|digest, hook| Summary::of(format!("hook {}", hook.name), &digest)),
    };
}

/// A restore reports the key or hook itself.
impl Stored for Creator {
    const SCHEMA: Schema<Self> = Schema { prefix: "creator", encrypted: None, restore: RestoreRule::Disposable };
}

impl Stored for QuotaLimits {
    const SCHEMA: Schema<Self> = Schema {
        prefix: "quota",
        encrypted: None,
        restore: RestoreRule::Reported(|stack, limits| match stack {
            ENVIRONMENT_QUOTA => Summary::of("the environment's quota".into(), limits),
            _ => Summary::of(format!("the quota of stack {stack}"), limits),
        }),
    };
}

impl Stored for AuditRetention {
    const SCHEMA: Schema<Self> = Schema {
        prefix: "audit-retention",
        encrypted: None,
        restore: RestoreRule::Reported(|_, retention| Summary::of("the audit log's retention".into(), retention)),
    };
}
