//! A stack as it is declared, and what that changes.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::image::ResolveImage;
use crate::resource::Port;
use crate::source::StackSource;
use crate::spec::StackSpec;

/// Request body of `PUT /v1/stacks/{name}`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct StackApply {
    pub spec: StackSpec,
    /// Remove the stack's services that the spec does not list.
    #[serde(default)]
    pub prune: bool,
    /// Report the changes without applying them.
    #[serde(default)]
    pub dry_run: bool,
    /// Apply only if the stack's index still has this value. 0 means that the stack must not exist.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub check_index: Option<u64>,
    /// Apply only if a dry run would still return this `plan_digest`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub check_plan: Option<String>,
    /// Keep the replaced containers, stopped, until the upgrade is confirmed or rolled back.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub upgrade: bool,
    /// Replace the containers of every listed service, even if the service is unchanged.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
    /// First confirm any pending upgrades of the listed services.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub confirm: bool,
    /// Reason for the change, stored in the revision history.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub cause: String,
    /// When to resolve image tags to digests.
    #[serde(default, skip_serializing_if = "ResolveImage::is_default")]
    pub resolve_image: ResolveImage,
    /// Let `auto_publish` publish a port that is stored as private.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub publish_private_ports: bool,
    /// The services that this request creates leave their published ports to the hosts' other programs, until
    /// `PUT /v1/port-handover` switches them. Requires host access.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hold_ports: bool,
    /// Deploy the content of each secret and config, even if it is unchanged and the value was rotated since.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub overwrite_rotated: bool,
    /// The files that `spec` was made from, to be stored for the editor. If omitted, the stored ones stay.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<Box<StackSource>>,
}

/// Request body of `POST /v1/stacks/{stack}/undo`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct StackUndo {
    /// Report the changes without applying them.
    #[serde(default)]
    pub dry_run: bool,
    /// Apply only if the stack's index still has this value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub check_index: Option<u64>,
}

impl StackUndo {
    pub fn new(dry_run: bool, check_index: Option<u64>) -> Self {
        Self { dry_run, check_index }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct StackApplied {
    /// Fleet generation after the change.
    pub generation: u64,
    /// Generation of the stack's latest change, including this one. 0 if the stack does not exist.
    #[serde(default)]
    pub index: Option<u64>,
    /// Identifies the plan of a dry run: the stack's index, the spec and the digests of its images. Omitted otherwise.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan_digest: Option<String>,
    /// One line per change: `web: scale 2 -> 6`.
    pub changes: Vec<String>,
    /// Running services that the spec does not list. Only `prune` removes them.
    pub surplus: Vec<String>,
    /// One line per warning, for example for each reverted change, use of host access and service that stays stopped.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// The effect on each service of the stack, sorted by name.
    #[serde(default)]
    pub services: Vec<ServiceChange>,
    /// Observed connections that were allowed before the change and are denied after it. Omitted if empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub blocked_connections: Vec<crate::policy::Connection>,
}

/// The effect of applying a stack on one service.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ServiceChange {
    pub service: String,
    pub action: ChangeAction,
    /// Whether its containers are replaced.
    pub replaces_containers: bool,
    /// The fields that differ, if the action is `changed`.
    pub fields: Vec<FieldChange>,
    /// The ports that become reachable from outside the fleet, with the numbers that the server chose. Omitted if empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub opened_ports: Vec<Port>,
    /// The routes of the ingress that the service gains, each as its rule and entry points. Omitted if empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub added_routes: Vec<String>,
    /// The routes that it loses, in the same form. Omitted if empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub removed_routes: Vec<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ChangeAction {
    Created,
    Changed,
    Removed,
    /// The service is not in the spec and is left unchanged.
    Kept,
    #[default]
    Unchanged,
}

impl ChangeAction {
    /// Is the service another one afterwards?
    pub fn is_any(self) -> bool {
        matches!(self, Self::Created | Self::Changed | Self::Removed)
    }
}

/// A changed field, named as in `GET /v1/services/{stack}/{service}/spec`. `scale` is the replica count.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct FieldChange {
    /// Path of the field, such as `ports[0].published`. Both values are null for fields that may contain secrets
    /// (`environment`, `log_options`, `driver_options`, `pre_start`).
    pub field: String,
    /// Previous value, or null if the field was not set.
    #[schema(value_type = Value)]
    pub old: serde_json::Value,
    /// New value, or null if the field is no longer set.
    #[schema(value_type = Value)]
    pub new: serde_json::Value,
}
