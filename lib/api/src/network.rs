//! Named networks, as the REST API shows and creates them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// In [`crate::link::HostFacts::features`]: the agent publishes a port that has a `host_ip` at that address only.
pub const HOST_IP_FEATURE: &str = "host-ip";

/// In [`crate::link::HostFacts::features`]: the agent can publish one port number at several addresses.
pub const PORT_PER_ADDRESS_FEATURE: &str = "port-per-address";

/// In [`crate::link::HostFacts::features`]: a port without a Maglev table uses the one that has its service's ID.
pub const SHARED_TABLES_FEATURE: &str = "shared-tables";

/// In [`crate::link::HostFacts::features`]: the agent forwards the connections of routed clients.
pub const ROUTED_CLIENTS_FEATURE: &str = "routed-clients";

/// In [`crate::link::HostFacts::features`]: the agent serves the CNI plugin, and needs an address block for that.
pub const CNI_FEATURE: &str = "cni";

/// A network that was created directly, or that a service is attached to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Network {
    /// Full name. A network that is private to a stack is named `STACK_KEY`.
    pub name: String,
    /// The stack that defines it. Null if it was created directly, or if stacks only refer to it.
    pub stack: Option<String>,
    /// If true, it gives its members no access to addresses outside the fleet.
    pub internal: bool,
    pub labels: BTreeMap<String, String>,
    /// When it was created directly. Otherwise null.
    pub created: Option<String>,
    /// The attached services, as `stack/service`.
    pub used_by: Vec<String>,
}

/// Request body of `POST /v1/networks`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NetworkCreate {
    pub name: String,
    /// Give its members no access to addresses outside the fleet.
    #[serde(default)]
    pub internal: bool,
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
}
