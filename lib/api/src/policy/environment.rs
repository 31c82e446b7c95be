//! The network policy of an environment. It also accepts the field names of Rancher 1.6.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::PortRange;
use crate::is_default;
use crate::selector::Selector;

/// How far the default network of a stack reaches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Isolation {
    /// The default networks of all stacks form one network, as in Rancher.
    #[default]
    Flat,
    /// Each stack's default network is separate, as in Docker.
    Stack,
}

impl Isolation {
    pub fn name(self) -> &'static str {
        match self {
            Self::Flat => "flat",
            Self::Stack => "stack",
        }
    }
}

/// Rules for the connections between the containers of an environment. The body of `PUT /v1/policy`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct EnvironmentPolicy {
    /// The action if neither one of `rules` nor the server's own ingress rules decide.
    #[serde(alias = "defaultPolicyAction", alias = "default")]
    pub default_action: Action,
    /// The first rule that matches decides.
    #[serde(alias = "policy")]
    pub rules: Vec<EnvironmentRule>,
}

impl EnvironmentPolicy {
    /// Whether the default action or any rule denies connections. For Remuda's own crates.
    #[doc(hidden)]
    pub fn denies_any(&self) -> bool {
        self.default_action == Action::Deny || self.rules.iter().any(|rule| rule.action == Action::Deny)
    }
}

/// A rule has exactly one of `within`, `between`, or `from` with `to`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct EnvironmentRule {
    #[serde(default, skip_serializing_if = "is_default")]
    pub within: Option<Within>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub between: Option<Between>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub from: Option<Member>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub to: Option<Member>,
    /// Empty means all ports.
    #[serde(default, skip_serializing_if = "is_default")]
    pub ports: Vec<PortRange>,
    pub action: Action,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = PolicyAction)]
pub enum Action {
    #[default]
    Allow,
    Deny,
}

impl Action {
    pub fn name(self) -> &'static str {
        match self {
            Self::Allow => "allow",
            Self::Deny => "deny",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = PolicyWithin)]
pub enum Within {
    /// Both containers belong to the same stack.
    Stack,
    /// Both belong to the same service or to its sidekicks.
    Service,
    /// The client's service links to the server's.
    Linked,
}

/// Matches the connections within a group of services. Exactly one field is set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
#[schema(as = PolicyBetween)]
pub struct Between {
    /// Both have this label, with the same value.
    #[serde(alias = "groupBy", skip_serializing_if = "is_default")]
    pub group_by: Option<String>,
    /// The labels of both match.
    #[serde(skip_serializing_if = "is_default")]
    pub selector: Option<Selector>,
}

/// The services whose labels match.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = PolicyMember)]
pub struct Member {
    pub selector: Selector,
}
