//! Deploy hooks: secret URLs that redeploy or scale one service.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "type", rename_all = "kebab-case", deny_unknown_fields)]
pub enum HookAction {
    /// Resolve the image tag again and replace the containers.
    #[default]
    Redeploy,
    /// Set the number of replicas.
    Scale { replicas: u32 },
    /// Add `step` replicas, or remove some if it is negative. The result stays between `min` and `max`.
    ScaleBy { step: i32, min: u32, max: u32 },
}

/// A deploy hook, without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Hook {
    pub name: String,
    /// `stack/service`.
    pub service: String,
    pub action: HookAction,
    pub created: String,
    /// The actor that created it.
    pub author: String,
}

/// Request body of `POST /v1/hooks`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct HookCreate {
    pub name: String,
    /// `stack/service`.
    pub service: String,
    #[serde(default)]
    pub action: HookAction,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HookCreated {
    pub name: String,
    /// The path to which a client sends `POST`. It contains the secret, and is returned only once.
    pub path: String,
}
