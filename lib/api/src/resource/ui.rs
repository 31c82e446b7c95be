//! One-time login links and stacks as Compose text, which the web UI uses.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::apply::StackApplied;
use crate::source::{ComposeProject, StackSource};
use crate::spec::StackSpec;

/// Request body of `POST /v1/ui/links`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct LoginLinkCreate {
    /// The path to open after the login. The default is the overview of the request's environment.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub return_to: Option<String>,
}

/// A link that logs one browser in.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct LoginLink {
    /// The path and query to open on any server of the fleet. It is returned only once.
    pub path: String,
    pub expires: String,
    /// The DNS names for which the servers have a public certificate. Omitted if empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub public_names: Vec<String>,
}

/// A stack, or one revision of a service, as a Compose file.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct ComposeText {
    pub text: String,
    /// The generation of the stack's latest change.
    pub index: u64,
}

/// Request body of `POST /v1/stacks/{stack}/plan`.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ComposeDraft {
    /// A Compose file. It can refer only to the files of `project`.
    pub text: String,
    /// The values for `${NAME}`.
    #[serde(default)]
    pub variables: BTreeMap<String, String>,
    /// More values, as the text of a `.env` file. `variables` takes precedence, as the shell does for `remuda up`.
    /// Errors in it have the file name `<dotenv>`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub dotenv: String,
    /// As in the stack's stored source.
    #[serde(default)]
    pub project: ComposeProject,
    /// As in `PUT /v1/stacks/{stack}`.
    #[serde(default)]
    pub prune: bool,
    /// As in `PUT /v1/stacks/{stack}`.
    #[serde(default)]
    pub upgrade: bool,
}

/// The result of checking a Compose file.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct ComposePlan {
    pub errors: Vec<ComposeDiagnostic>,
    pub warnings: Vec<ComposeDiagnostic>,
    /// The spec to send to `PUT /v1/stacks/{stack}`. Null if there are errors.
    pub spec: Option<StackSpec>,
    /// The source to send with it. Null if there are errors, or if it cannot be stored.
    #[serde(default)]
    pub source: Option<StackSource>,
    /// What applying the spec would change. Null if there are errors.
    pub plan: Option<StackApplied>,
    /// The deployed stack as a Compose file. Empty if it does not exist.
    pub before: String,
    /// The new spec in the same form. Empty if there are errors.
    pub after: String,
}

/// An error or a warning with its position in the file.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct ComposeDiagnostic {
    /// The path of one of the project's other files. Omitted for the first Compose file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
    /// From 1.
    pub line: u32,
    /// From 1, in characters.
    pub column: u32,
    /// In bytes. It can be 0, and ends within the line.
    pub length: u32,
    /// The key, such as `services.web.ports[0]`. Empty for the whole file.
    pub field: String,
    pub message: String,
}
