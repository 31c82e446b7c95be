//! Entries and settings of the audit log.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::is_default;

/// A change, login, `exec` or denied request. IDs increase over time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AuditEntry {
    pub id: u64,
    pub time: String,
    /// `key:NAME`, `user:NAME`, `service:STACK/SERVICE`, `hook:NAME` or `anonymous`.
    pub actor: String,
    /// The client's IP address.
    pub source: String,
    /// Empty if the request concerns the server as a whole.
    pub environment: String,
    /// The kind of object and the operation, such as `stack.apply`.
    pub action: String,
    /// The name of the object, such as `shop/web`. Several names are separated by commas.
    pub object: String,
    pub result: AuditResult,
    /// The HTTP status of the response.
    pub status: u16,
    /// What changed, or why the request was denied.
    #[serde(default, skip_serializing_if = "is_default")]
    pub detail: String,
    /// The number of requests. Repetitions of a denied or failed request within a minute share one entry.
    pub count: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum AuditResult {
    #[default]
    Ok,
    /// The credentials were invalid, or lacked a permission.
    Denied,
    /// The request was permitted, but was invalid or could not be carried out.
    Failed,
}

impl AuditResult {
    pub fn name(self) -> &'static str {
        match self {
            AuditResult::Ok => "ok",
            AuditResult::Denied => "denied",
            AuditResult::Failed => "failed",
        }
    }
}

/// How much of the audit log the server keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AuditRetention {
    /// Older entries are deleted.
    pub max_age_s: u64,
    /// The limit for successful requests. The others have separate limits.
    pub max_entries: u32,
}

impl Default for AuditRetention {
    fn default() -> Self {
        AuditRetention { max_age_s: 90 * 24 * 3600, max_entries: 20_000 }
    }
}
