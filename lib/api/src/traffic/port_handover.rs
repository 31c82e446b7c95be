//! The handover of published ports between Remuda and another program of the hosts, such as Docker Swarm.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The agent knows [`crate::assignment::Service::port_handover`].
pub const PORT_HANDOVER_FEATURE: &str = "port-handover";

/// Who gets the connections to a service's published ports while another program of the hosts also serves them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum PortHandover {
    /// The other program gets new connections, and keeps its open ones.
    Held,
    /// The service gets new connections. The other program keeps its open ones.
    Taking,
    /// The other program gets new connections. The service keeps its open ones.
    Releasing,
}

impl PortHandover {
    pub const ALL: [PortHandover; 3] = [Self::Held, Self::Taking, Self::Releasing];

    /// As in JSON and in assignments.
    pub fn name(self) -> &'static str {
        match self {
            Self::Held => "held",
            Self::Taking => "taking",
            Self::Releasing => "releasing",
        }
    }

    /// Whether the service gets new connections.
    pub fn is_serving(self) -> bool {
        self == Self::Taking
    }
}

/// Request body of `PUT /v1/port-handover`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PortHandoverSet {
    /// Each is `stack/service`.
    pub services: Vec<String>,
    /// Null ends the handover: the services get all packets for their ports.
    pub state: Option<PortHandover>,
}
