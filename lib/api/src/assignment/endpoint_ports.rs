//! The ports of one container, while an update changes the target ports of its service.

use serde::{Deserialize, Serialize};

use super::TargetPort;

/// Where a container differs from its service's record and routes.
#[derive(Clone, PartialEq, prost::Message, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct EndpointPorts {
    #[prost(message, repeated, tag = "1")]
    pub backends: Vec<PortBackend>,
    #[prost(message, repeated, tag = "2")]
    pub routes: Vec<RoutePort>,
}

impl EndpointPorts {
    /// `None` if there is no difference.
    pub fn of(backends: Vec<PortBackend>, routes: Vec<RoutePort>) -> Option<Box<EndpointPorts>> {
        (!backends.is_empty() || !routes.is_empty()).then(|| Box::new(EndpointPorts { backends, routes }))
    }
}

/// The container as a backend of one published port. It applies if every member of that port has one.
///
/// A backend has a single port, so the container needs a further backend for each published port.
#[derive(Clone, PartialEq, prost::Message, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct PortBackend {
    #[prost(uint32, tag = "1")]
    pub frontend_id: u32,
    /// The backend ID, which no endpoint has. Maglev tables still name the endpoint.
    #[prost(uint32, tag = "2")]
    pub id: u32,
    #[prost(uint32, tag = "3")]
    pub port: u32,
}

impl PortBackend {
    pub fn new(frontend_id: u32, id: u32, port: u32) -> PortBackend {
        PortBackend { frontend_id, id, port }
    }
}

/// The routes that lead to `target` reach this container at `own`.
#[derive(Clone, PartialEq, prost::Message, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct RoutePort {
    #[prost(message, required, tag = "1")]
    pub target: TargetPort,
    #[prost(message, required, tag = "2")]
    pub own: TargetPort,
}

impl RoutePort {
    pub fn new(target: TargetPort, own: TargetPort) -> RoutePort {
        RoutePort { target, own }
    }
}
