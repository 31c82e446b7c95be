//! Access control: roles, members, the audit log, quotas and deploy hooks.

mod audit;
mod hook;
mod quota;

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub use audit::{AuditEntry, AuditResult, AuditRetention};
pub use hook::{Hook, HookAction, HookCreate, HookCreated};
pub use quota::{Quota, QuotaLimits, QuotaUsage};

/// A role in one environment. From `read-only` on, each role includes the ones before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    /// Only for API keys. Can list and change blocks, and nothing else.
    Blocker = -1,
    /// Can view objects and read logs.
    ReadOnly,
    /// Can also deploy stacks without host access, and run commands in their containers.
    Restricted,
    /// Can also manage hosts and shared settings, and deploy services with host access.
    Member,
    /// Can also manage members, keys and stack quotas, and read the audit log.
    Owner,
}

impl Role {
    /// The roles that a member can have.
    pub const ALL: [Role; 4] = [Role::ReadOnly, Role::Restricted, Role::Member, Role::Owner];

    /// Whether it has every right of `other`.
    pub fn includes(self, other: Role) -> bool {
        if other == Role::Blocker { self == other || self >= Role::Member } else { self >= other }
    }

    pub fn name(self) -> &'static str {
        match self {
            Role::Blocker => "blocker",
            Role::ReadOnly => "read-only",
            Role::Restricted => "restricted",
            Role::Member => "member",
            Role::Owner => "owner",
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Role {
    type Err = String;

    fn from_str(text: &str) -> Result<Role, String> {
        // Rancher writes `readonly`.
        let name = if text == "readonly" { "read-only" } else { text };
        let found = Role::ALL.into_iter().chain([Role::Blocker]).find(|role| role.name() == name);
        found
            .ok_or_else(|| "the roles are owner, member, restricted and read-only, and blocker for API keys".to_owned())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum MemberKind {
    User,
    Group,
}

impl MemberKind {
    pub fn name(self) -> &'static str {
        match self {
            MemberKind::User => "user",
            MemberKind::Group => "group",
        }
    }
}

/// A user or group that has a role in an environment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Member {
    pub kind: MemberKind,
    pub name: String,
    pub role: Role,
    pub created: String,
}

/// Request body of `PUT /v1/members/{kind}/{name}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct MemberSet {
    pub role: Role,
}
