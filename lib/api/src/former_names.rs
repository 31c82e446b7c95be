//! The names of removed objects. A client does not treat such a name as the prefix of another one.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Response body of `GET /v1/former-names`. It omits the names that are in use again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
#[non_exhaustive]
pub struct FormerNames {
    pub stacks: Vec<String>,
    /// As `STACK/SERVICE`.
    pub services: Vec<String>,
    pub hosts: Vec<String>,
}
