//! Service identity: a short-lived API key that a service's containers receive as a file.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::access::Role;

/// The agent updates identity files in running containers, and lets those containers reach the API on their host.
pub const FEATURE: &str = "service-identity";
/// Blobs with this prefix keep their ID when their content changes.
pub const BLOB_PREFIX: &str = "identity/";
/// In [`ServiceIdentity::stacks`], it stands for the whole environment.
pub const ALL_STACKS: &str = "*";

pub const KEY_PATH: &str = "/run/secrets/remuda_key";
pub const CA_PATH: &str = "/run/secrets/remuda_ca.pem";
/// It contains the URLs of the servers, separated by commas.
pub const API_PATH: &str = "/run/secrets/remuda_api";

/// The rights of a service's API key. The key never has host access.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ServiceIdentity {
    /// `read-only`, `restricted` or `member`.
    pub role: Role,
    /// The stacks that the key can access, or `*` for the whole environment. Empty means the service's own stack.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub stacks: BTreeSet<String>,
}

impl ServiceIdentity {
    /// The stacks that the key of a service in `own_stack` is limited to, if any.
    pub fn scope(&self, own_stack: &str) -> Option<BTreeSet<String>> {
        if self.stacks.is_empty() {
            return Some([own_stack.to_owned()].into());
        }
        (!self.stacks.contains(ALL_STACKS)).then(|| self.stacks.clone())
    }
}
