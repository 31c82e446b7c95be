//! Notifiers: URLs to which the server posts when a problem starts or ends.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::resource::status::StatusProblem;

/// The body of a notification.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
#[schema(as = NotifierFormat)]
pub enum Format {
    #[default]
    Json,
    /// For an incoming webhook of Slack, or of a service that accepts the same.
    Slack,
}

/// Request body of `PUT /v1/notifiers/{name}`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NotifierSet {
    /// It is stored encrypted, and never returned.
    pub url: String,
    /// The default is `slack` for a URL at hooks.slack.com, and otherwise `json`.
    #[serde(default)]
    pub format: Option<Format>,
    /// Leave out warnings.
    #[serde(default)]
    pub critical_only: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Notifier {
    pub name: String,
    /// The scheme, host and port of its URL.
    pub origin: String,
    pub format: Format,
    pub critical_only: bool,
    /// When this server last sent to it. Null if it has not since it became the leader.
    pub last_sent: Option<String>,
    /// The number of attempts that have failed since then, and the error of the last one.
    pub failures: u32,
    pub error: Option<String>,
}

/// The body of a POST in the format `json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    pub environment: String,
    /// The name of the server that sent it.
    pub server: String,
    /// Empty in a test message.
    pub notifications: Vec<Notification>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notification {
    pub event: Transition,
    /// A root cause. Its severity is the highest of its own and those of its effects.
    pub problem: StatusProblem,
    /// The first of its effects. Empty when it ends.
    pub effects: Vec<StatusProblem>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Transition {
    /// It has started, or has become critical.
    Started,
    Ended,
}
